package diskless

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

const interval = 250 * time.Millisecond

// cluster is a store that several services share. It must be used in a synctest bubble.
type cluster struct {
	t      *testing.T
	bucket *objstore.Mem
	epoch  atomic.Uint32

	puts, gets, downloaded atomic.Int64

	mu         sync.Mutex
	references [][]byte // in the order of delivery
	errs       []error
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, bucket: objstore.NewMem(env.System().Clock)}
	c.epoch.Store(1)
	return c
}

func (c *cluster) service(change ...func(*Options)) *Service {
	e := env.System()
	e.FS = env.NewMem()
	o := Options{
		Env: e, Store: c.bucket.Store("", objstore.Options{Env: e}), CheckStore: func(context.Context) error { return nil },
		Lineage: timeline.Lineage{"root"}, Epoch: c.epoch.Load, EpochInterval: time.Minute, UploadInterval: interval, UploadBytes: 64 << 10,
		MemoryBytes: 1 << 20, MaxHeldBytes: 100_000, CacheDir: "/cache", Failed: func(string, error) {},
		CheckShared: func(context.Context) error { return nil }, Peers: func() []int32 { return nil },
		Observe: func(r objstore.Request) {
			if r.Call == "put" {
				c.puts.Add(1)
			} else {
				c.gets.Add(1)
				c.downloaded.Add(r.Bytes)
			}
		},
	}
	for _, f := range change {
		f(&o)
	}
	s := New(c.t.Context(), o)
	c.t.Cleanup(s.Close)
	return s
}

// inject applies the faults to the next requests, and the last one to all that follow.
func (c *cluster) inject(faults ...objstore.Fault) {
	var n atomic.Int64
	c.bucket.SetFaults(func(string, string) objstore.Fault { return faults[min(int(n.Add(1)), len(faults))-1] })
}

// batch returns a batch of about 10 KB that is determined by n.
func batch(n int) kafkaproto.Batch {
	builder := kafkaproto.NewBuilder()
	builder.Append(kafkaproto.Record{Value: bytes.Repeat([]byte{byte(n), byte(n >> 8)}, 5000), Timestamp: kafkaproto.Timestamp(n)})
	b, _ := builder.Batch()
	return b
}

func (c *cluster) add(s *Service, from, to int) {
	for n := from; n < to; n++ {
		b := batch(n)
		s.Add(c.t.Context(), b, len(b), func(references []byte, err error) {
			c.mu.Lock()
			defer c.mu.Unlock()
			if err != nil {
				c.errs = append(c.errs, err)
			} else {
				c.references = append(c.references, references)
			}
		})
		clear(b)
	}
}

func (c *cluster) write(s *Service, from, to int) {
	c.add(s, from, to)
	s.Flush(c.t.Context())
}

// expect checks that the nth delivered reference resolves to batch(n).
func (c *cluster) expect(s *Service, n int) {
	c.t.Helper()
	if got, _, err := s.Await(c.t.Context(), nil, c.references[n]); err != nil || !bytes.Equal(got, batch(n)) {
		c.t.Errorf("reference %d resolves to %d other bytes, error %v", n, len(got), err)
	}
}
