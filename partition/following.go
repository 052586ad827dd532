package partition

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

// following is the state of a follower in one leader epoch. The next epoch gets a new following: work that was begun for the old one
// sees that it is not p.follows any more (current) and stops.
type following struct {
	p              *Partition
	metadataLeader leaderHint
	lane           *lane       // Partition.mu guards it
	inISR          atomic.Bool // according to the metadata; selects the lane

	// Partition.mu guards f, because others ask for its high watermark. Only the lane acts upon it.
	f       replication.Follower
	started bool // f is valid; before, the log may still be writing appends from when this node led
	// consumedAt is Manager.elapsed when a consumer last read here; 0: there is none (nearest.go).
	consumedAt time.Duration
	// reported is the report of the last request, and syncRequired is set while the leader's responses say so (follower_report.go). The
	// goroutine that holds round.mu changes them, so it may read them without Partition.mu.
	reported     kafkaproto.FollowerReport
	syncRequired bool

	queued          bool         // in lane.todo; lane.mu guards it
	noting          atomic.Bool  // see tieredTo
	leaderTieredEnd atomic.Int64 // likewise

	// The goroutine that holds round.mu owns the rest.
	sent           replication.Fetch // the last fetch
	sentIn         int64             // the first request with its position; responses to earlier ones are ignored
	inSession      bool              // it is in the leader's fetch session
	suspect        kafkaproto.Offset // offset at which the leader sent damaged records, until a request has reported it; else -1
	dirty          bool              // in round.dirty
	throttledUntil time.Time
}

// follow makes this node a follower of the leader that the metadata names. Without peers, or without a leader, the partition
// only stops leading.
func (p *Partition) follow(leader leaderHint, inISR bool) {
	m := p.manager
	if m.peers == nil || leader.id == controller.NoLeader {
		p.retire(notLeader, leader)
		return
	}
	p.mu.Lock()
	same := p.follows != nil && p.follows.metadataLeader == leader
	if f := p.follows; same && f.inISR.Swap(inISR) != inISR && f.lane != nil {
		f.lane.push(f) // the lane hands it over
	}
	p.mu.Unlock()
	if same {
		return
	}
	f := &following{p: p, metadataLeader: leader, suspect: kafkaproto.NoOffset}
	f.inISR.Store(inISR)
	p.become(notLeader, leader, f)
	m.fetchers.add(f)
}

// stop removes the partition from its lane. The caller may hold role, but no other lock. f may be nil.
func (f *following) stop() {
	if f != nil {
		f.p.manager.fetchers.remove(f)
	}
}

// moved is called when the positions of the log have moved. They may be outdated, so they only wake the lane; see nextFetch. p.mu is held.
func (f *following) moved(positions kafkaproto.Positions) {
	if f.lane == nil {
		return // fetchers.add is not finished, and will queue it
	}
	signalOne(f.lane.moved)
	if !f.started || f.reportIsDue(positions.Durable) {
		f.lane.push(f)
	}
}

// nextFetch returns the values of the next fetch, and its report of the log's current positions. The caller holds round.mu, so this lane
// does not truncate meanwhile.
func (f *following) nextFetch(now time.Time) (next replication.Fetch, report kafkaproto.FollowerReport, ok bool) {
	positions, _ := f.p.log().Positions()
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	if f.p.follows != f {
		return next, report, false // the positions may cover the next leader's records
	}
	f.reported.Durable = min(f.reported.Durable, positions.Durable) // after a truncation
	f.f.Flushed(kafkaproto.Offset(positions.Durable))
	next, ok = f.f.Next(now)
	return next, f.reportFor(next, positions.InFile), ok
}

// start initializes f.f from the log, and returns false if that is not possible yet: the log must have written all its appends.
//
// Damaged records, and all after them, are truncated first and fetched again from the leader. That must wait until the replica has left
// the ISR (RegisterBroker.Clean, ReplicasDamaged), because a member of the ISR must have all committed records. The replica joins the ISR
// again in a later leader epoch: the leader of this one still remembers how far the log reached before.
func (f *following) start() bool {
	p := f.p
	ends := p.log().Ends()
	if ends.Next != ends.Written {
		return false // logMoved queues the partition again
	}
	if hole, truncated, ok := p.manager.suspects.firstDamaged(p); ok {
		if p.manager.inISR(p.id) {
			p.manager.suspects.add(p, hole) // the controller will begin a new leader epoch
			return false
		}
		truncation, err := f.planTruncation(hole)
		if err != nil {
			f.report(err)
			p.manager.env.Clock.AfterFunc(retryAfter, p.logMoved) // by then, a read error has gone away or become a hole
			return false
		}
		p.mu.Lock()
		p.remembered = min(p.remembered, hole)
		p.mu.Unlock()
		if err := f.change(func() error { return p.truncate(truncation) }); err != nil {
			f.report(err)
			if errors.Is(err, log.ErrFull) { // otherwise the directory has failed, or a new leader epoch has begun
				p.manager.env.Clock.AfterFunc(retryAfter, p.logMoved)
			}
			return false
		}
		if truncation.FirstReopened() < hole {
			p.unproven.Store(true) // the leader may have compacted its marker away
		}
		truncated()
	}
	local := p.localLog()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.follows != f {
		return false
	}
	most := p.manager.replica.backoff
	f.f = replication.Follow(f.metadataLeader.id, f.metadataLeader.epoch, local, p.remembered, replication.Backoff{Min: min(minBackoff, most), Max: most})
	f.started = true
	return true
}

// minBackoff is the first pause after an error of a partition. It is short, because a new leader often does not know yet that it leads.
const minBackoff = 20 * time.Millisecond

