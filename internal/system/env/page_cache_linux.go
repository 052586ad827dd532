package env

import (
	"os"

	"golang.org/x/sys/unix"
)

// startPrefetch repeats its call, because the kernel cuts each down to the device's read-ahead or request size, which may be only 128 KiB.
// Every other call covers two such parts, so that most devices get requests of 256 KiB. The next call then finds its pages already there.
func startPrefetch(fd uintptr, off, length int64) {
	const part = 128 << 10
	for begin, end := off, off+length; off < end; off += part {
		_ = unix.Fadvise(int(fd), off, min(2*part-(off-begin)%(2*part), end-off), unix.FADV_WILLNEED)
	}
}

// awaitPrefetch waits for the page before end.
func awaitPrefetch(fd uintptr, end int64) {
	var last [1]byte
	_, _ = unix.Pread(int(fd), last[:], end-1)
}

// isCached does not use a read with RWF_NOWAIT, because that starts the read-ahead. cachestat is the cheapest call, but it needs Linux 6.5
// and does not see through overlayfs.
func isCached(fd uintptr, off, length int64) bool {
	page := int64(os.Getpagesize())
	begin := off &^ (page - 1)
	size := (off+length+page-1)&^(page-1) - begin
	var stat unix.Cachestat_t
	err := unix.Cachestat(uint(fd), &unix.CachestatRange{Off: uint64(begin), Len: uint64(size)}, &stat, 0)
	if err == nil && int64(stat.Cache) >= size/page {
		return true
	}
	mapping, err := unix.Mmap(int(fd), begin, int(size), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return true
	}
	defer Unmap(mapping)
	return cachedPages(mapping) == int(size/page)
}
