package copying

import "errors"

// ErrLoading reports an empty read below the log end offset, which happens while a broker loads tiered records in the background.
var ErrLoading = errors.New("waiting for records, which may be in tiered storage")

type stoppedError struct{ error }

// Stopped marks an error that persists until an operator acts. A partition with such an error is reported as stopped.
func Stopped(err error) error { return stoppedError{err} }

// IsStopped reports whether an error has that mark.
func IsStopped(err error) bool {
	_, stopped := errors.AsType[stoppedError](err)
	return stopped
}
