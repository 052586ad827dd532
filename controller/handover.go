package controller

// Leader handover
//
// A leader that is replaced while it appends has records that its successor lacks. Those with acks=1 are lost. Those with acks=all fail
// although some survive, and a producer without idempotence writes them again. So a planned change (planned_changes.go) takes these steps,
// for each partition by itself:
//
//  1. The machine sends the leader the possible successors (handover.Request, in Result.Sends).
//  2. The leader holds new writes, waits for its followers, and chooses (partition/handover.go). If the change is optional and no
//     successor has all records, it chooses none and accepts writes again.
//  3. The driver passes the choice to the machine (HandoverResult), which elects that replica. If the choice has become invalid or too old
//     to be committed while the leader holds its writes, the machine asks again, with more time.
//  4. The old leader applies the change, and redirects the producers that have been waiting.
//
// Nothing else waits for a handover, except the reply to the command that has caused it. Nothing is stored either: a new controller
// begins the changes again that the metadata shows to be owed, and the callers of other commands get an error.

import (
	"slices"
	"time"

	"github.com/streambus/streambus/internal/extension/handover"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// postponement is the time after which a refused change is tried again. Each attempt may hold the partition's writes.
const postponement = 5 * time.Second

// maxRepetitions limits how often a handover is repeated at once. An optional change is then postponed, and any other happens regardless.
const maxRepetitions = 2

// HandoverResult is the driver's input with results of a handover.Request. It must deliver one result for each partition, and only to
// the machine that has sent the request. The result is nil.
type HandoverResult struct{ Result handover.Result }

func (HandoverResult) command() {}

// pendingHandover is a handover that is under way, or has been refused and is postponed.
type pendingHandover struct {
	cause       changeCause
	leader      int32
	leaderEpoch kafkaproto.LeaderEpoch
	successors  []int32
	brokerEpoch int64  // the latest at the time of the request; a successor with a later one has restarted
	request     uint64 // 0 while it is postponed
	repetitions int
	retryAt     time.Time
	waiters     []handoverWaiter
}

// handoverWaiter is a reply that waits for a handover. result may be nil.
type handoverWaiter struct {
	reply  *heldReply
	result *awaitedResult
}

type heldReply struct {
	machine.Reply
	handovers int
}

// awaitedResult stands in a reply for the error of one partition, until its handover ends. judge derives that from the partition.
type awaitedResult struct {
	judge func(*Partition) error
	err   error
}

func (*awaitedResult) Error() string { return "the change awaits a handover" }

// handoverSteps are the handovers that one decision begins or awaits, and the replies that it releases. They take effect only if the decision
// succeeds. A decision that ends or postpones a handover changes the table of handovers at once.
type handoverSteps struct {
	begun    map[kafkaproto.TopicPartition]*pendingHandover
	order    []kafkaproto.TopicPartition // of begun
	awaited  []kafkaproto.TopicPartition
	results  map[kafkaproto.TopicPartition]*awaitedResult
	released []machine.Reply
}

// needsHandover exempts the internal topics, because the clients of coordinators use acks=all and can safely retry.
func (d *decision) needsHandover(t *Topic, p *Partition) bool {
	return d.defaults.Handovers && !t.Internal && d.img.brokerServes(p.Leader) && !planted.Is(planted.HandoverSkipped)
}

func (d *decision) handingOver(id kafkaproto.TopicPartition) bool {
	return d.handovers[id] != nil || d.steps.begun[id] != nil
}

// beginHandover makes the decision's reply wait for a handover of the partition. It begins one, unless a cause that is at least as urgent
// already has, or has been postponed.
func (d *decision) beginHandover(topic kafkaproto.TopicID, p *Partition, cause changeCause, successors []int32) {
	id := kafkaproto.TopicPartition{Topic: topic, Partition: p.ID}
	d.steps.awaited = append(d.steps.awaited, id)
	if h := d.handovers[id]; h != nil && h.leader == p.Leader && h.cause >= cause {
		return
	}
	if d.steps.begun == nil {
		d.steps.begun = map[kafkaproto.TopicPartition]*pendingHandover{}
	}
	if d.steps.begun[id] == nil {
		d.steps.order = append(d.steps.order, id)
	}
	d.steps.begun[id] = &pendingHandover{
		cause: cause, leader: p.Leader, leaderEpoch: p.LeaderEpoch, successors: successors, brokerEpoch: d.img.lastBrokerEpoch,
	}
}

// requestChange is changeLeader for an operator, who needs a result and does not wait for a postponement. judge returns the result for
// a partition's state after the change. If that awaits a handover, the error is replaced before the reply is released.
func (d *decision) requestChange(e election, t *Topic, p *Partition, cause changeCause, judge func(*Partition) error) error {
	id := kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}
	if h := d.handovers[id]; h != nil && h.request == 0 {
		delete(d.handovers, id)
	}
	next, ok := d.replaceLeader(e, t, p, cause)
	if !ok {
		return judge(p)
	}
	if next != nil {
		d.emit(&PartitionChanged{Topic: t.ID, Partition: *next})
		return nil
	}
	if d.steps.results == nil {
		d.steps.results = map[kafkaproto.TopicPartition]*awaitedResult{}
	}
	d.steps.results[id] = &awaitedResult{judge: judge}
	return d.steps.results[id]
}

