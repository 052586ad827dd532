package copyback

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/migration/link/wire"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

// outgoing is the state of a partition that is copied to the former source, for one leader epoch and one Target. At any time it is
// owned by one goroutine: that of the Copier, or of a sender.
type outgoing struct {
	partition.Mirror
	topicPartition
	target Target
	// shared is the partition's boundary at the switch. Below it, both clusters have the same offsets.
	shared    copying.Boundary
	inherited *Mark // the mark that release 0.8.0 has stored, or nil
	replaced  atomic.Bool

	// mu guards these. Only the owner changes those of the first group, except for mark.Map, so it reads them without the lock.
	mu       sync.Mutex
	loaded   bool
	mark     *Mark // nil before the first record
	version  int64 // of the stored mark
	unstored bool  // the mark has changed since

	assigned     bool
	err          error // why the partition is not being copied
	failingSince time.Time
	failures     int
	retryAt      time.Time
	ends         partition.MirrorEnds // as last observed
	lag          copyLag              // behind the high watermark
	stableLag    copyLag              // behind the last stable offset
	expiring     bool                 // see watchRetention
	ageCheckAt   time.Time
	countOffsets int64 // see countRecords

	transfer // only the owner accesses it
}

func newOutgoing(plan Plan, at topicPartition, led partition.Mirror, target Target) *outgoing {
	topic := led.P.ID().Topic
	out := &outgoing{Mirror: led, topicPartition: at, target: target}
	if target.State == Unknown || target.There == topic {
		out.shared = plan.Boundary(topic, at.Partition)
	}
	if target.State != Unknown {
		out.inherited = plan.Inherited(topic, at.Partition)
	}
	return out
}

func (p *outgoing) key() string { return MarkKey(p.target.Producer, p.target.There, p.Partition) }

var errFormerLeader = errors.New("a later leader has copied the partition")

// load replaces the mark by the stored one.
func (p *outgoing) load(stored Entry) error {
	mark := stored.mark()
	topic := p.P.ID().Topic
	switch {
	case mark != nil:
		mark = mark.ForTopic(topic)
	case p.inherited != nil:
		mark = p.inherited.adopted(topic, p.Epoch)
	}
	if mark != nil && mark.Epoch > p.Epoch {
		return errFormerLeader
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mark, p.version, p.unstored = mark, stored.Version, false
	err := p.reconcile()
	p.loaded = err == nil
	return err
}

// reconcile rewinds a mark that an earlier leader has advanced, if this one lacks some of its records. The caller holds mu.
func (p *outgoing) reconcile() error {
	m := p.mark
	if m == nil || m.Lost || m.Epoch >= p.Epoch {
		return nil
	}
	end := int64(p.CommonEnd(replication.EpochEnd{Epoch: m.Epoch, End: kafkaproto.Offset(m.Next)}))
	_, err := p.Ends() // so the log was still this epoch's
	if err != nil {
		return err
	}
	if end < min(m.Next, p.shared.End) {
		return copying.Stopped(errors.New("an unclean election has removed records from before the switch: " + CopyWholeTopic))
	}
	if end < m.Next {
		m.rewind(end)
		p.unstored = true
	}
	m.Epoch = p.Epoch
	return nil
}

// change modifies the mark. readers is nil until the groups' offsets are known.
func (p *outgoing) change(readers *map[topicPartition][]int64, modify func(*Mark)) error {
	const maxUnthinned = 256
	p.mu.Lock()
	defer p.mu.Unlock()
	modify(p.mark)
	p.unstored = true
	if readers != nil {
		p.mark.Map = p.mark.Map.Thin((*readers)[p.topicPartition])
	} else if len(p.mark.Map) > maxUnthinned {
		p.mark.Map = p.mark.Map.Thin(nil)
	}
	return p.reconcile()
}

func (p *outgoing) encode() Entry {
	p.mu.Lock()
	defer p.mu.Unlock()
	text, _ := json.Marshal(p.mark) // no field can fail
	return Entry{p.key(), p.version, text}
}

func (p *outgoing) stored(version int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.version, p.unstored = version, false
}

// unload makes the copier load the mark again, after the partition is released.
func (p *outgoing) unload() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.loaded = false
}

// next returns the first offset that may have records to copy, up to an end.
func (p *outgoing) next(end kafkaproto.Offset) int64 {
	return FirstUncopied(p.mark, p.shared, int64(end))
}

// FirstUncopied returns the first offset of a log that may have records to copy. mark may be nil.
func FirstUncopied(mark *Mark, shared copying.Boundary, end int64) int64 {
	switch {
	case mark != nil:
		return mark.Next
	case end <= shared.End: // so no transaction has ended here
		return end
	}
	return shared.First()
}

// hasWork is as of the last observe. The caller holds mu.
func (p *outgoing) hasWork() bool {
	return p.unstored || p.checkLost() != nil || p.next(p.ends.Stable) < int64(p.ends.Stable)
}

// errLost is the error of a partition of which the source has lost records.
var errLost = copying.Stopped(errors.New("the source has lost records: " + CopyWholeTopic))

// CopyWholeTopic is the remedy if the copy cannot build on the source's log.
const CopyWholeTopic = "if you delete the topic there, the link copies all that this cluster has of it"

