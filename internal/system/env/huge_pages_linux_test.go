package env

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// hugeKilobytes returns how much of the mapping with an address is in huge pages.
func hugeKilobytes(t *testing.T, at uintptr) (kb int) {
	t.Helper()
	text, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	inside := false
	for line := range strings.Lines(string(text)) {
		var from, to uintptr
		if n, _ := fmt.Sscanf(line, "%x-%x", &from, &to); n == 2 {
			inside = from <= at && at < to
		} else if n, _ := fmt.Sscanf(line, "AnonHugePages: %d", &kb); n == 1 && inside {
			return kb
		}
	}
	t.Fatalf("nothing is mapped at %x", at)
	return 0
}

func TestOnlyPagesThatAreMostlyInUseAreJoined(t *testing.T) {
	if !mayAskForHugePages() {
		t.Skip("this system does not leave huge pages to the program")
	}
	all, err := unix.Mmap(-1, 0, 6*hugePage, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(all)
	first := hugePage - int(uintptr(unsafe.Pointer(&all[0]))%hugePage)
	memory := all[first : first+4*hugePage] // what is around it keeps it a mapping of its own
	if err := unix.Mprotect(memory, unix.PROT_READ|unix.PROT_WRITE); err != nil {
		t.Fatal(err)
	}
	used := []int{hugePage, hugePage / 2, 0, hugePage / 4 * 3}
	for i, n := range used {
		copy(memory[i*hugePage:], strings.Repeat("x", n))
	}
	at := uintptr(unsafe.Pointer(&memory[0]))
	if err := joinPages(at, at+4*hugePage, time.Now()); err != nil || hugeKilobytes(t, at) != 0 {
		t.Fatalf("without time: %v, %d kB", err, hugeKilobytes(t, at))
	}
	err = joinPages(at, at+4*hugePage, time.Now().Add(time.Minute))
	if err == unix.ENOMEM || err == unix.EAGAIN || err != nil && unix.Madvise(memory[:hugePage], unix.MADV_COLLAPSE) != nil {
		t.Skip("the kernel has no huge page now, or is older than 6.1:", err)
	}
	if kb := hugeKilobytes(t, at); kb != 2*hugePage>>10 {
		t.Errorf("%d kB are in huge pages; %v", kb, err)
	}
	for i, n := range used {
		if got := strings.Count(string(memory[i*hugePage:][:hugePage]), "x"); got != n {
			t.Errorf("part %d has %d of its %d bytes", i, got, n)
		}
	}
}