// sendHandovers registers the handovers that the decision has begun, and returns one request for each leader.
func (d *decision) sendHandovers() (sends []machine.Send) {
	requests := map[int32]*handover.Request{}
	for _, id := range d.steps.order {
		h := d.steps.begun[id]
		req := requests[h.leader]
		if req == nil {
			d.lastRequest++
			req = &handover.Request{ID: d.lastRequest, Leader: h.leader}
			requests[h.leader] = req
			sends = append(sends, machine.Send{Message: req})
		}
		req.Partitions = append(req.Partitions, handover.Partition{
			Topic: id.Topic[:], Partition: int32(id.Partition), LeaderEpoch: int32(h.leaderEpoch), Successors: h.successors, Optional: h.cause.optional(),
		})
		req.Repetitions = max(req.Repetitions, h.repetitions)
		h.request = req.ID
		if earlier := d.handovers[id]; earlier != nil {
			h.waiters = earlier.waiters
		}
		d.handovers[id] = h
	}
	return sends
}

// holdReply reports whether the reply waits for handovers.
func (d *decision) holdReply(reply machine.Reply) bool {
	held := &heldReply{Reply: reply}
	for _, id := range d.steps.awaited {
		if h := d.handovers[id]; h.request != 0 {
			h.waiters = append(h.waiters, handoverWaiter{held, d.steps.results[id]})
			held.handovers++
		}
	}
	return held.handovers > 0
}

func (c HandoverResult) decide(d *decision) {
	e := d.election()
	for _, choice := range c.Result.Choices {
		id := kafkaproto.TopicPartition{Topic: choice.Topic, Partition: kafkaproto.PartitionID(choice.Partition)}
		h := d.handovers[id]
		if h == nil || h.request != c.Result.Request {
			continue
		}
		delete(d.handovers, id)
		t, exists := d.img.TopicByID(id.Topic)
		if !exists {
			d.releaseWaiters(h, nil)
			continue
		}
		p := d.concludeHandover(e, t, t.Partitions[id.Partition], h, choice, d.now.Before(c.Result.Expires))
		if d.steps.begun[id] == nil {
			d.releaseWaiters(h, p)
		} else {
			d.handovers[id] = h // sendHandovers passes its waiters on
		}
	}
}

// concludeHandover elects the chosen successor, begins the handover again, or postpones the change. It returns the partition.
func (d *decision) concludeHandover(e election, t *Topic, p *Partition, h *pendingHandover, choice handover.Choice, inTime bool) *Partition {
	rules := rulesOf(d.img, d.defaults, t)
	successors := e.successors(p, rules, h.cause)
	if p.Leader != h.leader || len(successors) == 0 {
		d.scheduleOwedChanges(owedChangesDelay) // a less urgent cause may have been waiting
		return p
	}
	successor := choice.Successor
	if choice.Unknown && !h.cause.optional() {
		successor = successors[0] // the leader has failed, so this is a failover
	}
	b, registered := d.img.Broker(successor)
	current := inTime && p.LeaderEpoch == h.leaderEpoch
	possible := registered && b.Epoch <= h.brokerEpoch && slices.Contains(successors, successor)
	stays := current && successor == NoLeader && slices.Equal(successors, h.successors)
	id := kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}
	switch {
	case current && possible:
	case h.cause.optional() && (stays || h.repetitions == maxRepetitions):
		d.handovers[id] = &pendingHandover{cause: h.cause, leader: h.leader, retryAt: d.now.Add(postponement)}
		d.scheduleOwedChanges(postponement)
		return p
	case h.repetitions < maxRepetitions:
		d.beginHandover(t.ID, p, h.cause, successors)
		d.steps.begun[id].repetitions = h.repetitions + 1
		return p
	default:
		choice.LosesRecords = true
		if !possible {
			successor = successors[0]
			choice.End = int64(kafkaproto.NoOffset)
		}
	}
	next := e.withSuccessor(p, rules, h.cause, successor)
	d.emit(&PartitionChanged{Topic: t.ID, Partition: *next})
	d.handedOver[id] = !choice.LosesRecords && !choice.Unknown && choice.End >= 0
	if choice.LosesRecords {
		d.recordLossUnlessKept(t.ID, p, LossHandover, kafkaproto.Offset(choice.End), []int32{p.Leader})
	}
	return next
}

// endPostponements forgets the refusals whose time is over.
func (d *decision) endPostponements() {
	remaining := false
	for id, h := range d.handovers {
		switch {
		case h.request != 0:
		case h.retryAt.After(d.now):
			remaining = true
		default:
			delete(d.handovers, id)
		}
	}
	if remaining {
		d.scheduleOwedChanges(postponement / 5)
	}
}

// releaseWaiters ends the wait for one handover. p is nil if the topic has been deleted.
func (d *decision) releaseWaiters(h *pendingHandover, p *Partition) {
	for _, w := range h.waiters {
		switch {
		case w.result == nil:
		case p == nil:
			w.result.err = kafkaproto.ErrUnknownTopicOrPartition
		default:
			w.result.err = w.result.judge(p)
		}
		w.reply.handovers--
		if w.reply.handovers == 0 {
			replaceAwaitedResults(w.reply.Value)
			d.steps.released = append(d.steps.released, w.reply.Reply)
		}
	}
}

func replaceAwaitedResults(value any) {
	replace := func(err *error) {
		if awaited, ok := (*err).(*awaitedResult); ok {
			*err = awaited.err
		}
	}
	switch results := value.(type) {
	case []ElectLeadersResult:
		for _, topic := range results {
			for i := range topic.Partitions {
				replace(&topic.Partitions[i].Err)
			}
		}
	case []ReassignmentResult:
		for i := range results {
			replace(&results[i].Err)
		}
	}
}
