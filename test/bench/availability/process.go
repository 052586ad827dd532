package main

import (
	"bytes"
	"fmt"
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
