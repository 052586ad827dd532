package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestErrorsOfOneSystemAreReported(t *testing.T) {
	for _, file := range []string{"use.go", "use_test.go"} {
		t.Run(file, func(t *testing.T) {
			dir := t.TempDir()
			for name, text := range map[string]string{
				"go.mod":        "module example.com/m\n\ngo 1.26\n",
				"doc.go":        "package m\n",
				"sync_linux.go": "package m\n\nfunc fdatasync() {}\n",
				file:            "package m\n\nfunc flush() { fdatasync() }\n",
			} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if err := check("linux", dir); err != nil {
				t.Errorf("linux: %v, want no error", err)
			}
			if err := check("darwin", dir); err == nil || !strings.Contains(err.Error(), file+":3:16: undefined: fdatasync") {
				t.Errorf("darwin: %v, want fdatasync to be undefined in %s", err, file)
			}
		})
	}
}
