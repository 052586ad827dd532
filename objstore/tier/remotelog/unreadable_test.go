package remotelog

import (
	"bytes"
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/objstore"
)

func (w *world) failRead() {
	w.t.Helper()
	w.eventually("the read fails", func() bool {
		_, _, err := w.lead.Read(ReadRequest{MaxBytes: 1, MinOneBatch: true})
		return err != nil
	})
}

func TestUnreadableObjectIsReportedUntilPutBackOrDeleted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for name, harm := range map[string]func([]byte) []byte{
			"missing":   func([]byte) []byte { return nil },
			"truncated": func(b []byte) []byte { return b[:100] },
			"corrupt":   func(b []byte) []byte { return slices.Concat(b[:1000], []byte{^b[1000]}, b[1001:]) },
		} {
			for _, putBack := range []bool{true, false} {
				w := newWorld(t)
				w.fill(8 << 20)
				w.eventually("both complete segments are in the store", func() bool { return w.tieredEnd() > 600 })
				object := w.bucket.Names("")[0]
				intact := bytes.Clone(w.bucket.Peek(object))
				w.bucket.Poke(object, harm(bytes.Clone(intact)))
				w.failRead()
				if !w.hasNoted("read: offsets 0 to") || !w.hasNoted("tiered object is missing or corrupt") {
					t.Errorf("%s: the failure was not logged", name)
				}

				failedAt := w.clock.Now()
				w.eventually("a check has failed", func() bool {
					u := &w.lead.loads.unreadable
					u.mu.Lock()
					defer u.mu.Unlock()
					return u.lastCheck.Sub(failedAt) > recheckInterval/2
				})
				if w.lead.Stock().Unavailable != 1 {
					t.Errorf("%s: the log is reported as available", name)
				}

				if putBack {
					w.bucket.Poke(object, intact)
				} else {
					first, _ := w.lead.Manifest().Find(0)
					must(t, w.log.AdvanceStart(first.Next))
				}
				w.eventually("the log is available", func() bool { return w.lead.Stock().Unavailable == 0 })
			}
		}
	})
}

func TestOutageIsLoggedButIsNoLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(8 << 20)
		w.eventually("both complete segments are in the store", func() bool { return w.tieredEnd() > 600 })
		w.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{Status: 403} })
		w.failRead()
		if !w.hasNoted("read: offsets 0 to") || w.lead.Stock().Unavailable != 0 {
			t.Errorf("logged=%t, %+v", w.hasNoted("read: offsets 0 to"), w.lead.Stock())
		}
	})
}
