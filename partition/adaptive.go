package partition

// The flush policy "adaptive"
//
// partition/replication/adaptive.go has the rule and its invariants. This file decides which replicas of this node rely on their ISR. Such a
// replica defers its syncs, and lets unsynced records count: as a leader through replication.Leader.RelyOn, and as a follower by sending
// relaxed reports (follower_report.go). Every other replica of an adaptive topic is exactly one under "always", so the replicas of a
// partition need not agree.
//
// A replica relies on its ISR only while the metadata lists that ISR as the partition's protectors (controller/protectors.go). When
// the ISR or the policy changes, the leader takes these steps:
//
//  1. It stops relying, so only synced records count, and the replicas sync at once.
//  2. When the ISR has synced all committed records, it proposes the ISR as the protectors, or none.
//  3. When the metadata has that change, it may rely on them.
//
// The leader takes the first two steps when the partition becomes idle, too. A power failure then neither delays its election nor
// counts as a possible loss. Its next writes wait for their syncs, until they are frequent enough to repay two changes of the metadata.

import (
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

const (
	adaptivePolicy = "adaptive"
	// idleAfter is the time without a write that makes a partition idle. busyAfter writes, less than busyGap apart, end that.
	idleAfter = 5 * time.Second
	busyAfter = 10
	busyGap   = 2 * time.Second
	// Each transition changes the metadata. So from the third time that a partition becomes busy, it waits four times as long as before,
	// up to about 20 minutes. A pause of relapsePeriod resets that.
	relapsePeriod = time.Hour
	maxRelapses   = 6
)

// activity tells whether a partition that could have protectors is worth them.
type activity struct {
	lastWrite time.Duration // on the clock of Manager.elapsed
	writes    int           // since it became idle, up to busyAfter
	relapses  int           // how often it has become busy again
	// partition is the state in the metadata, if its ISR could be the protectors, and otherwise nil.
	partition *controller.Partition
}

func (a *activity) idle() bool { return a.writes < busyAfter }

// idleAt returns when a busy partition becomes idle without another write.
func (a *activity) idleAt() time.Duration {
	return a.lastWrite + idleAfter<<(2*max(a.relapses-2, 0))
}

// mayRely reports whether the topic's replicas may rely on their ISRs. Some topics stay under "always", because other state depends on
// their committed records: that of transactions and share groups, schema IDs, a link's switchover, and the deletion of WAL objects.
func (t *topicSettings) mayRely() bool {
	return t.adaptive && (!t.log.Internal || t.name == kafkaproto.OffsetsTopic) && !t.registryOwned && !t.mirror && !t.log.References
}

// protects reports whether the partition's ISR may protect unsynced records. Below FlushPolicyLevel, the controller may run a release
// that would elect a replica without them.
func protects(image *controller.Image, part *controller.Partition) bool {
	return part.Leader != controller.NoLeader && !part.Moving() && replication.Protects(part.ISR, image.Rack) &&
		image.Features()[controller.StreambusVersion] >= controller.FlushPolicyLevel
}

// nextProtectors returns the protectors to propose. They are the wanted ones, unless that would remove a protector from the ELR. Nothing
// is committed in that state anyway, so only those go that are no longer eligible, or that a reassignment waits to remove.
func nextProtectors(part *controller.Partition, wanted []int32) []int32 {
	if len(part.Protectors) == 0 {
		return wanted
	}
	shrinks := len(part.Removing) > len(part.Adding)
	awaited := func(r int32) bool {
		return (shrinks || slices.Contains(part.Adding, r)) && !slices.Contains(part.ISR, r)
	}
	reassigned := !slices.ContainsFunc(part.Targets(), awaited)
	kept := slices.DeleteFunc(slices.Clone(part.Protectors), func(r int32) bool {
		return !isEligible(part, r) || reassigned && slices.Contains(part.Removing, r)
	})
	if slices.ContainsFunc(kept, func(r int32) bool { return slices.Contains(part.ELR, r) }) {
		return kept
	}
	return wanted
}

// protectorChange is a change of the protectors that is due in one partition epoch. It is never given up within that epoch, because
// the controller may still receive it.
type protectorChange struct {
	partitionEpoch int32
	to             []int32
}

// updateReliance begins or ends the reliance of the replica. It must follow every change of the partition or of its topic's settings.
func (p *Partition) updateReliance(image *controller.Image, part *controller.Partition) {
	var wanted []int32
	if p.topic.Load().mayRely() && protects(image, part) {
		wanted = part.ISR
	}
	relies := slices.Equal(wanted, part.Protectors) && slices.Contains(wanted, p.manager.nodeID)
	p.log().DeferSyncs(relies)
	p.mu.Lock()
	if s := p.isrState; s != nil {
		s.watchActivity(part, wanted != nil)
		s.wantProtectors(part)
		// The response to a proposal may be ahead of the metadata.
		relies = relies && part.PartitionEpoch == s.isr.PartitionEpoch() && !s.protectorsDue()
	}
	var members []int32
	if relies {
		members = wanted
	}
	changed := p.relies() != relies
	if f := p.follower; f != nil && changed {
		f.relies.Store(relies)
		if f.fetcher != nil {
			f.fetcher.push(f) // its report changes
		}
	}
	highChanged := p.unavailable == nil && p.leader.RelyOn(members, p.manager.now())
	if p.isrState != nil {
		p.isrState.maybeProposeProtectors()
	}
	n := p.collectNotifications(highChanged, changed) // followers may have to sync
	p.mu.Unlock()
	n.notify()
}

// watchActivity begins or ends the search for idle periods. A partition starts as busy if it has just been created or has protectors, so
// that a failover changes the metadata only of those that are in use.
func (s *isrState) watchActivity(part *controller.Partition, protectable bool) {
	a := &s.activity
	if !protectable {
		a.partition = nil
		return
	}
	if a.lastWrite == 0 && (part.LeaderEpoch == 0 || len(part.Protectors) > 0) {
		a.lastWrite = s.p.manager.elapsed()
		a.writes = busyAfter
	}
	a.partition = part
	if !a.idle() {
		s.p.watchDeadline(a.idleAt())
	}
}

// wantProtectors makes a change of the protectors due if they differ from the wanted ones.
func (s *isrState) wantProtectors(part *controller.Partition) {
	var wanted []int32
	if s.activity.partition != nil && !s.activity.idle() {
		wanted = part.ISR
	}
	if next := nextProtectors(part, wanted); !slices.Equal(next, part.Protectors) {
		s.protectors = &protectorChange{part.PartitionEpoch, next}
	}
}

// noteWrite is called when a leader's log has grown.
func (s *isrState) noteWrite() {
	if !s.p.topic.Load().adaptive {
		return
	}
	a := &s.activity
	now := s.p.manager.elapsed()
	gap := now - a.lastWrite
	a.lastWrite = now
	if !a.idle() {
		return
	}
	if gap >= busyGap {
		a.writes = 0
	}
	if gap >= relapsePeriod {
		a.relapses = 0
	}
	a.writes++
	if a.idle() {
		return
	}
	a.relapses = min(a.relapses+1, maxRelapses)
	if a.partition != nil {
		s.wantProtectors(a.partition)
		s.p.watchDeadline(a.idleAt())
	}
}

// endRelianceIfIdle is called at a leader's deadlines. The log defers its syncs until the metadata has the change, which delays a
// write in between by 50 ms at most.
func (s *isrState) endRelianceIfIdle(now time.Duration) {
	p := s.p
	switch a := &s.activity; {
	case a.partition == nil || a.idle():
	case now < a.idleAt():
		p.watchDeadline(a.idleAt())
	default:
		a.writes = 0
		p.leader.RelyOn(nil, p.manager.now()) // stricter, so the high watermark stays
		s.wantProtectors(a.partition)
		s.maybeProposeProtectors()
	}
}

// relies reports whether the replica relies on its ISR. p.mu is held.
func (p *Partition) relies() bool {
	return p.unavailable == nil && p.leader.Relies() || p.follower != nil && p.follower.relies.Load()
}

func (s *isrState) protectorsDue() bool {
	return s.protectors != nil && s.protectors.partitionEpoch == s.isr.PartitionEpoch()
}

// maybeProposeProtectors must follow each report of positions.
func (s *isrState) maybeProposeProtectors() {
	if s.protectorsDue() && s.p.unavailable == nil && s.isr.Pending() == nil && s.p.leader.Settled() {
		s.isr.ProposeProtectors(s.protectors.to)
		s.enqueueProposal()
	}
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
