package env

// Viewer is a File whose contents may be addressable, so that one vectored write can send many spans.
type Viewer interface {
	// View returns a range of the file that includes pos, or false if the caller must read the file instead.
	View(pos int64) (View, bool)
	// InMemory reports whether ReadAt normally needs no system call.
	InMemory() bool
}

// View is a range of a file in the address space of this process.
//
// Bytes may only be passed to a system call that copies them. They may be a file mapping, where an I/O error is EFAULT for the kernel but
// would crash this process, and they may be reused after Unpin. Only the bytes of a span that the caller holds are valid.
type View struct {
	Pos   int64 // of Bytes[0] in the file
	Bytes []byte
	Pin   Pin
}

// Pin keeps memory from being reused. Writers may wait for it, so it must not be held while waiting for the network.
type Pin interface{ Unpin() }
