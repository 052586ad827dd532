package log

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/index"
)

func TestIndexManifestLevelsOff(t *testing.T) {
	needsPlainBuild(t)
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		dir := filepath.Join(testDir, index.DirName)
		manifests := map[string]bool{}
		for len(manifests) < 3 {
			for range 50 {
				must(t, e.sealActive())
				must(t, e.unlink.run())
				synctest.Wait()
			}
			names, err := w.mem.List(dir)
			must(t, err)
			total := int64(0)
			for _, name := range names {
				if strings.HasPrefix(name, "MANIFEST-") {
					size, err := w.mem.Size(filepath.Join(dir, name))
					must(t, err)
					total += size
					manifests[name] = true
				}
			}
			if total > 130<<10 {
				t.Fatalf("%d bytes in the MANIFESTs of %v", total, names)
			}
		}
		if w.crashed(false).open(manual).Recovery().Rebuilt {
			t.Error("the index was lost in a crash")
		}
	})
}
