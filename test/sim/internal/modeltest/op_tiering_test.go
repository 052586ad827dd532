package modeltest

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type tiering string

const (
	notTiered tiering = ""
	keepLocal tiering = "keep"  // uploaded records stay on the disks
	evict     tiering = "evict" // uploaded records leave the disks at once
)

// tieringOf counts a diskless topic as tiered: it drops its references as soon as tiered objects have the records.
func (s *site) tieringOf(t *topic) tiering {
	if t.diskless || t.wasDiskless {
		return evict
	}
	return s.tiering[t.id]
}

// setTiering switches a topic's tiered storage on or off. Switching it off deletes the records that are only in the store.
type setTiering struct {
	Topic int `json:",omitempty"`
	Mode  tiering
}

func (op *setTiering) generate(g *generator) {
	*op = setTiering{g.topic(), pick(g, notTiered, notTiered, keepLocal, evict, evict)}
}

func (op *setTiering) apply(r *run) { r.setTiering(r.topic(op.Topic), op.Mode) }

func (r *run) setTiering(t *topic, mode tiering) {
	if t.diskless || t.wasDiskless || mode == r.tiering[t.id] {
		return
	}
	r.tiering[t.id] = mode
	r.configure(t, t.config) // ends compaction
	localRetention := "-2"
	if mode == evict {
		localRetention = "1"
		t.evicted = true
	}
	if mode == notTiered && t.evicted {
		for _, p := range t.partitions {
			for _, rec := range p.records {
				rec.expiresAt = rec.timestamp
			}
		}
	}
	r.setConfigs(kmsg.ConfigResourceTypeTopic, t.name, map[string]string{
		"remote.storage.enable":        fmt.Sprint(mode != notTiered),
		"remote.log.delete.on.disable": "true",
		"local.retention.ms":           localRetention,
	})
	if mode == notTiered && t.evicted {
		r.allowPastCleanup(t)
	}
}

// offload waits until the store has a partition's stable records. It switches tiering on if necessary.
type offload struct{ target }

func (op *offload) generate(g *generator) { op.target = g.target() }

func (op *offload) apply(r *run) {
	p := r.partition(op.target)
	if r.tieringOf(p.topic) == notTiered {
		r.setTiering(p.topic, evict)
	}
	r.offload(p)
}

func (r *run) offload(p *partition) {
	mode := r.tieringOf(p.topic)
	if mode == notTiered || p.topic.config.LongSegments || p.firstOpen(0) != never {
		return
	}
	last := r.writeCompactionProbe(p) - 1
	r.await("tiering progresses", func() error {
		local, err := r.listOffset(p, p.topicPartition, readUncommitted, earliestLocalTimestamp)
		if err != nil || local > last {
			return err
		}
		tiered, err := r.listOffset(p, p.topicPartition, readUncommitted, latestTieredTimestamp)
		if err == nil && (mode == evict || tiered < last) {
			return fmt.Errorf("%v is tiered up to offset %d and local from %d, want %d offloaded", p, tiered, local, last)
		}
		return err
	})
}

// storeOutage disturbs the object store during the following operations.
type storeOutage struct {
	Fault  storeFault
	Millis int
}

func (op *storeOutage) generate(g *generator) {
	*op = storeOutage{pick(g, unavailable, lostResponse, slow), g.IntN(pick(g, 200, 1000, 6000))}
}

func (op *storeOutage) apply(r *run) {
	r.store.inject(op.Fault, time.Duration(op.Millis)*time.Millisecond)
}

// emptyStore replaces the store with an empty one for a while, like a missing mount. Requests may fail meanwhile, but reads must not skip
// records, and nothing may be lost.
type emptyStore struct {
	Restart bool `json:",omitempty"` // the nodes start with the empty store
}

func (op *emptyStore) generate(g *generator) { op.Restart = !g.oneIn(3) }

func (op *emptyStore) apply(r *run) {
	r.startAllNodes()
	r.awaitFullISR()
	r.store.mount(r.newBucket())
	if op.Restart {
		r.killAll()
		r.restartAll(r.site)
	}
	for range 5 {
		for _, p := range r.partitions() {
			r.tryWriteAndRead(p)
		}
		time.Sleep(200 * time.Millisecond) // lets uploads and local retention run
	}
	r.store.mount(r.store.bucket)
	r.verifyCluster()
}

// tryWriteAndRead tolerates errors, but not wrong results.
func (r *run) tryWriteAndRead(p *partition) {
	leader, err := p.resolve(r.client)
	if err != nil {
		return
	}
	b := r.newBatch(p, "+", nil)
	if base, err := r.sendProduce(broker(leader), produceRequest(p, b.encode(noProducer, -1))); err == nil {
		r.must("offsets are assigned once", p.acknowledge(b, base))
	}
	if v, err := r.readFrom(broker(leader), p, readUncommitted, readOptions{}); err == nil {
		_, err = p.check(v)
		r.must("an empty store hides no records", ignore(err, errResurrected))
	}
}
