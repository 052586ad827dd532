package partition

// The old leader's side of a planned leader change. controller/handover.go has the procedure.
//
// The leader holds its producers' writes (admission.go), and waits until a successor has its whole log and no append waits for its acks.
// Every batch was then either acknowledged and is on the successor, or was not appended. If the followers make no progress, or the time
// runs out, handoverProgress.choose settles for less.
//
// The writes stay held until the metadata names another leader. If that takes too long, the controller has failed, and the leader
// accepts writes again.

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/extension/handover"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

var errHandoverExpired = errors.New("no new leader was announced in time, so this broker accepts writes again")

const (
	// preferenceWait is how long the best successor gets before another one that has all records is chosen.
	preferenceWait = 250 * time.Millisecond
	// stalledShare is the part of the time limit after which followers that make no progress count as stalled.
	stalledShare = 4
	// slowDiskHandoverWait replaces that time for a leader with a slow disk. Its followers can fetch what it has written at once. The rest
	// would wait for that disk's syncs, and so prolong the stall that the change of leader ends.
	slowDiskHandoverWait = 200 * time.Millisecond
	// maxSuccessorLag is the time after which a follower that has not caught up is unlikely to do so in a handover.
	maxSuccessorLag = 4 * time.Second
	// finalWait is the time limit of FinishAppends.
	finalWait = 2 * time.Second
	// handoverTimeout limits the connection, and the times in its request.
	handoverTimeout = 30 * time.Second
)

// handoverState exists while a partition is in the state handingOver. Partition.mu guards it.
type handoverState struct {
	epoch    kafkaproto.LeaderEpoch // a later epoch ends the state
	choosing int                    // the requests that have not chosen yet
	until    time.Duration          // the latest time that a choice has promised, on the clock of Manager.elapsed
	// successorEnd is the lowest end of a chosen successor. No append beyond it is acknowledged on the leader's word alone.
	successorEnd kafkaproto.Offset
}

// handoverProgress is what a leader knows about one partition's handover at one moment.
type handoverProgress struct {
	optional     bool
	end          kafkaproto.Offset // of the leader's log
	acknowledged kafkaproto.Offset // the end of the records that it has acknowledged with acks=1
	awaitingAcks bool              // some appends do
	successors   []successorEnd    // those on active brokers, the best first

	waited           time.Duration
	stalled, overdue bool
}

type successorEnd struct {
	broker int32
	end    kafkaproto.Offset
}

// choose returns the successor, or false if the leader should keep waiting. The most complete one wins, and among those with all records
// the best one. If the followers stall, it gives up waiting for requests that are not acknowledged yet. Acknowledged records get all the time.
func (h handoverProgress) choose() (_ handover.Choice, decided bool) {
	stays := handover.Choice{Successor: handover.NoSuccessor}
	if len(h.successors) == 0 {
		return stays, h.optional || h.overdue || h.waited >= preferenceWait // this node's metadata may lag
	}
	best := h.successors[0]
	for _, s := range h.successors[1:] {
		if best.end < h.end && s.end > best.end {
			best = s
		}
	}
	choice := handover.Choice{Successor: best.broker, End: int64(best.end), LosesRecords: best.end < h.acknowledged}
	switch {
	case best.end >= h.end:
		return choice, h.stalled || h.overdue || !h.awaitingAcks && (best == h.successors[0] || h.waited >= preferenceWait)
	case h.optional:
		return stays, h.stalled || h.overdue
	}
	return choice, h.overdue || h.stalled && !choice.LosesRecords
}

// ServeHandover serves extension.LeaderHandover, and closes the connection.
func (m *Manager) ServeHandover(c net.Conn) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(handoverTimeout))
	var req handover.Request
	if err := json.NewDecoder(io.LimitReader(c, handover.MaxRequestBytes)).Decode(&req); err != nil {
		return // the controller logs the missing response
	}
	responses := json.NewEncoder(c)
	m.handOver(m.ctx, req, func(resp handover.Response) { _ = responses.Encode(resp) })
}

// FinishAppends precedes the fencing of a broker that shuts down. In the partitions that it still leads, it holds new writes for a few
// seconds, and waits until the accepted ones are acknowledged.
func (m *Manager) FinishAppends(ctx context.Context) {
	req := handover.Request{WaitMillis: finalWait.Milliseconds(), PauseMillis: 3 * finalWait.Milliseconds()}
	for _, p := range m.Partitions() {
		if epoch, err := p.Epoch(); err == nil && !p.topic.Load().log.Internal {
			req.Partitions = append(req.Partitions, handover.Partition{Topic: p.id.Topic[:], Partition: int32(p.id.Partition), LeaderEpoch: int32(epoch)})
		}
	}
	m.handOver(ctx, req, func(handover.Response) {})
}

