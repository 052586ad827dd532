package env

import (
	"errors"
	"io"
	"path/filepath"
	"syscall"
	"testing"
)

// It changes the limit of the process, and so must not be parallel.
func TestOperationsCanBeRepeatedAfterTheOpenFileLimit(t *testing.T) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	setLimit := func(n uint64) {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: n, Max: limit.Max}); err != nil {
			t.Fatal(err)
		}
	}
	retried := false
	f := RetryOpens(NewOSFS(), func(_ string, op func() error) error {
		retried = IsNoDescriptor(op())
		setLimit(limit.Cur)
		return op()
	})
	closed := func(c io.Closer, err error) error {
		if err != nil {
			return err
		}
		return c.Close()
	}
	for name, op := range map[string]func(old, fresh string) error{
		"Create":            func(_, fresh string) error { return closed(f.Create(fresh)) },
		"OpenReadWrite":     func(old, _ string) error { return closed(f.OpenReadWrite(old)) },
		"WriteFileAtomic":   func(old, _ string) error { return f.WriteFileAtomic(old, nil) },
		"SyncDir":           func(old, _ string) error { return f.SyncDir(filepath.Dir(old)) },
		"VFS.Create":        func(_, fresh string) error { return closed(f.VFS().Create(fresh, "")) },
		"VFS.Open":          func(old, _ string) error { return closed(f.VFS().Open(old)) },
		"VFS.OpenDir":       func(old, _ string) error { return closed(f.VFS().OpenDir(filepath.Dir(old))) },
		"VFS.ReuseForWrite": func(old, fresh string) error { return closed(f.VFS().ReuseForWrite(old, fresh, "")) },
		"VFS.RemoveAll":     func(old, _ string) error { return f.VFS().RemoveAll(filepath.Dir(old)) },
	} {
		old := filepath.Join(t.TempDir(), "old")
		err := NewOSFS().WriteFileAtomic(old, nil)
		retried = false
		setLimit(0)
		err = errors.Join(err, op(old, old+".new"))
		setLimit(limit.Cur)
		if err != nil || !retried {
			t.Errorf("%s: %v; retried: %v", name, err, retried)
		}
	}
}
