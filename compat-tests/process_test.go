package compat

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// memory is one of the Vm lines of /proc/PID/status in bytes.
func memory(t testing.TB, pid int, field string) int64 {
	t.Helper()
	needLinux(t)
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(status), "\n") {
		if rest, ok := strings.CutPrefix(line, field+":"); ok {
			kb, err := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			return kb << 10
		}
	}
	t.Fatalf("no %s in the status of process %d", field, pid)
	return 0
}

// openFiles counts the descriptors of files (not sockets, pipes and the like) that a process has.
func openFiles(t testing.TB, pid int) int {
	t.Helper()
	needLinux(t)
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	files := 0
	for _, e := range entries {
		if target, err := os.Readlink(filepath.Join(dir, e.Name())); err == nil && strings.HasPrefix(target, "/") {
			files++
		}
	}
	return files
}

func needLinux(t testing.TB) {
	t.Helper()
	if runtime.GOOS != "linux" {
		leaveOut(t, "needs Linux")
	}
}

// metric is the value of one sample of the broker's /metrics page, named with its labels as it stands there.
func metric(t testing.TB, b *broker, name string) float64 {
	t.Helper()
	for line := range strings.Lines(b.metricsPage()) {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), name+" "); ok {
			value, err := strconv.ParseFloat(rest, 64)
			if err != nil {
				t.Fatal(err)
			}
			return value
		}
	}
	t.Fatalf("no %s on the metrics page", name)
	return 0
}

// apparentSize is the sum of the lengths of all files below a directory.
func apparentSize(t testing.TB, dir string) int64 {
	t.Helper()
	var size int64
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			size += info.Size()
		}
		return nil // a file that has gone meanwhile counts nothing
	})
	if err != nil {
		t.Fatal(err)
	}
	return size
}
