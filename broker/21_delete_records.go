package broker

// DeleteRecords (key 21): advances the log start offset of partitions (KIP-107)
//
// Versions: 0-2.
//
// Behaviour:
//   - Offset -1 stands for the high watermark.
//   - The response is delayed until all replicas on live brokers have deleted the records, so that they cannot reappear
//     after a failover. Partitions that have not finished by the request's timeout get REQUEST_TIMED_OUT, but their
//     records are still deleted.
//   - With backups, a request that arrives around the time of a round first waits for it (partition/internal/cleanup/backup.go).
//   - A topic whose cleanup.policy is only compact gets POLICY_VIOLATION. Internal topics get INVALID_TOPIC_EXCEPTION.

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

func handleDeleteRecords(s *Server, r *request) {
	req := r.req.(*kmsg.DeleteRecordsRequest)
	d := &delayedDelete{s: s, r: r, resp: kmsg.NewPtrDeleteRecordsResponse(), arrived: s.env.Clock.Now()}
	d.deadline = d.arrived.Add(time.Duration(max(req.TimeoutMillis, 0)) * time.Millisecond)
	image := s.quorum.Image()
	d.resp.Topics = make([]kmsg.DeleteRecordsResponseTopic, len(req.Topics))
	for i := range req.Topics {
		from, to := &req.Topics[i], &d.resp.Topics[i]
		to.Topic = from.Topic
		to.Partitions = make([]kmsg.DeleteRecordsResponseTopicPartition, len(from.Partitions))
		for j, p := range from.Partitions {
			key := partitionKey{name: from.Topic, partition: p.Partition}
			d.delete(image, key, kafkaproto.Offset(p.Offset), &to.Partitions[j])
		}
	}
	r.releaseFrame()
	d.start()
}

// delayedDelete is a DeleteRecords request that has been applied on the leader, and waits for the followers without a
// goroutine. It is the counterpart of Kafka's DelayedDeleteRecords.
type delayedDelete struct {
	s        *Server
	r        *request
	resp     *kmsg.DeleteRecordsResponse
	arrived  time.Time
	deadline time.Time

	mu        sync.Mutex // serializes the checks, and guards the fields below
	waiting   []deletedOnLeader
	waiter    *partition.Waiter
	timer     env.Timer
	completed bool
}

// deletedOnLeader is a partition whose followers may still have records below upTo.
type deletedOnLeader struct {
	part *partition.Partition
	upTo kafkaproto.Offset
	out  *kmsg.DeleteRecordsResponseTopicPartition
}

// delete advances the leader's log start offset, and adds the partition to waiting.
func (d *delayedDelete) delete(image *controller.Image, key partitionKey, upTo kafkaproto.Offset, out *kmsg.DeleteRecordsResponseTopicPartition) {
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
		upTo, err = part.DeleteRequestedAt(upTo, d.arrived)
	}
	if err != nil {
		out.ErrorCode = kafkaproto.Code(err)
		return
	}
	d.waiting = append(d.waiting, deletedOnLeader{part, upTo, out})
}

// start responds immediately, or starts waiting for the followers.
func (d *delayedDelete) start() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.allDeleted() || !d.s.env.Clock.Now().Before(d.deadline) || !d.r.beginWait(d.forceComplete) {
		d.finish()
		return
	}
	d.waiter = partition.NewWaiter(func() { d.s.tasks.Run(d.checkAgain) })
	for _, w := range d.waiting {
		w.part.Wait(d.waiter)
	}
	d.armTimer()
	if d.allDeleted() { // a follower may have caught up between the first check and Wait
		d.finish()
	}
}

// checkInterval is the interval at which a delayedDelete polls its partitions. Polling is needed because a broker's
// death ends the wait for its replicas, but fires no waiter.
const checkInterval = 500 * time.Millisecond

func (d *delayedDelete) armTimer() {
	left := d.deadline.Sub(d.s.env.Clock.Now())
	d.timer = d.s.env.Clock.AfterFunc(min(max(left, 0), checkInterval), d.checkAgain)
}

// checkAgain runs when a partition has changed, and when the timer fires.
func (d *delayedDelete) checkAgain() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.completed {
		return
	}
	d.waiter.Arm()
	d.timer.Stop()
	if d.allDeleted() || !d.s.env.Clock.Now().Before(d.deadline) {
		d.finish()
		return
	}
	d.armTimer()
}

// forceComplete responds immediately, because the connection is ending.
func (d *delayedDelete) forceComplete() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.completed {
		d.allDeleted()
		d.finish()
	}
}

// allDeleted removes the finished partitions from waiting, and reports whether none is left.
func (d *delayedDelete) allDeleted() bool {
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

// finish sends the response. Partitions that are still waiting get REQUEST_TIMED_OUT.
func (d *delayedDelete) finish() {
	d.completed = true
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
