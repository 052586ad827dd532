package partition

// The old leader's side of a planned leader change. controller/quorum/handover.go has the procedure and its invariants.
//
// A paused partition rejects the batches of producers, but withholds the error until the pause ends. It can then name the new leader. An
// earlier error would send the producer back here, and use up its retries.
//
// Other writes continue. Coordinators and mirrors repeat theirs safely. A batch with acks=0 would be lost if it were rejected, whereas it
// probably reaches the successor if it is appended.

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/extension/handover"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/replication"
)

var errPaused error = kafkaproto.ErrNotLeaderOrFollower.With("the leadership is being handed over")

var errPauseExpired = errors.New("no new leader was announced in time, so this broker accepts writes again")

const (
	handoverPollInterval = time.Millisecond
	// slowDiskHandoverWait lets the followers of a leader with a slow disk fetch what it has written. The rest would wait for that disk's
	// syncs, and so prolong the stall that the change of leader ends.
	slowDiskHandoverWait = 200 * time.Millisecond
	// handoverTimeout limits the connection, and the times in its request.
	handoverTimeout = 30 * time.Second
)

// appendPause is the state of a paused partition. Partition.mu guards it.
type appendPause struct {
	epoch    kafkaproto.LeaderEpoch // a later epoch ends the pause
	until    time.Duration          // on the clock of Manager.elapsed
	withheld completionList
}

// ServeHandover serves extension.LeaderHandover, and closes the connection.
func (m *Manager) ServeHandover(c net.Conn) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(handoverTimeout))
	var req handover.Request
	if err := json.NewDecoder(io.LimitReader(c, handover.MaxRequestBytes)).Decode(&req); err != nil {
		return // the controller logs the missing response
	}
	_ = json.NewEncoder(c).Encode(m.handOver(req))
}

// handOver pauses the partitions, and waits for their followers.
func (m *Manager) handOver(req handover.Request) (resp handover.Response) {
	after := func(millis int64) time.Duration {
		return m.elapsed() + time.Duration(min(max(millis, 0), handoverTimeout.Milliseconds()))*time.Millisecond
	}
	deadline := after(req.WaitMillis)
	until := after(req.PauseMillis)
	var paused []*Partition
	for _, named := range req.Partitions {
		id := kafkaproto.TopicPartition{Partition: kafkaproto.PartitionID(named.Partition)}
		copy(id.Topic[:], named.Topic)
		p, err := m.Partition(id)
		if err != nil {
			continue
		}
		p.beginPause(kafkaproto.LeaderEpoch(named.LeaderEpoch), until)
		paused = append(paused, p)
	}
	deadlines := slices.Repeat([]time.Duration{deadline}, len(paused))
	slow := false
	for _, disk := range m.SlowDisks() {
		for i, p := range paused {
			if disk.Outlier && p.Dir() == disk.Dir {
				deadlines[i] = min(deadline, m.elapsed()+slowDiskHandoverWait)
				slow = true
			}
		}
	}
	// All ends are read before the first wait for followers, because acks=0 keeps moving them.
	ends := make([]kafkaproto.Offset, len(paused))
	for i, p := range paused {
		p.awaitWhilePaused(deadlines[i], func() bool { return p.appending == 0 })
		ends[i] = p.log().Ends().Next
	}
	before := unreplicatedRecords(paused, ends)
	for i, p := range paused {
		if !p.awaitWhilePaused(deadlines[i], func() bool { return p.appending == 0 && p.leader.ReplicatedEnd() >= ends[i] }) {
			resp.Lagging++
		}
	}
	resp.CatchingUp = resp.Lagging > 0 && !slow && unreplicatedRecords(paused, ends) < before
	return resp
}

// unreplicatedRecords counts the offsets below ends that a follower lacks.
func unreplicatedRecords(partitions []*Partition, ends []kafkaproto.Offset) (count int64) {
	for i, p := range partitions {
		p.mu.Lock()
		if p.unavailable == nil {
			count += int64(max(ends[i]-p.leader.ReplicatedEnd(), 0))
		}
		p.mu.Unlock()
	}
	return count
}

// beginPause starts or extends a pause, unless its epoch has ended. This node may not know yet that it leads in that epoch.
func (p *Partition) beginPause(epoch kafkaproto.LeaderEpoch, until time.Duration) {
	p.mu.Lock()
	if p.metadataLeader.epoch > epoch {
		p.mu.Unlock()
		return
	}
	if p.pause == nil {
		p.pause = &appendPause{}
	}
	p.pause.epoch = max(p.pause.epoch, epoch)
	p.pause.until = max(p.pause.until, until)
	p.watchDeadline(p.pause.until)
	n := p.collectNotifications(false, true) // throttled fetches may read now
	p.mu.Unlock()
	n.notify()
}

// awaitWhilePaused polls done, under p.mu, for as long as p is a paused leader. It returns false if the deadline comes first.
func (p *Partition) awaitWhilePaused(deadline time.Duration, done func() bool) bool {
	m := p.manager
	for {
		p.mu.Lock()
		finished := p.pause == nil || p.unavailable != nil || done()
		p.mu.Unlock()
		if finished {
			return true
		}
		if m.elapsed() >= deadline || !env.Sleep(m.ctx, m.env.Clock, handoverPollInterval) {
			return false
		}
	}
}

// takeWithheld ends the pause if it has expired or its epoch is over. It returns the rejected appends that need wait no longer. p.mu is held.
func (p *Partition) takeWithheld(expired bool) (rejected completionList) {
	s := p.pause
	if s == nil {
		return rejected
	}
	if p.metadataLeader.epoch > s.epoch || expired {
		p.pause = nil
	} else if p.unavailable == nil {
		return rejected
	}
	rejected = s.withheld
	s.withheld = completionList{}
	for pd := rejected.first; pd != nil; pd = pd.succ {
		pd.result.LeaderID = p.metadataLeader.id
		pd.result.LeaderEpoch = p.metadataLeader.epoch
	}
	return rejected
}

// beginAppend returns errPaused, or else counts a producer's append until endAppend. Between the two, the append may be in the log but not
// yet in an ackQueue, so that a change of leader would fail it however far it was replicated. p.mu is held.
func (p *Partition) beginAppend(pd *pendingAppend) error {
	if !pd.client || pd.acks == replication.AcksNone {
		return nil
	}
	if p.pause != nil {
		return errPaused
	}
	pd.counted = true
	p.appending++
	return nil
}

// endAppend is called once for every append. p.mu is held.
func (p *Partition) endAppend(pd *pendingAppend) {
	if pd.counted {
		p.appending--
	}
}
