package remotelog

import (
	"errors"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
)

// A download without work would wake the reader, whose retry would start the next one: a busy loop until the chunk arrives.
func TestReadOfAClaimedChunkStartsNoDownload(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(4 << 20)
		w.eventually("a segment is in the store", func() bool { return w.tieredEnd() > 0 })
		w.eventually("its footer is cached", func() bool { o, _, _ := w.lead.find(0); return o != nil })
		o, f, err := w.lead.find(0)
		must(t, err)
		name := w.lead.path(o.Name.String())
		from, to := w.c.cache.claimNeeded(name, 0, int64(f.End), false)

		// An attempt to start a download would return this error. The clock stands still, so it does not expire.
		w.lead.loads.mu.Lock()
		w.lead.loads.failed[name+"#0"] = failure{errStarted, w.clock.Now()}
		w.lead.loads.mu.Unlock()
		request := ReadRequest{MaxBytes: 1 << 10, MinOneBatch: true}
		if r, _, err := w.lead.Read(request); r != nil || err != nil {
			t.Errorf("while the chunk is claimed: got %v, %v, want to wait", r, err)
		}
		w.c.cache.unclaim(name, from, to)
		if _, _, err := w.lead.Read(request); !errors.Is(err, errStarted) {
			t.Errorf("after the claim has ended: got %v, want a download", err)
		}
	})
}

var errStarted = errors.New("a download was started")
