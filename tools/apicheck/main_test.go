package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// module writes a module with one public and one internal package.
func module(t *testing.T, folder, public, internal string) string {
	t.Helper()
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":          {Data: []byte("module example.com/m\ngo 1.26\n")},
		"go.sum":          {},
		folder + "/p.go":  {Data: []byte("package p\n" + public)},
		"internal/q/q.go": {Data: []byte("package q\n" + internal)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestCheck(t *testing.T) {
	baseline := filepath.Join(t.TempDir(), "baseline")
	if err := writeBaseline(baseline, module(t, "p", "func F() {}", "func G() {}")); err != nil {
		t.Fatal(err)
	}
	if err := check(baseline, listing(t, "p.Added"), module(t, "p", "func F() {}\nfunc Added() {}", "")); err != nil {
		t.Errorf("compatible change: %v", err)
	}
	for _, c := range []struct{ baseline, folder, source, want string }{
		{baseline, "p", "", "F: removed"},
		{baseline, "p", "func F(int) {}", "F: changed"},
		{baseline, "moved", "func F() {}", "example.com/m/p: removed"},
		{baseline, "p", "func F(missing) {}", "undefined"},
		{"missing", "p", "func F() {}", "reading the baseline"},
		{os.DevNull, "p", "func F() {}", "reading the baseline"},
	} {
		if err := check(c.baseline, os.DevNull, module(t, c.folder, c.source, "")); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}
