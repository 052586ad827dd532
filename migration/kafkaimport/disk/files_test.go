package disk

import (
	"cmp"
	"os"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
)

func TestImportedDirectoryIsClosedToOtherUsers(t *testing.T) {
	for kafka, want := range map[os.FileMode]os.FileMode{0o755: 0o750, 0o700: 0o700} {
		from := t.TempDir()
		to := t.TempDir()
		if err := cmp.Or(os.Chmod(from, kafka), copyMode(env.System().FS, from, to)); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(to)
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != want {
			t.Errorf("mode %v became %v, want %v", kafka, got, want)
		}
	}
}
