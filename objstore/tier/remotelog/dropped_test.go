package remotelog

import (
	"bytes"
	"path"
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

func TestPageOfDroppedObjectsIsDeletedLast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		object := tier.Dropped{Object: tier.Object{Name: tier.Name{Random: 1}, Next: 1}}
		entry := tier.Dropped{Object: tier.Object{Name: tier.Name{Random: 2, Page: true}, Footer: 1}}
		page := tier.Manifest{Counter: entry.Random, Dropped: []tier.Dropped{object}}
		for _, d := range []tier.Dropped{object, entry} {
			_, err := w.c.o.Store.Put(t.Context(), w.lead.path(d.Name.String()), bytes.NewReader(page.Encode()), objstore.Absent)
			must(t, err)
		}
		all, err := LoadDropped(t.Context(), w.c.o.Store, w.c.lineage, &tier.Manifest{Log: logID, Dropped: []tier.Dropped{entry}})
		if err != nil || !slices.Equal(all, []tier.Dropped{object, entry}) {
			t.Fatalf("loaded %+v: %v", all, err)
		}
		var deleted []string
		w.bucket.SetFaults(func(call, name string) objstore.Fault {
			if call == "delete" {
				deleted = append(deleted, path.Base(name))
			}
			return objstore.Fault{}
		})
		for range 2 { // the next leader repeats it
			must(t, w.c.deleteDroppedEntry(t.Context(), logID, entry, &w.traffic))
		}
		if want := []string{object.Name.String(), entry.Name.String(), entry.Name.String()}; !slices.Equal(deleted, want) {
			t.Errorf("deleted %q, want %q", deleted, want)
		}
	})
}
