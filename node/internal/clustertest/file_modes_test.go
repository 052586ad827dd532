package clustertest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
)

func TestOtherUsersCannotReadNewData(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	startNode(t, env.System().FS, "log.dirs="+dir, "audit.file="+filepath.Join(dir, "..", "audit.log"))
	for _, name := range []string{".", "wal", "index", "raft", "../audit.log"} {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode()&0o007 != 0 {
			t.Errorf("%s has mode %v", name, info.Mode())
		}
	}
}
