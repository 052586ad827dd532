package link

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/wire"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

// outgoing is the state of a partition that is copied to the former source, for one leader epoch and one copyTarget. At any time it is
// owned by one goroutine: that of the backCopier, or of a sender.
type outgoing struct {
	partition.Mirror
	topicPartition
	copyTarget
	// shared is the partition's boundary at the switch. Below it, both clusters have the same offsets.
	shared    boundary
	inherited *copyMark // the mark that release 0.8.0 has stored, or nil
	replaced  atomic.Bool

	// mu guards these. Only the owner changes those of the first group, except for mark.Map, so it reads them without the lock.
	mu       sync.Mutex
	loaded   bool
	mark     *copyMark // nil before the first record
	version  int64     // of the stored mark
	unstored bool      // the mark has changed since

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

// copyTarget is the part of the metadata on which a mark depends. It is zero until the topic is known at the source.
type copyTarget struct {
	marks    kafkaproto.TopicID // of marksTopic
	there    kafkaproto.TopicID
	producer int64
	ready    bool // see topicCopy
}

func (p *progress) targetOf(image *controller.Image, t *controller.Topic) copyTarget {
	copied, marks := p.Back.Topics[t.ID.String()], marksTopicOf(image)
	if copied == nil || marks == nil || p.Switch.Producer == nil {
		return copyTarget{}
	}
	there, err := kafkaproto.ParseTopicID(copied.ID)
	if err != nil {
		return copyTarget{}
	}
	return copyTarget{marks.ID, there, *p.Switch.Producer, copied.Ready}
}

func (p *progress) newOutgoing(t *controller.Topic, at topicPartition, led partition.Mirror, target copyTarget) *outgoing {
	out := &outgoing{Mirror: led, topicPartition: at, copyTarget: target}
	if target == (copyTarget{}) || target.there == t.ID {
		out.shared = p.Switch.sharedBoundary(t.ID, at.Partition)
	}
	if target != (copyTarget{}) {
		out.inherited = p.Back.Topics[t.ID.String()].inherited()[at.Partition]
	}
	return out
}

func (p *outgoing) key() string { return markKey(p.producer, p.there, p.Partition) }

var errFormerLeader = errors.New("a later leader has copied the partition")

// load replaces the mark by the stored one.
func (p *outgoing) load(stored storedMark) error {
	mark, err := stored.decode()
	if err != nil {
		return err
	}
	topic := p.P.ID().Topic
	switch {
	case mark != nil:
		mark = mark.forTopic(topic)
	case p.inherited != nil:
		mark = p.inherited.adopted(topic, p.Epoch)
	}
	if mark != nil && mark.Epoch > p.Epoch {
		return errFormerLeader
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mark, p.version, p.unstored = mark, stored.Version, false
	err = p.reconcile()
	p.loaded = err == nil
	return err
}

// reconcile rewinds a mark that an earlier leader has advanced, if this one lacks some of its records. The caller holds mu.
func (p *outgoing) reconcile() error {
	m := p.mark
	if m == nil || m.Epoch >= p.Epoch {
		return nil
	}
	end := int64(p.CommonEnd(replication.EpochEnd{Epoch: m.Epoch, End: kafkaproto.Offset(m.Next)}))
	_, err := p.Ends() // so the log was still this epoch's
	if err != nil {
		return err
	}
	if end < min(m.Next, p.shared.End) {
		return stoppedError{errors.New("an unclean election has removed records from before the switch: " + copyWholeTopic)}
	}
	if end < m.Next {
		m.rewind(end)
		p.unstored = true
	}
	m.Epoch = p.Epoch
	return nil
}

// change modifies the mark. readers is nil until the groups' offsets are known.
func (p *outgoing) change(readers *map[topicPartition][]int64, modify func(*copyMark)) error {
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

func (p *outgoing) encode() storedMark {
	p.mu.Lock()
	defer p.mu.Unlock()
	text, _ := json.Marshal(p.mark) // no field can fail
	return storedMark{p.key(), p.version, text}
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
	return firstUncopied(p.mark, p.shared, int64(end))
}

// firstUncopied returns the first offset of a log that may have records to copy. mark may be nil.
func firstUncopied(mark *copyMark, shared boundary, end int64) int64 {
	switch {
	case mark != nil:
		return mark.Next
	case end <= shared.End: // so no transaction has ended here
		return end
	}
	return shared.first()
}

// hasWork is as of the last observe. The caller holds mu.
func (p *outgoing) hasWork() bool { return p.unstored || p.next(p.ends.Stable) < int64(p.ends.Stable) }

func (p *outgoing) needsSender() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.loaded && p.hasWork()
}

// knowsLag is false until the mark is loaded, if the partition may have one. The caller holds mu.
func (p *outgoing) knowsLag() bool { return p.loaded || p.copyTarget == copyTarget{} }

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
	began = p.err == nil || isStopped(p.err) != isStopped(err)
	if p.err == nil {
		p.failingSince = now
	}
	p.assigned, p.err = false, err
	p.retryAt = now.Add(backoff.Delay(minBackoff, maxBackoff, p.failures))
	p.failures++
	return began
}

// stallGrace is how long a transient error lasts before its partition counts as stalled. It covers an election in either cluster, and the
// preparation of a new topic.
const stallGrace = 4 * metadataInterval

// maxTransactionWait is how long an open transaction holds back records before their partition counts as stalled. It exceeds the default
// transaction.timeout.ms.
const maxTransactionWait = 90 * time.Second

// report returns false if this node no longer leads the partition.
func (p *outgoing) report(now time.Time) (partitionReport, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.observe(now) {
		return partitionReport{}, false
	}
	out := unknownPartition(p.topicPartition, summary(lines(p.err)))
	out.End, out.Next = int64(p.ends.High), int64(p.ends.Next)
	out.SourceEnd = p.shared.End
	if p.mark != nil {
		out.SourceEnd = p.mark.At
	}
	out.RecordsBehind = max(0, out.End-max(p.next(p.ends.High), int64(p.ends.Start)))
	out.SecondsBehind = p.lag.seconds(now)
	out.Expiring = p.expiring && out.RecordsBehind > 0
	out.Copied = p.loaded && !p.unstored && p.next(p.ends.Next) >= out.Next
	out.CaughtUp = p.loaded && p.stableLag.isBelow(caughtUpLag, now)
	switch {
	case p.err == nil && out.CaughtUp && p.ends.Stable < p.ends.High && now.Sub(p.lag.goalAt) > maxTransactionWait:
		out.Error = fmt.Sprintf("the records from offset %d on wait for an open transaction", p.ends.Stable)
	case isStopped(p.err):
		out.State = wire.LinkStopped
	case p.err == nil || now.Sub(p.failingSince) < stallGrace:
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
