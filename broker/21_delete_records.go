package broker

// DeleteRecords (key 21, versions 0-2): moves log start offsets up (KIP-107).
//
// Behaviour:
//   - Offset -1 stands for the high watermark.
//   - The response is sent when all replicas on live brokers have deleted the records, so that they do not reappear after a failover. Until
//     then the request waits without a goroutine. After its timeout the partitions that are not done are REQUEST_TIMED_OUT; their records
//     are deleted anyway.
//   - A topic that is only compacted is POLICY_VIOLATION, internal topics are INVALID_TOPIC_EXCEPTION.

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

func handleDeleteRecords(s *Server, r *request) {
	req := r.req.(*kmsg.DeleteRecordsRequest)
	d := &deletion{s: s, r: r, resp: kmsg.NewPtrDeleteRecordsResponse()}
	d.deadline = s.env.Clock.Now().Add(time.Duration(max(req.TimeoutMillis, 0)) * time.Millisecond)
	image := s.quorum.Image()
	d.resp.Topics = make([]kmsg.DeleteRecordsResponseTopic, len(req.Topics))
	for i := range req.Topics {
		from, to := &req.Topics[i], &d.resp.Topics[i]
		to.Topic = from.Topic
		to.Partitions = make([]kmsg.DeleteRecordsResponseTopicPartition, len(from.Partitions))
		for j, p := range from.Partitions {
			key := sessionKey{name: from.Topic, partition: p.Partition}
			d.delete(image, key, kafkaproto.Offset(p.Offset), &to.Partitions[j])
		}
	}
	r.releaseFrame()
	d.start()
}

// deletion is one DeleteRecords request whose records are deleted on the leader. It waits for the followers.
type deletion struct {
	s        *Server
	r        *request
	resp     *kmsg.DeleteRecordsResponse
	deadline time.Time

	mu       sync.Mutex // one look at a time; guards the rest
	waiting  []deletedOnLeader
	waiter   *partition.Waiter
	timer    env.Timer
	answered bool
}

// deletedOnLeader is a partition of which some replica may still have the records below upTo.
type deletedOnLeader struct {
	part *partition.Partition
	upTo kafkaproto.Offset
	out  *kmsg.DeleteRecordsResponseTopicPartition
}

// delete deletes on the leader.
func (d *deletion) delete(image *controller.Image, key sessionKey, upTo kafkaproto.Offset, out *kmsg.DeleteRecordsResponseTopicPartition) {
	out.Partition, out.LowWatermark = key.partition, int64(kafkaproto.NoOffset)
	err := d.r.authorize(deleteTopic, key.name)
	var part *partition.Partition
	if err == nil {
		part, err = d.s.findPartition(image, key)
	}
	if err == nil && kafkaproto.InternalTopic(key.name) {
		err = kafkaproto.ErrInvalidTopicException
	}
	if err == nil {
		upTo, err = part.DeleteRecords(upTo)
	}
	if err != nil {
		out.ErrorCode = kafkaproto.Code(err)
		return
	}
	d.waiting = append(d.waiting, deletedOnLeader{part, upTo, out})
}

// start answers at once, or waits for followers.
func (d *deletion) start() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.allDeleted() || !d.s.env.Clock.Now().Before(d.deadline) || !d.r.wait(d.answerNow) {
		d.finish()
		return
	}
	d.waiter = partition.NewWaiter(func() { d.s.tasks.Run(d.checkAgain) })
	for _, w := range d.waiting {
		w.part.Wait(d.waiter)
	}
	d.watch()
	if d.allDeleted() { // a follower may have deleted between the first look and Wait
		d.finish()
	}
}

// checkInterval is how often a waiting deletion checks its partitions although no waiter was called. Waiters are not called when a broker
// dies, and the deletion then stops waiting for its replicas.
const checkInterval = 500 * time.Millisecond

func (d *deletion) watch() {
	left := d.deadline.Sub(d.s.env.Clock.Now())
	d.timer = d.s.env.Clock.AfterFunc(min(max(left, 0), checkInterval), d.checkAgain)
}

// checkAgain runs when a partition has moved, and when the timer fires.
func (d *deletion) checkAgain() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.answered {
		return
	}
	d.waiter.Arm()
	d.timer.Stop()
	if d.allDeleted() || !d.s.env.Clock.Now().Before(d.deadline) {
		d.finish()
		return
	}
	d.watch()
}

// answerNow answers because the connection ends.
func (d *deletion) answerNow() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.answered {
		d.allDeleted()
		d.finish()
	}
}

// allDeleted removes the partitions that are done from waiting, and says whether none is left.
func (d *deletion) allDeleted() bool {
	left := d.waiting[:0]
	for _, w := range d.waiting {
		low, err := w.part.LowWatermark()
		w.out.LowWatermark, w.out.ErrorCode = int64(low), kafkaproto.Code(err)
		if err == nil && low < w.upTo {
			left = append(left, w)
		} else if d.waiter != nil {
			w.part.Unwait(d.waiter)
		}
	}
	d.waiting = left
	return len(left) == 0
}

// finish answers. The partitions that are still in waiting have timed out.
func (d *deletion) finish() {
	d.answered = true
	if d.timer != nil {
		d.timer.Stop()
	}
	for _, w := range d.waiting {
		w.out.ErrorCode = kafkaproto.ErrRequestTimedOut.Num
		if d.waiter != nil {
			w.part.Unwait(d.waiter)
		}
	}
	d.r.reply(d.resp)
}
