package operations

import (
	"os"
	"path/filepath"
	"testing"
)

func TestClusterSecretFileIsNotDecoded(t *testing.T) {
	path, content := filepath.Join(t.TempDir(), "secret"), utf16Text("0123456789abcdef0123456789abcdef", false, true)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := (SASL{PasswordFile: path}).readClusterSecret(); err != nil || string(got) != content {
		t.Errorf("got %q, %v", got, err)
	}
}