// localLog describes the log for replication.Follower. No one else changes the log meanwhile.
func (p *Partition) localLog() replication.LocalLog {
	ends := p.log().Ends()
	if planted.Is(planted.FollowerTellsEarly) {
		ends.Written, ends.Flushed = ends.Next, ends.Next
	}
	return replication.LocalLog{
		Ends:  replication.Ends{Written: ends.Written, Flushed: min(ends.Flushed, ends.Written)},
		Start: ends.Start, LastEpoch: p.log().LastRecordEpoch(),
	}
}

// current returns whether the partition still follows with f. While the caller holds role for reading, that does not change.
func (f *following) current() bool {
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	return f.p.follows == f
}

// update changes f.f under the lock, unless f is no longer current, and tells the log and waiting consumers if the high watermark has moved.
func (f *following) update(change func(*replication.Follower)) {
	p := f.p
	p.mu.Lock()
	if p.follows != f {
		p.mu.Unlock()
		return
	}
	before := f.f.HighWatermark()
	change(&f.f)
	high := f.f.HighWatermark()
	n := notifications{p: p, moved: high != before, high: high}
	if n.moved && f.consumedAt != 0 {
		n.wake = p.disarmWaiters(true, false)
	}
	p.mu.Unlock()
	n.notify()
}

// report reports an error after which the follower retries.
func (f *following) report(err error) {
	f.p.manager.retrying("replica_fetch", err, append(f.p.logAttrs(), "leader", f.metadataLeader.id)...)
}

// failed reports an error, delays the next fetch, and reads the ends of the log again.
func (f *following) failed(now time.Time, err error) {
	f.report(err)
	local := f.p.localLog()
	f.update(func(r *replication.Follower) {
		r.Failed(now)
		r.Restored(local)
	})
}

// append appends the records to the log. written is called once if err is nil. If held is not nil, the caller must write the records
// inline (Log.WriteInline).
func (f *following) append(records []byte, hold bool, written func(error)) (held *log.Log, err error) {
	p := f.p
	p.role.RLock()
	defer p.role.RUnlock()
	if !f.current() {
		return nil, errOver
	}
	l := p.log()
	_, err = l.Append(log.Append{Data: records, Follower: true, Origin: log.OriginReplication, Inline: hold, Done: written})
	if hold && err == nil {
		held = l
	}
	return held, err
}

var errOver = errors.New("the leader epoch has changed")

// advanceStart moves the log start offset to the leader's, but not above the high watermark. Retention may have moved it already. The
// next fetch must report it in either case, because DeleteRecords waits for that.
func (f *following) advanceStart() error {
	p := f.p
	var to kafkaproto.Offset
	p.mu.Lock()
	if p.follows == f {
		to = f.f.LogStart()
	}
	p.mu.Unlock()
	if to <= min(f.sent.LogStart, p.log().Ends().Start) {
		return nil
	}
	if err := f.change(func() error { return p.log().FollowStart(to) }); err != nil {
		return err
	}
	local := p.localLog()
	f.update(func(r *replication.Follower) { r.Restored(local) })
	return nil
}

// dropUnverified empties a log that ends at the leader's log start offset with records of an earlier epoch. The leader has no epochs
// below its start, so it can't tell whether those records diverge. They may end inside its first batch, or leave a transaction open
// that it has closed.
func (f *following) dropUnverified(leaderStart kafkaproto.Offset) error {
	if leaderStart != f.sent.Offset || f.sent.LastEpoch < 0 || f.sent.LastEpoch == f.sent.CurrentEpoch {
		return nil
	}
	return f.change(func() error {
		if err := f.p.log().AdvanceStart(leaderStart); err != nil {
			return err
		}
		f.p.log().RepairOnce()
		return nil
	})
}

// change calls do, which changes the log, while no new leader epoch can begin.
func (f *following) change(do func() error) error {
	f.p.role.RLock()
	defer f.p.role.RUnlock()
	if !f.current() {
		return errOver
	}
	return do()
}

// replaceLog replaces the log by an empty one that starts at a lower offset, because the start of a log can't move down. It also replaces
// the *Partition.
func (m *Manager) replaceLog(f *following, at kafkaproto.Offset) {
	m.applying.Lock()
	defer m.applying.Unlock()
	h := m.topics[f.p.id.Topic]
	n := f.p.id.Partition
	if m.closed || h == nil || int(n) >= len(h.partitions) || h.partitions[n] != f.p || !f.current() {
		return
	}
	f.p.retire(notLeader, f.metadataLeader)
	f.p.log().SetListener(nil)
	ids := []kafkaproto.TopicPartition{f.p.id}
	if err := m.endMove(f.p); err != nil && m.events.Offline != nil {
		m.events.Offline(ids, err)
	}
	d := f.p.Dir()
	err := d.Engine.DeleteLogs(ids...)
	anew := &hosted{settings: h.settings, partitions: append([]*Partition(nil), h.partitions...)}
	anew.partitions[n] = nil
	s := newStep(m, m.image, controller.Changes{})
	s.changed[f.p.id.Topic], s.anew[f.p.id] = anew, true
	if err == nil {
		s.want(missing{f.p.id, anew})
		s.open()
		if p := anew.partitions[n]; p != nil && at > 0 {
			err = p.log().AdvanceStart(at)
		}
	}
	if err != nil {
		s.offline(ids, err)
		m.openLater(f.p.id, d)
	}
	if t, ok := m.image.TopicByID(f.p.id.Topic); ok {
		s.topics = append(s.topics, t)
	}
	s.publish()
	s.follow()
}
