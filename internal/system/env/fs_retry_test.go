package env

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCreationOfPrivateFileIsRetried(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "missing") // fails the creation, as a lack of inodes would
	f := &RetryFS{FS: NewOSFS(), Retry: func(_ string, op func() error) error {
		if op() == nil {
			return nil
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}
		return op()
	}}
	if err := WritePrivateFile(f, filepath.Join(dir, "marker"), []byte{1}); err != nil {
		t.Error(err)
	}
}
