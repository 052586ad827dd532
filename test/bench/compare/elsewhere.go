package main

// Clients and nodes that would run on machines of their own.

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
)

// onAnotherMachine gives a command only the time of one processor that nobody else wants. What is measured is the broker's own work, and not that of
// clients and nodes which share its cores only here.
func (s *scene) onAnotherMachine(ctx context.Context, c *exec.Cmd) *exec.Cmd {
	if s.busyMachine {
		return exec.CommandContext(ctx, c.Path, c.Args[1:]...)
	}
	return exec.CommandContext(ctx, "chrt", append([]string{"--idle", "0", "taskset", "--cpu-list", firstProcessor()}, c.Args...)...)
}

// firstProcessor is the lowest that this process may run on. In a container that need not be 0.
func firstProcessor() string {
	status, _ := os.ReadFile("/proc/self/status") // without it taskset says what is wrong
	_, list, _ := strings.Cut(string(status), "Cpus_allowed_list:")
	first := 0
	_, _ = fmt.Sscan(list, &first)
	return strconv.Itoa(first)
}

// tally is a part of what a load of the command line prints.
type tally struct {
	Records, Errors int
	FirstError      string
}

// runElsewhere runs a load of the command line.
func (s *scene) runElsewhere(ctx context.Context, load string, args ...string) (t tally, err error) {
	c := s.onAnotherMachine(ctx, exec.Command(s.streambus, append([]string{"bench", load, "--quiet", "--output", "json"}, args...)...))
	c.Env = append(os.Environ(), "STREAMBUS_SASL_PASSWORD=secret")
	said, err := c.CombinedOutput()
	if err = cmp.Or(err, json.Unmarshal(said, &t)); err != nil {
		return t, fmt.Errorf("bench %s: %w: %s", load, err, said)
	}
	return t, nil
}
