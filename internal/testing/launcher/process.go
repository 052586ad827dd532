// Package launcher runs the brokers and other servers of system tests and benchmarks as child processes. It imports only the standard
// library, so that the module of the system tests can use it without compiling the product.
package launcher

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"time"
)

// Process is one run of a program in the background.
type Process struct {
	cmd     *exec.Cmd
	logFile string
	started time.Time
	exited  chan struct{}
	err     error // set before exited is closed
}

// Start starts cmd, and appends its output to a file. It keeps a standard output or error that cmd already has.
func Start(cmd *exec.Cmd, logFile string) (*Process, error) {
	log, err := os.OpenFile(logFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	if cmd.Stdout == nil {
		cmd.Stdout = log
	}
	if cmd.Stderr == nil {
		cmd.Stderr = log
	}
	p := &Process{cmd: cmd, logFile: logFile, started: time.Now(), exited: make(chan struct{})}
	err = cmd.Start()
	if err != nil {
		return nil, err
	}
	go func() {
		p.err = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Args returns the command line.
func (p *Process) Args() []string { return p.cmd.Args }

// Age returns the time since the start.
func (p *Process) Age() time.Duration { return time.Since(p.started) }

// Exited is closed when the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Wait waits for the exit, and returns the error of exec.Cmd.Wait.
func (p *Process) Wait() error {
	<-p.exited
	return p.err
}

// Running is false for a nil process.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Signal fails if the process has exited.
func (p *Process) Signal(signal os.Signal) error { return p.cmd.Process.Signal(signal) }

// Kill sends SIGKILL and waits for the exit. It accepts a process that is nil or has exited.
func (p *Process) Kill() {
	if p.Running() {
		_ = p.cmd.Process.Kill() // fails only if the process has exited
		<-p.exited
	}
}

// Stop sends a signal and waits for the exit. Its error is not that of Wait, because a JVM exits with 143 after SIGTERM.
func (p *Process) Stop(ctx context.Context, signal os.Signal) error {
	err := p.Signal(signal)
	if err != nil {
		return err
	}
	select {
	case <-p.exited:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("process %d is still running after the signal %q: %w", p.PID(), signal, ctx.Err())
	}
}

// Await calls ready until it succeeds. It fails at once if the process exits.
func (p *Process) Await(ctx context.Context, ready func() error) error {
	for began := time.Now(); ; {
		err := ready()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("not ready after %s: %w", time.Since(began).Round(time.Millisecond), err)
		case <-p.exited:
			return fmt.Errorf("exited before it was ready (%s); its log ends with:\n%s", p.cmd.ProcessState, p.LogTail())
		case <-time.After(max(2*time.Millisecond, time.Since(began)/50)): // precise for a quick start, and cheap while many are slow
		}
	}
}

// LogTail returns the end of the log file, or the error of reading it.
func (p *Process) LogTail() string {
	const maxBytes = 4000
	text, err := os.ReadFile(p.logFile)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-maxBytes):])
}
