package remotelog

import (
	"sync/atomic"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
)

var keepLocal = log.LogConfig{SegmentBytes: segmentBytes, Tiered: true}

// checkAll returns the offset below which a check lets the disk delete records.
func (w *world) checkAll() kafkaproto.Offset {
	result := make(chan kafkaproto.Offset, 1)
	w.c.Check(w.log, 0, w.tieredEnd(), true, func(passed kafkaproto.Offset) { result <- passed })
	return <-result
}

// respond makes the store fail the requests for which status is not 0, and returns the number of puts from now on.
func (w *world) respond(status func(call, name string, puts int64) int) *atomic.Int64 {
	var puts atomic.Int64
	w.bucket.SetFaults(func(call, name string) objstore.Fault {
		if call == "put" {
			puts.Add(1)
		}
		return objstore.Fault{Status: status(call, name, puts.Load())}
	})
	return &puts
}

func statusIf(condition bool, status int) int {
	if condition {
		return status
	}
	return 0
}

func TestRejectedObjectIsNotACopy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, object := oneObjectWorld(t, true, nil)
		expect := func(what string, puts *atomic.Int64, passed kafkaproto.Offset, uploads int64) {
			t.Helper()
			for range 3 {
				if got := w.checkAll(); got != passed || puts.Load() != uploads {
					t.Fatalf("%s: passed %d after %d uploads, want %d after %d", what, got, puts.Load(), passed, uploads)
				}
			}
		}
		all := w.tieredEnd()
		expect("all access is denied", w.respond(func(string, string, int64) int { return 403 }), 0, 0)
		expect("all reads are denied", w.respond(func(call, _ string, _ int64) int { return statusIf(call == "get", 403) }), 0, 0)
		expect("only the object fails", w.respond(func(_, name string, _ int64) int { return statusIf(name == object, 500) }), 0, 0)
		expect("archived until it is replaced", w.respond(func(call, name string, puts int64) int {
			return statusIf(call == "get" && name == object && puts == 0, 403)
		}), all, 1)
		if w.lead.Stock().Unavailable != 0 {
			t.Error("the log is reported although its object is readable")
		}
		expect("denied for good", w.respond(func(call, name string, _ int64) int { return statusIf(call == "get" && name == object, 403) }), 0, 1)
		if w.lead.Stock().Unavailable != 1 {
			t.Error("the rejected object is not reported")
		}
		expect("an outage after that", w.respond(func(string, string, int64) int { return 503 }), 0, 0)
		expect("served again", w.respond(func(string, string, int64) int { return 0 }), all, 0)
		w.eventually("the report ends", func() bool { return w.lead.Stock().Unavailable == 0 })
		expect("an outage without a known fault", w.respond(func(string, string, int64) int { return 503 }), all, 0)
	})
}
