package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestChangedPackagesAreSelected(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git")
	}
	root := t.TempDir()
	writeFiles(t, root, map[string]string{"edited/a.go": "", "same/a.go": "", "scripts/a.go": "", "pages/a.go": "", "deleted/a.go": "", "module/go.mod": ""})
	commitAll(t, root)
	writeFiles(t, root, map[string]string{
		"edited/a.go": "// new", "scripts/testdata/sample/b.go": "", "pages/html/new.html": "", "new/a.go": "", "module/sub/a.go": "", "README.md": "",
	})
	if err := os.RemoveAll(filepath.Join(root, "deleted")); err != nil {
		t.Fatal(err)
	}
	var out, notes strings.Builder
	err := printPackages(&out, &notes, root, "HEAD")
	if err != nil || out.String() != "./edited ./new ./pages ./scripts\n" || !strings.HasPrefix(notes.String(), "module is another module") {
		t.Errorf("got %q with the notes %q, %v", out.String(), notes.String(), err)
	}
}
