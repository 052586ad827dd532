package container

import (
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestLocateKnowsBothCgroupVersions(t *testing.T) {
	for own, want := range map[string]string{
		"5:devices:/\n4:memory:/jobs/1\n0::/\n": "/sys/fs/cgroup/memory/jobs/1/memory.limit_in_bytes",
		"0::/user.slice/session-1.scope\n":      "/sys/fs/cgroup/memory.max",
	} {
		got := filepath.Join(locate(own))
		if got != want {
			t.Errorf("%q: got %s, want %s", own, got, want)
		}
	}
}

func TestWrappedCommandEntersWithItsOwnProcessID(t *testing.T) {
	c := &Container{t.TempDir()}
	out, err := c.Wrap(exec.Command("sh", "-c", `echo $$ "$0"`, "two words")).Output()
	if err != nil {
		t.Fatal(err)
	}
	entered, err := os.ReadFile(filepath.Join(c.dir, "cgroup.procs"))
	if err != nil || string(out) != string(entered[:len(entered)-1])+" two words\n" {
		t.Errorf("process %q entered, and the command printed %q: %v", entered, out, err)
	}
}

func TestOnlyContainersOfExitedBenchmarksAreRemoved(t *testing.T) {
	parent := t.TempDir()
	kept := map[string]bool{fmt.Sprintf(namePattern, os.Getpid(), "1"): true, fmt.Sprintf(namePattern, math.MaxInt32, "1"): false, "other": true}
	for name := range kept {
		err := os.Mkdir(filepath.Join(parent, name), 0o700)
		if err != nil {
			t.Fatal(err)
		}
	}
	removeAbandoned(parent)
	for name, want := range kept {
		_, err := os.Stat(filepath.Join(parent, name))
		if (err == nil) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