// handoverRun is one request.
type handoverRun struct {
	m            *Manager
	limit, grace time.Duration
	// These are on the clock of Manager.elapsed, so that a pause of the whole cluster does not end the wait.
	began, lastProgress time.Duration
}

// partitionHandover is one partition of a request.
type partitionHandover struct {
	handover.Partition
	index    int
	p        *Partition        // nil until this node has the replica
	state    *handoverState    // nil unless this request holds the writes
	end      kafkaproto.Offset // -1 until all accepted appends are in the log; acks=0 keeps moving the log's end
	progress kafkaproto.Offset
	slowDisk bool
	workWait time.Duration // how long it has waited for the WorkGate
}

// handOver responds with the choices as they are made. It makes none for FinishAppends, which names no successors.
func (m *Manager) handOver(ctx context.Context, req handover.Request, respond func(handover.Response)) {
	millis := func(n int64) time.Duration {
		return time.Duration(min(max(n, 0), handoverTimeout.Milliseconds())) * time.Millisecond
	}
	r := handoverRun{m: m, limit: millis(req.WaitMillis), grace: millis(req.PauseMillis - req.WaitMillis), began: m.elapsed()}
	r.lastProgress = r.began
	pending := make([]*partitionHandover, len(req.Partitions))
	for i, named := range req.Partitions {
		pending[i] = &partitionHandover{Partition: named, index: i, end: kafkaproto.NoOffset}
	}
	for delay := time.Millisecond; len(pending) > 0; delay = min(delay+time.Millisecond/4, 10*time.Millisecond) {
		resp := handover.Response{WaitedMillis: (m.elapsed() - r.began).Milliseconds()}
		pending = slices.DeleteFunc(pending, func(h *partitionHandover) bool {
			choice, decided := r.poll(h, ctx.Err() != nil)
			if decided && len(h.Successors) > 0 {
				choice.Index = h.index
				resp.Choices = append(resp.Choices, choice)
			}
			return decided
		})
		if len(resp.Choices) > 0 {
			respond(resp)
		}
		if len(pending) > 0 {
			env.Sleep(ctx, m.env.Clock, delay)
		}
	}
}

// poll holds the partition's writes if it has not done so yet, and makes the choice if it is time.
func (r *handoverRun) poll(h *partitionHandover, canceled bool) (_ handover.Choice, decided bool) {
	now := r.m.elapsed()
	waited := now - r.began
	progress := handoverProgress{optional: h.Optional, waited: waited - h.workWait, overdue: waited >= r.limit || canceled}
	progress.stalled = now-max(r.lastProgress, r.began+h.workWait) >= r.limit/stalledShare && len(h.Successors) > 0 || h.slowDisk && waited >= slowDiskHandoverWait
	if h.p == nil {
		p, err := r.m.Partition(kafkaproto.TopicPartition{Topic: h.TopicID(), Partition: kafkaproto.PartitionID(h.Partition.Partition)})
		if err != nil {
			return h.failover(), progress.stalled || progress.overdue || len(h.Successors) == 0
		}
		h.p = p
		h.slowDisk = slices.ContainsFunc(r.m.SlowDisks(), func(d SlowDisk) bool { return d.Outlier && d.Dir == p.Dir() })
		p.Work.addClosers(1)
	}
	if h.state == nil {
		if !canceled && h.awaitsWork(waited, r.limit) {
			h.workWait = waited
			return handover.Choice{}, false
		}
		began := h.begin()
		h.p.Work.addClosers(-1)
		if !began {
			return handover.Choice{Successor: handover.NoSuccessor}, true
		}
	}
	p := h.p
	if h.end == kafkaproto.NoOffset && p.appendsSettled(h.state.epoch) {
		h.end = p.log().Ends().Next
	}
	p.mu.Lock()
	choice, decided := r.choose(h, progress, now)
	if !decided {
		p.mu.Unlock()
		return choice, false
	}
	h.state.choosing--
	switch {
	case len(h.Successors) == 0: // FinishAppends waits for all partitions
		h.state.until = max(h.state.until, r.began+r.limit+r.grace)
	case choice.Successor != handover.NoSuccessor:
		h.state.until = max(h.state.until, now+r.grace)
		h.state.successorEnd = min(h.state.successorEnd, kafkaproto.Offset(choice.End))
	}
	next := p.endHandover(now)
	if next != 0 {
		p.watchDeadline(next)
	}
	p.unlockAndNotify(false)
	return choice, true
}

