package partition

import "sync/atomic"

// InlineAnswer is for a call whose answer comes by a callback, on any goroutine, perhaps before the call returns. In that case the caller
// goes on with the answer inline, on its own goroutine, which may append and wait. Else the callback does, which may be on a goroutine that
// must not.
type InlineAnswer struct {
	state atomic.Int32 // 0, or who came first
	err   error
}

const (
	answered int32 = 1 + iota
	returned
)

// Set is for the callback. It returns false if the call has returned before: then nobody calls Get any more.
func (a *InlineAnswer) Set(err error) bool {
	a.err = err
	return a.state.CompareAndSwap(0, answered)
}

// Get is for the caller, once the call has returned. It returns false if there is no answer yet.
func (a *InlineAnswer) Get() (ok bool, err error) {
	if a.state.CompareAndSwap(0, returned) {
		return false, nil
	}
	return true, a.err
}
