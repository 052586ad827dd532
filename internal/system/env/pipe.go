package env

import "sync/atomic"

// Pipe is a File with bytes that came from a socket and are on their way to another one. The kernel holds them, and copies nothing. They can be
// sent once, and not be read.
type Pipe struct {
	File // nil: whoever reads or writes it has a bug
	fd   int
	left int
}

const (
	// pipeBytes is the room of a pipe: the most that Linux gives without being set up for more. A pipe is full sooner if the bytes came in pieces
	// that are shorter than a page.
	pipeBytes = 1 << 20
	// maxPipes limits the pipes of the process. By default Linux allows twice as many of this size to a user, and makes all the user's further
	// pipes small.
	maxPipes = 32
)

var openPipes atomic.Int32

// OpenPipes is the number of Pipes that were not closed.
func OpenPipes() int { return int(openPipes.Load()) }

// Name says that there is no file.
func (p *Pipe) Name() string { return "pipe" }

// Fd returns false: sendfile can't read it.
func (p *Pipe) Fd() (uintptr, bool) { return 0, false }
