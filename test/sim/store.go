package sim

import (
	"fmt"
	"hash/fnv"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/tier/remotelog"
)

// store is the cluster's object store. Its responses take time, and may be late or lost.
type store struct {
	s      *Sim
	bucket *objstore.Mem
	down   [2]time.Duration // the start and end of an outage
	calm   atomic.Bool      // all faults are over

	mu    sync.Mutex
	calls map[string]uint64
}

const storeCluster = "sim"

func newStore(s *Sim) *store {
	st := &store{s: s, bucket: objstore.NewMem(&nodeClock{s: s, drift: 1}), calls: map[string]uint64{}}
	if d := (dice{s, streamStore, 0}); d.percent(50) {
		from := d.between(time.Second, s.plan.length)
		st.down = [2]time.Duration{from, from + d.between(time.Second, 10*time.Second)}
	}
	st.bucket.SetNetwork(0, 0) // fault draws the latency from the seed
	st.bucket.SetFaults(st.fault)
	return st
}

// fault chooses a fault from the request and how often it was made, so that the order of the goroutines' requests does
// not matter.
func (st *store) fault(call, name string) objstore.Fault {
	st.mu.Lock()
	st.calls[call+name]++
	n := st.calls[call+name]
	st.mu.Unlock()
	h := fnv.New64a()
	_, _ = h.Write([]byte(call + name))
	chance := mix(mix(st.s.plan.seed+h.Sum64()) + n)
	f := objstore.Fault{Delay: time.Millisecond + time.Duration(chance>>32%60_000_000)}
	now := st.s.now()
	switch {
	case st.calm.Load():
	case now >= st.down[0] && now < st.down[1]:
		f.Status = http.StatusServiceUnavailable
	case chance%100 < 8:
		f.Status = http.StatusInternalServerError
	case chance%100 < 14:
		f.Lost = true
	case chance%100 < 19:
		f.Late = time.Duration(chance >> 20 % uint64(5*time.Second))
	case chance%100 < 22:
		f.Cut = 500
	}
	return f
}

// openTieredStorage connects a process with the store.
func (l *process) openTieredStorage(e env.Env) (err error) {
	if l.s.store == nil {
		return nil
	}
	l.carrier, err = remotelog.New(remotelog.Options{
		Env: e, ClusterID: storeCluster, Dir: "data/cold", CacheBytes: 1 << 20, Limits: remotelog.Limits{Copiers: 2, Readers: 2, Clerks: 2},
		Store:      l.s.store.bucket.Store("", objstore.Options{Env: env.Env{Clock: e.Clock, Rand: noRand{}}, Attempts: 2}),
		RetryPause: 50 * time.Millisecond, LongestPause: time.Second, DeleteDelay: 5 * time.Second, RetentionInterval: time.Second,
		Events: remotelog.Events{
			Stopped: func(id kafkaproto.TopicPartition, err error) {
				l.s.note(l.n.name(), "uploads nothing more of %s: %v", l.s.name(id), err)
			},
		},
	})
	return err
}

// noRand has pauses without jitter, so that it does not matter which goroutine comes first.
type noRand struct{}

func (noRand) Uint64() uint64 { return 0 }
func (noRand) Read(p []byte)  { clear(p) }

// tieredConfigs are those of a tiered topic: its segments are small, and leave the disks as soon as the store has them.
func tieredConfigs(set func(k, v string), seed uint64) {
	set("remote.storage.enable", "true")
	set("internal.segment.bytes", strconv.FormatUint(1000+mix(seed)%5000, 10))
	set("local.retention.bytes", "0")
	set("retention.ms", "-1")
}

// stored reads what the store has of a partition, from the manifest on. It fails if something that the manifest names is not there, or does not fit.
func (st *store) stored(id kafkaproto.TopicPartition, each func(record)) (next kafkaproto.Offset, err error) {
	prefix := storeCluster + "/" + tier.LogPrefix(id)
	data := st.bucket.Peek(prefix + tier.ManifestName)
	if data == nil {
		return 0, nil
	}
	m, err := tier.DecodeManifest(data)
	if err != nil {
		return 0, err
	}
	objects := m.Old
	for i := range m.Pages {
		page, err := tier.DecodePage(st.bucket.Peek(prefix+m.Pages[i].Name.String()), &m.Pages[i])
		if err != nil {
			return 0, fmt.Errorf("page %v: %w", m.Pages[i].Name, err)
		}
		objects = append(objects, page.Objects...)
	}
	for _, o := range append(objects, m.Objects...) {
		if o.First > next {
			return next, fmt.Errorf("no object has offset %d; the next one begins at %d", next, o.First)
		}
		body := st.bucket.Peek(prefix + o.Name.String())
		if int64(len(body)) != int64(o.Size) {
			return next, fmt.Errorf("object %v has %d bytes, and %d in the manifest", o.Name, len(body), o.Size)
		}
		err := eachBatch(body[tier.HeaderSize:len(body)-int(o.Footer)], func(b kafkaproto.Batch) error {
			return recordsOf(b, func(r record) {
				if r.offset >= next && r.offset < o.Next {
					each(r)
				}
			})
		})
		if err != nil {
			return next, fmt.Errorf("object %v: %w", o.Name, err)
		}
		next = o.Next
	}
	return next, nil
}

// retentionInterval is short where there are tiers, so that disks lose what the store has.
func (p *plan) retentionInterval() time.Duration {
	if p.topics[0].tiered || len(p.cleanups) > 0 {
		return 2 * time.Second
	}
	return 0
}

// allRecords returns the records of a leader's log: those that have left its disk from the store, the others from the disk. stored is how many the first are.
func (l *process) allRecords(id kafkaproto.TopicPartition, high kafkaproto.Offset) (all []record, stored int, err error) {
	keep := func(r record) { all = append(all, r) }
	if lg, ok := l.engineOf(id).Log(id); ok && lg.Ends().Local > lg.Ends().Start {
		local := lg.Ends().Local
		end, err := l.s.store.stored(id, func(r record) {
			if r.offset < local {
				keep(r)
			}
		})
		if err == nil && end < local {
			err = fmt.Errorf("the store has it up to %d, and the disk from %d on", end, local)
		}
		if err != nil {
			return nil, 0, err
		}
	}
	stored = len(all)
	err = readLog(l.engineOf(id), id, 0, high, keep)
	return all, stored, err
}
