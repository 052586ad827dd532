package main

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// keepPagesPresent keeps a hypervisor from taking about so many bytes of free memory, until release is called.
//
// A virtual machine with free page reporting returns free blocks of 2 MiB to its host within seconds. Their next use costs about 2 s of CPU
// per GB, which is several times as much as a write to the page cache. A broker that has run for a while does not pay that, because its
// page cache is full and reuses its pages. But here each round begins with a deletion.
//
// So this takes huge pages, and frees all of each except for its first page. The remainder cannot merge into a block of that size, and the
// kernel allocates from small blocks first. Without transparent huge pages the effect is partial.
func keepPagesPresent(bytes int64) (release func()) {
	const blockBytes = 2 << 20
	// If most free memory is fragmented, the kernel starts to compact it.
	size := int(min(bytes, freeMemory()*2/3)) &^ (blockBytes - 1)
	memory, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return func() {} // no memory is free
	}
	// The advice only affects speed, so its errors do not matter.
	page := os.Getpagesize()
	_ = unix.Madvise(memory, unix.MADV_HUGEPAGE)
	for i := 0; i < size; i += page {
		memory[i] = 1
	}
	_ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE)
	for i := 0; i < size; i += blockBytes {
		_ = unix.Madvise(memory[i:i+page], unix.MADV_COLD) // splits the huge page
		_ = unix.Madvise(memory[i+page:i+blockBytes], unix.MADV_DONTNEED)
	}
	return func() { _ = unix.Munmap(memory) }
}

// freeMemory returns 0 if it is unknown.
func freeMemory() int64 {
	text, _ := os.ReadFile("/proc/meminfo")
	_, rest, _ := strings.Cut(string(text), "MemFree:")
	var kilobytes int64
	_, _ = fmt.Sscan(rest, &kilobytes)
	return kilobytes << 10
}