// checkLost returns errLost once Mark.Lost is stored. The caller owns the partition, or holds mu.
func (p *outgoing) checkLost() error {
	if p.mark != nil && p.mark.Lost && !p.unstored {
		return errLost
	}
	return nil
}

func (p *outgoing) needsSender() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.loaded && p.hasWork()
}

// knowsLag is false until the mark is loaded, if the partition may have one. The caller holds mu.
func (p *outgoing) knowsLag() bool { return p.loaded || p.target.State == Unknown }

// observe reads the ends of the log, and updates the lag. It returns false if this node no longer leads. The caller holds mu.
func (p *outgoing) observe(now time.Time) bool {
	ends, err := p.Ends()
	if err != nil {
		return false
	}
	p.ends = ends
	if p.knowsLag() {
		p.lag.observe(p.next(ends.High), int64(ends.High), now)
		p.stableLag.observe(p.next(ends.Stable), int64(ends.Stable), now)
	}
	if p.loaded && !p.hasWork() {
		p.err, p.failures = nil, 0
	}
	return true
}

// succeed ends an error, when the mark has advanced up to a record with a timestamp.
func (p *outgoing) succeed(timestamp kafkaproto.Timestamp) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err, p.failures = nil, 0
	p.lag.lastRecord = max(p.lag.lastRecord, timestamp)
}

// fail passes the partition to the copier. It reports whether the kind of the error is new.
func (p *outgoing) fail(err error, now time.Time) (began bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	began = p.err == nil || copying.IsStopped(p.err) != copying.IsStopped(err)
	if p.err == nil {
		p.failingSince = now
	}
	p.assigned, p.err = false, err
	p.retryAt = now.Add(copying.Backoff(p.failures))
	p.failures++
	return began
}

// StallGrace is how long a transient error lasts before its partition counts as stalled. It covers an election in either cluster, and the
// preparation of a new topic.
const StallGrace = 20 * time.Second

// CaughtUpLag is the lag below which a return may begin to reject writes.
const CaughtUpLag = 5 * time.Second

// Status is the state of a partition's copy.
type Status struct {
	wire.LinkPartition
	Next     int64 // the log end offset
	Copied   bool  // the stored mark is at the log end offset
	CaughtUp bool  // see CaughtUpLag
	Expiring bool  // see wire.LinkLag.Expiring
}

// maxTransactionWait is how long an open transaction holds back records before their partition counts as stalled. It exceeds the default
// transaction.timeout.ms.
const maxTransactionWait = 90 * time.Second

// report returns false if this node no longer leads the partition.
func (p *outgoing) report(now time.Time) (Status, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.observe(now) {
		return Status{}, false
	}
	out := Status{LinkPartition: wire.LinkPartition{Topic: p.Topic, Partition: p.Partition, State: wire.LinkWaiting}}
	if p.err != nil {
		out.Error = strings.ReplaceAll(p.err.Error(), "\n", "; ")
	}
	out.End, out.Next = int64(p.ends.High), int64(p.ends.Next)
	out.SourceEnd = p.shared.End
	if p.mark != nil {
		out.SourceEnd = p.mark.At
	}
	out.RecordsBehind = max(0, out.End-max(p.next(p.ends.High), int64(p.ends.Start)))
	out.SecondsBehind = p.lag.seconds(now)
	out.Expiring = p.expiring && out.RecordsBehind > 0
	out.Copied = p.loaded && !p.unstored && p.checkLost() == nil && p.next(p.ends.Next) >= out.Next
	out.CaughtUp = p.loaded && p.stableLag.isBelow(CaughtUpLag, now)
	switch {
	case p.err == nil && out.CaughtUp && p.ends.Stable < p.ends.High && now.Sub(p.lag.goalAt) > maxTransactionWait:
		out.Error = fmt.Sprintf("the records from offset %d on wait for an open transaction", p.ends.Stable)
	case copying.IsStopped(p.err):
		out.State = wire.LinkStopped
	case p.err == nil || now.Sub(p.failingSince) < StallGrace:
		out.State = wire.LinkCopying
	}
	return out, true
}

// copyLag measures how long the copy takes to reach what was the end of the log.
type copyLag struct {
	goal       int64 // the end of the log at goalAt
	goalAt     time.Time
	completeAt time.Time // the source has everything that was committed by then; zero during the first copy
	lastRecord kafkaproto.Timestamp
}

func (l *copyLag) observe(next, end int64, now time.Time) {
	if next >= l.goal {
		l.completeAt = l.goalAt
		l.goal, l.goalAt = end, now
	}
	if next >= end {
		l.completeAt = now
	}
}

func (l *copyLag) isBelow(limit time.Duration, now time.Time) bool {
	return !l.completeAt.IsZero() && now.Sub(l.completeAt) < limit
}

// seconds returns wire.LinkPartition.SecondsBehind.
func (l *copyLag) seconds(now time.Time) float64 {
	switch {
	case !l.completeAt.IsZero():
		return float64(now.Sub(l.completeAt).Milliseconds()) / 1000
	case l.lastRecord > 0:
		return float64(max(0, now.UnixMilli()-int64(l.lastRecord))) / 1000
	}
	return -1
}
