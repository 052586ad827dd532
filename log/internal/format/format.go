// Package format encodes and verifies the contents of WAL files and sorted files: file headers, frames and control records. It works on
// byte slices and does no I/O. log/docs/format describes the bytes, which never change once they are released.
package format

import "errors"

var (
	// ErrCorrupt means that the bytes on the disk are not the ones that were written.
	ErrCorrupt = errors.New("corrupt")
	// ErrNewerFormat means that a later release has written the data.
	ErrNewerFormat = errors.New("the data directory has a newer format")
)
