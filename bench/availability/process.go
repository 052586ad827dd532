package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// atNodePriority is a wrapper that undoes priorityBoost.
var atNodePriority = []string{"nice", "-n", strconv.Itoa(priorityBoost)}

func command(args ...string) *exec.Cmd { return exec.Command(args[0], args[1:]...) }

// runCommands runs the command lines in order, until one fails.
func runCommands(lines ...[]string) error {
	for _, args := range lines {
		if out, err := command(args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
		}
	}
	return nil
}

// process is a child process that runs in the background.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
}

// startProcess starts cmd, and appends its output to a file. It keeps a standard output that cmd already has.
func startProcess(cmd *exec.Cmd, logFile string) (*process, error) {
	out, err := os.OpenFile(logFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	cmd.Stderr = out
	if cmd.Stdout == nil {
		cmd.Stdout = out
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd: cmd, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

func (p *process) pid() int { return p.cmd.Process.Pid }

// running is false for a nil process.
func (p *process) running() bool {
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

// kill sends SIGKILL and waits for the exit. It accepts a nil process.
func (p *process) kill() {
	if p.running() {
		_ = p.cmd.Process.Kill() // fails only if the process has exited
		<-p.exited
	}
}

// terminate sends SIGTERM and waits for the exit.
func (p *process) terminate(timeout time.Duration) error {
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-p.exited:
		return nil
	case <-time.After(timeout):
		return fmt.Errorf("still running %s after SIGTERM", timeout)
	}
}

// ioctl takes a pointer that was converted in the call expression.
//
//go:uintptrescapes
func ioctl(fd, request, pointer uintptr) error {
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, fd, request, pointer); errno != 0 {
		return errno
	}
	return nil
}

// retry calls f until it succeeds. After the timeout it returns the last error.
func retry(timeout time.Duration, f func() error) error {
	deadline := time.Now().Add(timeout)
	for {
		err := f()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(250 * time.Millisecond)
	}
}
