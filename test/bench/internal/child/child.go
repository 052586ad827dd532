// Package child starts processes that do not outlive the benchmark, even if it is killed. Only Linux supports that; elsewhere they start
// as usual. It does not reach the processes that a child starts in turn.
//
// test/bench/compare starts its brokers and clients with it, and package disk its command. Read Start first.
package child

import (
	"os/exec"
	"runtime"
	"sync"
	"syscall"
)

// parentThread runs functions on a thread that never exits. Linux signals a child when the thread that started it exits, and Go ends the
// thread of any goroutine that returns while locked to it.
var parentThread = sync.OnceValue(func() chan<- func() {
	calls := make(chan func())
	go func() {
		runtime.LockOSThread()
		for call := range calls {
			call()
		}
	}()
	return calls
})

// Start calls start, which must start cmd. The new process receives the signal when this one exits.
func Start(cmd *exec.Cmd, signal syscall.Signal, start func() error) error {
	setParentDeathSignal(cmd, signal)
	result := make(chan error)
	parentThread() <- func() { result <- start() }
	return <-result
}

// Run is cmd.Run for a program that cleans up after SIGTERM.
func Run(cmd *exec.Cmd) error {
	err := Start(cmd, syscall.SIGTERM, cmd.Start)
	if err != nil {
		return err
	}
	return cmd.Wait()
}
