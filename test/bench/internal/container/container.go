// Package container gives processes the memory limit of a container: a cgroup, which also counts their page cache. It needs Linux and root.
// It isolates nothing else.
//
// The headline of test/bench/compare runs each node in one. Read New first, then Wrap.
package container

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

const (
	cgroupRoot = "/sys/fs/cgroup"
	// namePattern has the ID of the process that owns the cgroup, and a random number.
	namePattern = "streambus-bench-%d-%s"
)

// Container is a cgroup with a memory limit.
type Container struct{ dir string }

// New creates a container.
func New(limit int64) (*Container, error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	parent, limitFile := locate(string(own))
	removeAbandoned(parent)
	dir, err := os.MkdirTemp(parent, fmt.Sprintf(namePattern, os.Getpid(), ""))
	if err != nil {
		return nil, err
	}
	c := &Container{dir}
	err = os.WriteFile(filepath.Join(dir, limitFile), strconv.AppendInt(nil, limit, 10), 0)
	if err != nil {
		return nil, errors.Join(err, c.Remove())
	}
	return c, nil
}

// locate returns where to create a cgroup, given /proc/self/cgroup. Under version 1 that is below this process's own. Under version 2, a
// cgroup with processes cannot pass the memory controller on, except for the root.
func locate(own string) (parent, limitFile string) {
	for line := range strings.Lines(own) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) == 3 && fields[1] == "memory" {
			return filepath.Join(cgroupRoot, "memory", fields[2]), "memory.limit_in_bytes"
		}
	}
	return cgroupRoot, "memory.max"
}

// removeAbandoned removes the containers of benchmarks that were killed.
func removeAbandoned(parent string) {
	entries, _ := os.ReadDir(parent) // New reports a missing directory
	for _, entry := range entries {
		var owner int
		_, err := fmt.Sscanf(entry.Name(), namePattern, &owner, new(string))
		if err == nil && errors.Is(syscall.Kill(owner, 0), syscall.ESRCH) {
			_ = os.Remove(filepath.Join(parent, entry.Name())) // fails while it has processes
		}
	}
}

// Wrap returns a command that enters the container and then becomes cmd, with the same process ID. A nil container returns cmd.
func (c *Container) Wrap(cmd *exec.Cmd) *exec.Cmd {
	if c == nil {
		return cmd
	}
	enter := []string{"-ec", `echo $$ >"$0"; exec "$@"`, filepath.Join(c.dir, "cgroup.procs")}
	wrapped := exec.Command("sh", slices.Concat(enter, cmd.Args)...)
	wrapped.Env = cmd.Env
	return wrapped
}

// Remove fails while the container has processes.
func (c *Container) Remove() error {
	if c == nil {
		return nil
	}
	return os.Remove(c.dir)
}
