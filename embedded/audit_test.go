package embedded_test

import (
	"path/filepath"
	"testing"

	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/embedded/streambustest"
)

func TestEachNodeHasItsOwnAuditFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "audit.log")
	streambustest.Start(t, embedded.Options{Nodes: 3, Config: map[string]string{"audit.file": file}})
	if files, err := filepath.Glob(file + "*"); err != nil || len(files) != 3 {
		t.Errorf("audit files: %v, %v; want three", files, err)
	}
}