// begin holds the writes. It returns false if the epoch has ended, or if an optional change would hold them in vain. This node may not
// know yet that it leads in that epoch.
func (h *partitionHandover) begin() bool {
	p, epoch := h.p, kafkaproto.LeaderEpoch(h.LeaderEpoch)
	p.mu.Lock()
	if p.metadataLeader.epoch > epoch || h.Optional && p.allFarBehind(h.Successors) {
		p.mu.Unlock()
		return false
	}
	if p.handover == nil || p.handover.epoch < epoch {
		p.handover = &handoverState{epoch: epoch, successorEnd: math.MaxInt64}
	}
	h.state = p.handover
	h.state.choosing++
	n := p.collectNotifications(false, true) // throttled fetches may read now
	p.mu.Unlock()
	n.notify()
	return true
}

// appendsSettled reports whether this node leads in an epoch, and all producers' appends that it has accepted are in the log.
func (p *Partition) appendsSettled(epoch kafkaproto.LeaderEpoch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unavailable == nil && p.metadataLeader.epoch == epoch && p.appending == 0
}

// failover is the choice of a replica that does not lead, and so knows nothing about the followers.
func (h *partitionHandover) failover() handover.Choice {
	if h.Optional || len(h.Successors) == 0 {
		return handover.Choice{Successor: handover.NoSuccessor}
	}
	return handover.Choice{Successor: h.Successors[0], End: int64(kafkaproto.NoOffset)}
}

// choose completes the input of handoverProgress.choose. p.mu is held.
func (r *handoverRun) choose(h *partitionHandover, progress handoverProgress, now time.Duration) (_ handover.Choice, decided bool) {
	p, epoch := h.p, kafkaproto.LeaderEpoch(h.LeaderEpoch)
	switch {
	case p.metadataLeader.epoch > epoch:
		return handover.Choice{Successor: handover.NoSuccessor}, true
	case p.metadataLeader.epoch < epoch:
		return h.failover(), progress.stalled || progress.overdue
	case p.unavailable != nil:
		return h.failover(), true
	}
	progress.end = h.end
	if h.end == kafkaproto.NoOffset {
		progress.end = math.MaxInt64
	}
	progress.acknowledged = min(p.acknowledged, p.writtenEnd)
	if planted.Is(planted.SuccessorBehind) {
		progress.end = p.leader.HighWatermark()
		progress.acknowledged = 0
	}
	replicated := min(p.leader.ReplicatedEnd(), progress.end)
	reached := replicated
	for _, id := range h.Successors {
		if end := p.leader.EndOf(id); r.m.active(id) {
			progress.successors = append(progress.successors, successorEnd{id, end})
			reached += min(end, progress.end)
		}
	}
	if reached > h.progress {
		h.progress = reached
		r.lastProgress = now
	}
	progress.awaitingAcks = slices.ContainsFunc(p.acks[:], func(q ackQueue) bool { return q.first != nil && q.first.nextOffset <= progress.end })
	if len(h.Successors) > 0 {
		return progress.choose()
	}
	return handover.Choice{Successor: handover.NoSuccessor}, replicated >= progress.end || progress.stalled || progress.overdue
}

// endHandover ends the state handingOver if nothing keeps it any longer. It returns the time at which to check again, or 0. p.mu is held.
func (p *Partition) endHandover(now time.Duration) (next time.Duration) {
	switch s := p.handover; {
	case s == nil, s.choosing > 0:
	case s.until > now:
		return s.until
	default:
		p.handover = nil
	}
	return 0
}

// allFarBehind reports whether each of the followers lacks acknowledged records, and has for some time. p.mu is held.
func (p *Partition) allFarBehind(followers []int32) bool {
	if p.unavailable != nil || p.isrState == nil || len(followers) == 0 || p.manager.elapsed()-p.replicatedAt < maxSuccessorLag {
		return false
	}
	now := p.manager.runningTime()
	return !slices.ContainsFunc(followers, func(id int32) bool {
		return p.leader.EndOf(id) >= min(p.acknowledged, p.writtenEnd) || now.Sub(p.isrState.isr.LastCaughtUp(id)) < maxSuccessorLag
	})
}
