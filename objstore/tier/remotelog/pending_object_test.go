package remotelog

import (
	"bytes"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

// prepareScattered prepares an object of 200 batches with a file each. Its segment stays open, so the Lead does not upload it.
func prepareScattered(t *testing.T) (*world, *pendingObject) {
	w := newWorld(t, func(o *log.Options) {
		o.FileBytes = 32 << 10
		o.MaxReadFiles = 96
		o.CompactRunBytes = -1
	})
	w.log.SetConfig(log.LogConfig{Tiered: true})
	w.fill(10_000_000)
	d, err := w.c.prepareObject(t.Context(), w.log, logID, tier.Name{Epoch: w.epoch}, w.log.Ends().Next)
	t.Cleanup(d.release)
	must(t, err)
	return w, d
}

func TestUploadKeepsFewFilesOpen(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, d := prepareScattered(t)
		time.Sleep(5 * time.Second) // idle files are closed
		if s := w.engine.Stats(); s.WALFiles < 200 || s.OpenFiles > 48 {
			t.Errorf("%d of %d files are open", s.OpenFiles, s.WALFiles)
		}
		must(t, w.log.AdvanceStart(10)) // a trickle of deletions must not restart the upload
		must(t, d.put(nil, nil, objstore.Absent))
		var got bytes.Buffer
		_, err := w.c.o.Store.Get(t.Context(), d.path, 0, tier.LongestObject, &got)
		must(t, err)
		if !bytes.Equal(got.Bytes(), w.all) {
			t.Errorf("the object's %d bytes differ from the log's %d", got.Len(), len(w.all))
		}
	})
}

func TestUploadFailsIfItsRecordsAreReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, d := prepareScattered(t)
		must(t, w.log.Truncate(w.log.Ends().Next-5))
		if d.put(nil, nil, objstore.Absent) == nil {
			t.Fatal("uploaded without the last batch")
		}
		w.fill(len(w.all) + 1) // the same offsets and size
		if d.put(nil, nil, objstore.Absent) == nil {
			t.Fatal("uploaded with another last batch")
		}
	})
}
