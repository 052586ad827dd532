package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestIncompleteSalvageCopiesTheRestAndFails(t *testing.T) {
	store := t.TempDir()
	b := "--bootstrap=" + broker(t, "", "remote.log.storage.system.enable=true", "remote.log.storage.url=file://"+store)
	must(t, "", "topic", "create", "orders", "--config=diskless.enable=true", b)
	must(t, "lost\n", "produce", "orders", b)
	must(t, "", "backup", "salvage", "--wal", "file://"+store, "orders", "whole", b)
	err := filepath.WalkDir(store, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !strings.Contains(name, "/wal/") {
			return nil
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		return os.WriteFile(name, make([]byte, info.Size()), 0o600) // the broker's audit would repair an object of another size
	})
	if err != nil {
		t.Fatal(err)
	}
	must(t, "kept\n", "produce", "orders", b)
	code, _, stderr := call(t, "", "backup", "salvage", "--wal", "file://"+store, "orders", "rest", b)
	if out := must(t, "", "consume", "rest", "-e", b); code == exitClean || !strings.Contains(stderr, "may lack records") || out != "kept\n" {
		t.Errorf("copied %q with exit code %d: %s", out, code, stderr)
	}
}
