package env

import "unsafe"

// BlockSize is the assumed block size of disks and file systems. Direct I/O is aligned to it, in memory and in the file.
const BlockSize = 4 << 10

// AlignedBuffer returns n zero bytes for direct I/O.
func AlignedBuffer(n int) []byte { return Align(make([]byte, n+BlockSize), BlockSize)[:n] }

// Align skips to the first address in b that is a multiple of n, a power of two.
func Align(b []byte, n int) []byte { return b[-int(uintptr(unsafe.Pointer(&b[0])))&(n-1):] }
