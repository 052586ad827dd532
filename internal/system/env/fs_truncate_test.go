package env

import (
	"errors"
	"path/filepath"
	"testing"
)

func TestTruncateReachesTheFileSystemBehindWrappers(t *testing.T) {
	type plainWrapper struct{ FS }
	for name, inner := range map[string]FS{"os": NewOSFS(), "memory": NewMem()} {
		dir := t.TempDir()
		f := NewWatchedFS(plainWrapper{NewFaultFS(inner)}, dir)
		path := filepath.Join(dir, "file")
		if err := errors.Join(f.MkdirAll(dir), f.WriteFileAtomic(path, []byte("0123456789"))); err != nil {
			t.Fatal(err)
		}
		open, err := f.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := Truncate(f, path, 4); err != nil {
			t.Fatal(err)
		}
		data, err := f.ReadFile(path)
		size, sizeErr := open.Size()
		if err = errors.Join(err, sizeErr, open.Close()); err != nil || string(data) != "0123" || size != 4 {
			t.Errorf("%s: the file has %q, and %d bytes through a handle that was open: %v", name, data, size, err)
		}
	}
}

func TestTruncationInMemoryIsDurableAfterASync(t *testing.T) {
	m := NewMem()
	if err := errors.Join(m.WriteFileAtomic("/file", []byte("0123456789")), m.Truncate("/file", 4)); err != nil {
		t.Fatal(err)
	}
	if data, _ := m.Crash(0, nil).ReadFile("/file"); string(data) != "0123456789" {
		t.Errorf("before the sync: %q", data)
	}
	f, err := m.OpenReadWrite("/file")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.SyncData(), f.Close()); err != nil {
		t.Fatal(err)
	}
	if data, _ := m.Crash(0, nil).ReadFile("/file"); string(data) != "0123" {
		t.Errorf("after the sync: %q", data)
	}
}
