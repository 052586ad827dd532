// Package diskio reads exact ranges of files, and classifies the errors of file operations. The engine and its index must agree on which
// errors are evidence of lost data, and which only show that the disk is unavailable. The package keeps no state, and decides no reaction.
package diskio

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"syscall"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/format"
)

// ErrUnlinked means that a file was unlinked, or a frame erased, after its entry was looked up. Its records are dead, or
// a rewrite has copied them to another file, so the caller must repeat the lookup.
var ErrUnlinked = errors.New("the file was removed")

// ReadFull reads len(p) bytes at off. The error is io.ErrUnexpectedEOF if the file is too short, and wraps ErrReadFailed otherwise.
func ReadFull(f env.File, p []byte, off int64) error {
	n, err := f.ReadAt(p, off)
	if n == len(p) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return fmt.Errorf("%w: %w", ErrReadFailed, err)
}

// ErrReadFailed marks any failure to read bytes that a file has according to its size. Recovery must not mistake such a
// failure for a torn tail and end the WAL there.
var ErrReadFailed = errors.New("read failed")

// IsIO reports whether err is an I/O error, which is no evidence about the contents of a file.
func IsIO(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EROFS) || errors.Is(err, ErrReadFailed)
}

// IsDataLoss reports whether an error indicates that the stored bytes are wrong, missing or unreadable. File systems
// with checksums return EBADMSG or EUCLEAN.
func IsDataLoss(err error) bool {
	const euclean = syscall.Errno(117) // Linux only
	if errors.Is(err, ErrUnlinked) {
		return false
	}
	losses := []error{format.ErrCorrupt, io.ErrUnexpectedEOF, fs.ErrNotExist, syscall.EIO, syscall.ENODATA, syscall.EBADMSG, euclean}
	return slices.ContainsFunc(losses, func(loss error) bool {
		return errors.Is(err, loss)
	})
}

// IsDisk reports whether an error comes from the disk or its network, from permissions, or from a lack of descriptors
// or memory. Rebuilding the index would not help in those cases.
func IsDisk(err error) bool {
	causes := []error{
		fs.ErrPermission, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM,
		syscall.ENXIO, syscall.ENODEV, syscall.ESTALE, syscall.ETIMEDOUT, syscall.ENOTCONN,
	}
	return env.IsNoSpace(err) || IsIO(err) || slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

func IgnoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
