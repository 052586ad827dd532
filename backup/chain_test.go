package backup

import (
	"bytes"
	"errors"
	"math"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

func TestChainDetectsForeignChunks(t *testing.T) { bubble.Test(t, testChainDetectsForeignChunks) }

func testChainDetectsForeignChunks(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(w *Writer, at kafkaproto.Timestamp) error {
		r := round{w: w, ctx: t.Context(), at: at, link: link{writer: w.id, previous: w.lastHash}, chunk: builder{previous: w.last}}
		r.addPiece(piece{Next: kafkaproto.Offset(w.id)}, 0)
		if err := r.put(false); err != nil {
			return err
		}
		err := r.finish(0)
		if at != 3 { // whose response is lost
			w.last = at
			w.lastHash = r.hash
		}
		return err
	}
	history := func(id uint64) *Writer {
		w := NewWriter(Options{Store: objstore.NewMem(env.System().Clock).Store("", objstore.Options{Env: env.System()}), NodeID: 1})
		w.root = "C"
		w.id = id
		for at := range kafkaproto.Timestamp(4) {
			check(write(w, at+1))
		}
		return w
	}
	clone := history(2)
	for name, replaced := range map[string][]string{
		"none":          nil,
		"first chunk":   {chunkName("C", 4, 1, 0, false)},
		"whole round":   {chunkName("C", 1, 1, 0, false), chunkName("C", 1, 1, 1, true)},
		"skipped round": {chunkName("C", 3, 1, 0, false), chunkName("C", 3, 1, 1, true)},
	} {
		store := history(1).o.Store
		for _, chunk := range replaced {
			data, err := read(t.Context(), clone.o.Store, chunk)
			check(errors.Join(err, store.Delete(t.Context(), chunk)))
			_, err = store.Put(t.Context(), chunk, bytes.NewReader(data), objstore.Absent)
			check(err)
		}
		c, err := listRoot(t.Context(), store, "C", nil)
		check(err)
		for _, at := range c.times {
			_, err := c.tables(t.Context(), c.at(at))
			check(err)
		}
		if got := c.foreignRounds(0, math.MaxInt64); (got == nil) != (replaced == nil) {
			t.Errorf("%s replaced: %q", name, got)
		}
	}

	clone.o.Store = history(1).o.Store
	clone.at[kafkaproto.TopicPartition{}] = position{}
	if err := write(clone, 4); !errors.Is(err, errNameTaken) || len(clone.at) > 0 {
		t.Errorf("a writer that meets a foreign round must start full copies: %v, positions %v", err, clone.at)
	}
}
