package env

// A busy broker touches a little of each of its partitions in turn, and much of its time goes to TLB misses, especially in a virtual
// machine. With the heap in pages of 2 MiB, replicating 1,000 partitions takes a tenth less CPU.
//
// If transparent huge pages are set to madvise, they are requested only for densely used memory and only under load, so an idle broker
// stays small. MADV_COLLAPSE is used instead of MADV_HUGEPAGE, which could stall any thread on a page fault while the kernel finds a huge
// page.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	hugePage = 2 << 20
	// Pages are joined for up to joinEvery, after each such period in which the process has used busyCPU.
	joinEvery = 5 * time.Second
	busyCPU   = joinEvery / 10
	// Joining one huge page takes up to milliseconds, and stalls every thread that touches it or has a page fault. A pause of
	// joinPauseFactor times that long follows, so that fewer than 1% of the requests are affected.
	joinPauseFactor = 200
	// A call that is faster than minJoinTime has found a huge page in place.
	minJoinTime = 50 * time.Microsecond
)

// UseHugePages joins the pages of the process into huge ones whenever it is busy, until ctx ends. It returns at once where the system does that
// by itself, or forbids it, or GODEBUG has Go's disablethp=1.
func UseHugePages(ctx context.Context) {
	if !mayAskForHugePages() || hugePagesDisabled() {
		return
	}
	tick := time.NewTicker(joinEvery)
	defer tick.Stop()
	for before := UsedCPU(); ; before = UsedCPU() {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if UsedCPU()-before >= busyCPU {
			joinAllPages(time.Now().Add(joinEvery))
		}
	}
}

func hugePagesDisabled() bool { return strings.Contains(os.Getenv("GODEBUG"), "disablethp=1") }

func mayAskForHugePages() bool {
	const dir = "/sys/kernel/mm/transparent_hugepage/"
	mode, _ := os.ReadFile(dir + "enabled")
	size, _ := os.ReadFile(dir + "hpage_pmd_size")
	return strings.Contains(string(mode), "[madvise]") && strings.TrimSpace(string(size)) == fmt.Sprint(hugePage)
}

// joinAllPages does joinPages for all memory that is written and belongs to no file.
func joinAllPages(until time.Time) {
	maps, _ := os.ReadFile("/proc/self/maps")
	for line := range strings.Lines(string(maps)) {
		var from, to, offset uintptr
		var device string
		var inode uint64
		if n, _ := fmt.Sscanf(line, "%x-%x rw-p %x %s %d", &from, &to, &offset, &device, &inode); n != 5 || inode != 0 {
			continue
		}
		if errors.Is(joinPages(from, to, until), unix.ENOMEM) {
			return // the kernel has no huge page now, and looks long for each
		}
	}
}

// joinPages makes a huge page of each aligned 2 MiB between two addresses of which three quarters are in memory. It returns the last error.
func joinPages(from, to uintptr, until time.Time) (err error) {
	present := make([]byte, hugePage/os.Getpagesize())
	for at := (from + hugePage - 1) &^ (hugePage - 1); at+hugePage <= to && time.Now().Before(until); at += hugePage {
		if !mostlyPresent(at, present) {
			continue
		}
		began := time.Now()
		if _, _, errno := unix.Syscall(unix.SYS_MADVISE, at, hugePage, unix.MADV_COLLAPSE); errno != 0 {
			if err = errno; errno == unix.ENOMEM {
				return err
			}
		}
		if took := time.Since(began); took > minJoinTime {
			time.Sleep(min(joinPauseFactor*took, time.Second))
		}
	}
	return err
}

// mostlyPresent looks at the 2 MiB from an address on. present has room for a byte for each of their pages.
func mostlyPresent(at uintptr, present []byte) bool {
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, at, hugePage, uintptr(unsafe.Pointer(&present[0]))); errno != 0 {
		return false
	}
	n := 0
	for _, p := range present {
		n += int(p & 1)
	}
	return n >= len(present)*3/4
}
