package log

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/indexkey"
)

func TestChangeWithManyRangeDeletionsIsAppliedWhole(t *testing.T) {
	needsPlainBuild(t)
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		x := newWorld(t).open(manual).index
		key := func(n int) []byte { return indexkey.OfOffset(nil, indexkey.Hole, topic(9, 0), offset(n)) }
		const ranges = 3*maxTableDeletions + 1
		var old, change indexWrite
		for i := range ranges {
			for n := 3 * i; n < 3*i+3; n++ {
				old.sets = append(old.sets, keyValue{key(n), []byte("old")})
			}
			change.dels = append(change.dels, keyRange{key(3 * i), key(3*i + 2)})
			if i <= maxTableDeletions { // the last two tables have only deletions
				change.sets = append(change.sets, keyValue{key(3 * i), []byte("new")})
			}
		}
		must(t, x.ingest(&old))
		must(t, x.ingest(&change))
		for n := range 3 * ranges {
			want := [...]string{"new", "", "old"}[n%3]
			if n%3 == 0 && n/3 > maxTableDeletions {
				want = ""
			}
			if got, err := x.get(key(n)); err != nil || string(got) != want {
				t.Fatalf("key %d: %q, %v; want %q", n, got, err, want)
			}
		}
	})
}

func TestIndexManifestLevelsOff(t *testing.T) {
	needsPlainBuild(t)
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		dir := filepath.Join(testDir, indexDir)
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
