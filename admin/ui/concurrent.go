package ui

import (
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
)

// callGroup runs the independent calls of a page concurrently, so that their waits for an unresponsive node overlap. The calls must not
// modify the page.
type callGroup struct {
	running  sync.WaitGroup
	panicked atomic.Pointer[string]
}

func (g *callGroup) start(call func()) {
	g.running.Go(func() {
		defer func() {
			if p := recover(); p != nil {
				g.panicked.Store(ptr(fmt.Sprintf("%v\n%s", p, debug.Stack())))
			}
		}()
		call()
	})
}

// wait repeats a call's panic on the handler's goroutine, where it fails the request instead of the broker.
func (g *callGroup) wait() {
	g.running.Wait()
	if p := g.panicked.Load(); p != nil {
		panic(*p)
	}
}
