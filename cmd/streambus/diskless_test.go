package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/embedded/streambustest"
)

func TestCommandsOnDisklessTopic(t *testing.T) {
	dir := t.TempDir()
	store := "file://" + t.TempDir()
	c := streambustest.Start(t, embedded.Options{Dir: dir, Config: map[string]string{"remote.log.storage.system.enable": "true", "remote.log.storage.url": store}})
	expect := func(want string, args ...string) {
		t.Helper()
		if out := must(t, "", args...); !strings.Contains(out, want) {
			t.Errorf("%q: no %q in %s", args, want, out)
		}
	}
	stop := func() {
		if err := c.Node(1).Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	address := c.Addrs()[0]
	must(t, "", "topic", "create", "clicks", "--config", "diskless.enable=true", "-b", address)
	must(t, "a\nb\n", "produce", "clicks", "-b", address)
	stop()
	if err := c.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect("a\nb\n", "consume", "clicks", "--offset", "earliest", "--until-end", "-b", address)
	expect("diskless.enable", "topic", "describe", "clicks", "-b", address)
	expect("diskless: true", "topic", "list", "-o", "yaml", "-b", address)
	expect("no problems", "verify", store, "--deep")
	stop()
	files, err := filepath.Glob(dir + "/*/*/wal/*.wal")
	if len(files) == 0 {
		t.Fatalf("no WAL files (%v)", err)
	}
	expect("reference", "debug", "wal", files[0])
	must(t, "", "verify", filepath.Dir(filepath.Dir(files[0])), "--gaps")

	objects, err := filepath.Glob(strings.TrimPrefix(store, "file://") + "/*/wal/0*")
	if len(objects) == 0 {
		t.Fatalf("no WAL objects (%v)", err)
	}
	if err := os.Truncate(objects[0], 20); err != nil {
		t.Fatal(err)
	}
	if code, out, _ := call(t, "", "verify", store, "--deep"); code == exitClean || !strings.Contains(out, filepath.Base(objects[0])) {
		t.Errorf("verify of a truncated WAL object: exit code %d: %s", code, out)
	}
}
