package gc

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

func TestAncestorIsCollectedOnlyWhenSafe(t *testing.T) {
	t.Parallel()
	const week = 7 * 24 * time.Hour
	const child = "C.0123456789abcdef"
	prefix := tier.LogPrefix(kafkaproto.TopicPartition{})
	manifest := child + "/" + prefix + tier.ManifestName
	referenced := tier.Object{Name: tier.Name{Random: 1}, Next: 1, Size: 1}
	for _, c := range []struct {
		name   string
		poke   string // is rewritten, or deleted if data is nil, just before the collection
		data   []byte
		drill  bool
		left   int
		failed bool
	}{
		{name: "silent", left: 1},
		{name: "drill", drill: true, left: 3},
		{name: "ancestor is active", poke: "C/backup/data/1", data: []byte("x"), left: 3},
		{name: "just restored", poke: timeline.BackupsFolder + child, data: []byte("x"), left: 3},
		{name: "manifest is missing", poke: manifest, left: 2},
		{name: "manifest is corrupt", poke: manifest, data: []byte("x"), left: 3, failed: true},
		{name: "descriptor is missing", poke: timeline.Folder + child, left: 3, failed: true},
	} {
		e := env.System()
		clock := env.NewFakeClock(time.Unix(1e9, 0))
		bucket := objstore.NewMem(clock)
		s := bucket.Store("", objstore.Options{Env: e, Attempts: 1})
		kept := "C/" + prefix + referenced.Name.String()
		for _, name := range []string{kept, "C/" + prefix + tier.Name{First: 1}.String(), "C/backup/data/1", timeline.BackupsFolder + child} {
			bucket.Poke(name, []byte("x"))
		}
		bucket.Poke(manifest, (&tier.Manifest{Objects: []tier.Object{referenced}}).Encode())
		clock.Advance(week)
		own := timeline.Descriptor{
			Ancestors: []string{timeline.Initial}, Heartbeat: clock.Now(), RetentionMs: week.Milliseconds(), Tiered: []string{strings.Repeat("0", 32)},
		}
		own.Cluster, own.ID = timeline.ParseRoot(child)
		if err := timeline.Write(t.Context(), s, own); err != nil {
			t.Fatal(err)
		}
		bucket.Poke(c.poke, c.data)
		_, err := CollectAncestors(t.Context(), s, own, !c.drill)
		if left := bucket.Names("C/"); len(left) != c.left || !slices.Contains(left, kept) || (err != nil) != c.failed {
			t.Errorf("%s: %q are left, %v", c.name, left, err)
		}
	}
}
