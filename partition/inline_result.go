package partition

import "sync/atomic"

// InlineResult decides which goroutine handles the result of an asynchronous call, whose callback may run on any
// goroutine, even before the call returns. If the callback runs first, the caller handles the result inline, on its own
// goroutine, which may write to the log and block. Otherwise the callback handles it, possibly on a goroutine that must
// not block.
type InlineResult struct {
	state atomic.Int32 // 0, or the event that occurred first
	err   error
}

const (
	resultSet int32 = 1 + iota
	callReturned
)

// Set stores the result, and is called by the callback. It returns false if the caller has already called Get, in which
// case the callback must handle the result.
func (a *InlineResult) Set(err error) bool {
	a.err = err
	return a.state.CompareAndSwap(0, resultSet)
}

// Get is called by the caller once the call has returned. It returns false if there is no result yet.
func (a *InlineResult) Get() (ok bool, err error) {
	if a.state.CompareAndSwap(0, callReturned) {
		return false, nil
	}
	return true, a.err
}
