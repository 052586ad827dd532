package partition

// The flush policy "adaptive"
//
// replication/adaptive.go has the rule and its invariants. This file decides which replicas of this node rely on their ISR. Such a
// replica defers its syncs, and lets unsynced records count: as a leader through replication.Leader.RelyOn, and as a follower by sending
// relaxed reports (follower_report.go). Every other replica of an adaptive topic is exactly one under "always", so the replicas of a
// partition need not agree.
//
// After a crash, the broker must tell the controller where it may lack committed records, and which brokers may have them. The metadata
// cannot tell, because it may have changed since. So each log directory has a note (adaptive_note.go), and two rules keep it true:
//
//   - A replica begins to rely on its ISR only when the notes of all directories cover its topic and the ISR.
//   - A note stops covering them only after the replica has stopped relying on them, and the directory has been synced.
//
// Apply ends a reliance immediately, and never waits for a note. A timer writes the notes, and then begins the reliances that were waiting.

import (
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

const adaptivePolicy = "adaptive"

// noteDelay lets a burst of metadata changes share one scan of the replicas, and one update of the notes.
const noteDelay = 200 * time.Millisecond

// mayRely reports whether the topic's replicas may rely on their ISRs. Some topics stay under "always", because other state depends on
// their committed records: that of transactions and share groups, schema IDs, a link's switchover, and the deletion of WAL objects.
func (t *topicSettings) mayRely() bool {
	return t.adaptive && (!t.log.Internal || t.name == kafkaproto.OffsetsTopic) && !t.registryOwned && !t.mirror && !t.log.References
}

// relianceKeeper begins and ends the reliance of replicas, and maintains the notes. Manager.applyMu guards its fields.
type relianceKeeper struct {
	m       *Manager
	used    bool         // a topic has been adaptive since the start, or a directory has had a note
	covered relianceNote // what all notes cover; empty while they are being replaced
	stored  bool         // the notes equal covered
	writing bool
	inDoubt bool      // the last write has failed, so a disk may have another note than Directory.Note returns
	timer   env.Timer // nil unless run is scheduled
	wg      sync.WaitGroup
}

// protects reports whether this node is in an ISR that protects unsynced records. Below FlushPolicyLevel, the controller may run a
// release that would elect a replica without them.
func (k *relianceKeeper) protects(image *controller.Image, part *controller.Partition) bool {
	return part.Leader != controller.NoLeader && slices.Contains(part.ISR, k.m.nodeID) &&
		image.Features()[controller.StreambusVersion] >= controller.FlushPolicyLevel &&
		replication.Protects(part.ISR, image.Rack)
}

// update begins or ends the reliance of a replica. It must follow every change of its role, its ISR or its topic's settings.
func (k *relianceKeeper) update(p *Partition, part *controller.Partition) {
	t := p.topic.Load()
	k.used = k.used || t.adaptive
	if !k.used {
		return
	}
	var members []int32
	if t.mayRely() && k.covered.covers(p.id.Topic, part.ISR) && k.protects(k.m.image.Load(), part) {
		members = part.ISR
	}
	relies := members != nil
	p.log().DeferSyncs(relies)
	p.mu.Lock()
	changed := p.relies() != relies
	if f := p.follower; f != nil && changed {
		f.relies.Store(relies)
		if f.fetcher != nil {
			f.fetcher.push(f) // its report changes
		}
	}
	highChanged := p.unavailable == nil && p.leader.RelyOn(members, k.m.now())
	n := p.collectNotifications(highChanged, changed) // followers may have to sync
	p.mu.Unlock()
	n.notify()
}

// relies reports whether the replica relies on its ISR. p.mu is held.
func (p *Partition) relies() bool {
	return p.unavailable == nil && p.leader.Relies() || p.follower != nil && p.follower.relies.Load()
}

// metadataChanged is called at the end of Apply. The registration has reported the notes of the previous process by then.
func (k *relianceKeeper) metadataChanged() {
	if !k.m.applied {
		k.used = k.used || slices.ContainsFunc(k.m.dirs, func(d *Dir) bool { return d.Directory != nil && d.Directory.Note(noteReliance) != "" })
	}
	k.schedule(noteDelay)
}

func (k *relianceKeeper) schedule(delay time.Duration) {
	if k.used && k.timer == nil && !k.writing && k.m.ctx.Err() == nil {
		k.timer = k.m.env.Clock.AfterFunc(delay, k.run)
	}
}

// run starts to replace the notes if they are out of date. Both the old and the new note cover every replica that relies on its ISR at
// this moment, and no other begins to until the new one is stored.
func (k *relianceKeeper) run() {
	k.m.applyMu.Lock()
	defer k.m.applyMu.Unlock()
	k.timer = nil
	wanted := k.wanted()
	if k.m.ctx.Err() != nil || k.stored && wanted.equal(k.covered) {
		return
	}
	k.covered = relianceNote{}
	k.writing = true
	inDoubt := k.inDoubt
	k.wg.Go(func() {
		known := !inDoubt || k.write(coversAll)
		k.finish(wanted, known && k.write(wanted.String()))
	})
}

// wanted returns the smallest note that covers all replicas which could rely on their ISRs.
func (k *relianceKeeper) wanted() relianceNote {
	image := k.m.image.Load()
	n := relianceNote{except: k.m.config.String("log.flush.policy") == adaptivePolicy}
	for id, h := range k.m.topics {
		t, exists := image.TopicByID(id)
		mayRely := exists && h.settings.mayRely()
		if mayRely != n.except {
			n.topics = append(n.topics, id)
		}
		if !mayRely {
			continue
		}
		for _, part := range t.Partitions {
			if !n.hasBrokers(part.ISR) && k.protects(image, part) {
				n.addBrokers(part.ISR)
			}
		}
	}
	if len(n.brokers) == 0 {
		return relianceNote{}
	}
	slices.SortFunc(n.topics, compareTopics)
	return n
}

// write syncs each directory and replaces its note, and reports whether all have succeeded. A failed directory keeps its note, because it
// cannot sync. Manager.applyMu is not held.
func (k *relianceKeeper) write(text string) (ok bool) {
	ok = true
	for _, d := range k.m.dirs {
		if d.Directory == nil || d.Failed() != nil || d.Directory.Note(noteReliance) == text {
			continue
		}
		err := d.Engine.Flush()
		if err == nil {
			err = d.Directory.SetNote(noteReliance, text)
		}
		k.m.reportRetry("note_flush_policy", err, "dir", d.Path)
		ok = ok && err == nil
	}
	return ok
}

// finish begins the reliances that have waited for the note n.
func (k *relianceKeeper) finish(n relianceNote, stored bool) {
	k.m.applyMu.Lock()
	defer k.m.applyMu.Unlock()
	k.writing = false
	k.stored = stored
	k.inDoubt = !stored
	if !stored {
		k.schedule(retryAfter)
		return
	}
	k.covered = n
	image := k.m.image.Load()
	for _, p := range k.m.Partitions() {
		if part, ok := image.Partition(p.id); ok && p.topic.Load().adaptive {
			k.update(p, part)
		}
	}
	k.schedule(noteDelay) // the metadata may have changed meanwhile
}

// close is called after Manager.ctx is cancelled.
func (k *relianceKeeper) close() {
	k.m.applyMu.Lock()
	if k.timer != nil {
		k.timer.Stop()
	}
	k.m.applyMu.Unlock()
	k.wg.Wait()
}

// appendAsLeader appends to l, the partition's log, and keeps transactional batches and markers from counting before they are synced. It
// does so under every policy, because the policy may change before they are committed. p.roleMu is held.
func (p *Partition) appendAsLeader(l *log.Log, a log.Append) (log.Appended, error) {
	if !hasTransactional(a.Data) {
		return l.Append(a)
	}
	p.mu.Lock()
	p.leader.BeginTransactional()
	p.mu.Unlock()
	appended, err := l.Append(a)
	var next kafkaproto.Offset
	if err == nil {
		next = appended.Last + 1
	}
	p.mu.Lock()
	p.leader.EndTransactional(next)
	p.mu.Unlock()
	return appended, err
}

func hasTransactional(batches []byte) bool {
	for len(batches) > 0 {
		b, rest, err := kafkaproto.NextBatch(batches)
		if err != nil || b.IsTransactional() {
			return true // the log rejects a malformed batch
		}
		batches = rest
	}
	return false
}
