package env

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestLockFcntlAndTheLockOfJavaExcludeEachOther(t *testing.T) {
	f, name := NewOSFS(), filepath.Join(t.TempDir(), ".lock")
	lock, err := f.LockFcntl(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.ReadFile(name); err != nil { // closes a descriptor, which must not end the lock
		t.Fatal(err)
	}
	other, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	asJava := func() error { return unix.FcntlFlock(other.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}) }
	if asJava() == nil {
		t.Error("the lock was taken twice")
	}
	if err := errors.Join(lock.Close(), asJava()); err != nil {
		t.Fatal(err)
	}
	if _, err := f.LockFcntl(name); !errors.Is(err, unix.EAGAIN) {
		t.Errorf("beside the lock of Java: %v", err)
	}
}
