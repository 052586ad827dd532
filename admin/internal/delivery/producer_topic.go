package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// topicWriter routes and sends the records of a topic. It has a goroutine until the topic has been idle. Producer.mu guards it.
type topicWriter struct {
	producer    *Producer
	name        string
	wake        trigger
	partitioner kgo.TopicPartitioner
	backlog     backlog // the partitioner's argument, kept here to save an allocation per record
	batchBytes  int     // lowered when the broker rejects a batch as too large
	loweredAt   time.Time
	noticed     []*kerr.Error // the codes for which Retrying was called

	id         topicID
	partitions []*partitionQueue
	available  []*partitionQueue // those with a leader
	active     []*partitionQueue // those with records
	unrouted   []*entry

	stale        bool
	loading      bool
	loadedAt     time.Time     // when the last completed lookup began
	loadErr      *ProduceError // of that lookup
	missingSince time.Time
	replacement  *topicMetadata // of the recreated topic, until the requests to the former one have returned

	sender sender
}

const (
	// creationGrace is how long a topic must be missing before its records fail. A broker reports it missing while it creates it.
	creationGrace = time.Second
	// existingGrace replaces it under NoGaps, where the topic is known to exist and a broker may lag.
	existingGrace = 15 * time.Second
	writerIdle    = time.Minute
	// retryNotice is longer than an ordinary change of leader takes.
	retryNotice = 3 * time.Second
)

func (p *Producer) writer(topic string) *topicWriter {
	t := p.topics[topic]
	if t == nil {
		t = &topicWriter{producer: p, name: topic, wake: newTrigger(), partitioner: p.settings.partitioner.ForTopic(topic), batchBytes: p.settings.batchBytes}
		p.topics[topic] = t
		p.background.Go(t.run)
	}
	return t
}

func (t *topicWriter) add(e *entry) {
	settings := &t.producer.settings
	t.stale = t.stale || e.added.Sub(t.loadedAt) > settings.metadataMaxAge
	if t.batchBytes < settings.batchBytes && e.added.Sub(t.loweredAt) > settings.metadataMaxAge { // the topic's limit may have been raised
		t.batchBytes = settings.batchBytes
	}
	if len(t.partitions) == 0 || t.replacement != nil || !t.route(e) {
		t.unrouted = append(t.unrouted, e)
		t.wake.fire()
	}
}

// route queues a record for its partition. It returns false if that does not exist.
func (t *topicWriter) route(e *entry) bool {
	choices, index := t.partitions, int(e.requested)
	if index < 0 {
		e.record.Partition = -1
		if len(t.available) > 0 && !t.partitioner.RequiresConsistency(e.record) {
			choices = t.available
		}
		if adaptive, ok := t.partitioner.(kgo.TopicBackupPartitioner); ok {
			t.backlog = backlog{queues: choices}
			index = adaptive.PartitionByBackup(e.record, len(choices), &t.backlog)
		} else {
			index = t.partitioner.Partition(e.record, len(choices))
		}
	}
	if index < 0 || index >= len(choices) {
		return false
	}
	q := choices[index]
	wasFull := q.waitingBytes >= t.batchBytes
	q.add(e)
	if !q.active {
		q.active = true
		t.active = append(t.active, q)
	}
	if len(q.waiting) == 1 || !wasFull && q.waitingBytes >= t.batchBytes {
		t.wake.fire()
	}
	return true
}

// backlog implements kgo.TopicBackupIter.
type backlog struct {
	queues []*partitionQueue
	next   int
}

func (b *backlog) Rem() int { return len(b.queues) - b.next }

func (b *backlog) Next() (index int, records int64) {
	b.next++
	return b.next - 1, int64(len(b.queues[b.next-1].waiting))
}

func (t *topicWriter) run() {
	p := t.producer
	timer := time.NewTimer(writerIdle)
	defer timer.Stop()
	for expired := false; ; {
		p.mu.Lock()
		wasIdle := t.isIdle()
		wait := t.step(time.Now())
		if p.closed != nil || expired && wasIdle {
			p.retire(p.id)
			delete(p.topics, t.name)
			p.mu.Unlock()
			return
		}
		p.mu.Unlock()
		timer.Reset(wait)
		select {
		case <-t.wake:
			expired = false
		case <-timer.C:
			expired = true
		case <-p.ctx.Done():
		}
	}
}

func (t *topicWriter) isIdle() bool { return len(t.unrouted)+len(t.active) == 0 && !t.loading }

// step does what is due, and returns the time until more is.
func (t *topicWriter) step(now time.Time) time.Duration {
	if t.producer.closed != nil {
		return 0
	}
	if t.replacement != nil && t.sender.requests == 0 {
		t.replace()
	}
	t.noticeRetries(now)
	due := t.expire(now)
	if p := t.producer; p.o.NoGaps && p.firstFailure != nil {
		t.failUntil(now, p.firstFailure)
	}
	t.active = slices.DeleteFunc(t.active, func(q *partitionQueue) bool {
		q.dropAbandoned()
		if q.active = !q.empty(); !q.active { // the next record does not inherit the backoff of failed ones
			q.failures = 0
			q.retryAt = time.Time{}
		}
		t.stale = t.stale || q.active && q.leader < 0
		return !q.active
	})
	if t.isIdle() {
		if len(t.partitions) == 0 { // callers choose these names freely
			return retryBackoff
		}
		return writerIdle
	}
	if t.replacement == nil {
		due = earlier(due, t.send(now))
	}
	if (t.stale || len(t.unrouted) > 0) && !t.loading {
		if next := t.loadedAt.Add(retryBackoff); now.Before(next) {
			due = earlier(due, next)
		} else {
			t.stale = false
			t.loading = true
			t.producer.background.Go(t.load)
		}
	}
	if due.IsZero() {
		return writerIdle
	}
	return due.Sub(now)
}

// noticeRetries calls ProducerOptions.Retrying. It needs no timer, because each failed attempt causes a step.
func (t *topicWriter) noticeRetries(now time.Time) {
	p := t.producer
	if p.o.Retrying == nil {
		return
	}
	notice := func(cause *ProduceError, since time.Time) {
		if !since.IsZero() && now.Sub(since) >= retryNotice && !slices.Contains(t.noticed, cause.Code) {
			t.noticed = append(t.noticed, cause.Code)
			p.background.Go(func() { p.o.Retrying(t.name, cause) })
		}
	}
	if t.loadErr != nil && len(t.unrouted) > 0 {
		notice(t.loadErr, t.unrouted[0].added)
	}
	for _, q := range t.active {
		if q.lastErr != nil {
			notice(q.lastErr, q.timeoutStart())
		}
	}
}

// earlier ignores a zero time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// expire fails the records that have timed out, and returns when the next one will.
func (t *topicWriter) expire(now time.Time) (due time.Time) {
	timeout := t.producer.o.Timeout
	if timeout <= 0 {
		return due
	}
	cutoff := now.Add(-timeout)
	if len(t.unrouted) > 0 && !t.unrouted[0].added.After(cutoff) {
		t.failUnrouted(cutoff, timeoutError(timeout, t.loadErr))
	}
	var oldest time.Time
	if len(t.unrouted) > 0 {
		oldest = t.unrouted[0].added
	}
	for _, q := range t.active {
		if start := q.timeoutStart(); !start.IsZero() && !start.After(cutoff) {
			q.failUntil(cutoff, timeoutError(timeout, q.lastErr))
		}
		oldest = earlier(oldest, q.timeoutStart())
	}
	if oldest.IsZero() {
		return due
	}
	return oldest.Add(timeout)
}

// timeoutError names the error that was retried last, if there is one.
func timeoutError(timeout time.Duration, last *ProduceError) *ProduceError {
	text := fmt.Sprintf("not acknowledged within %s", timeout)
	switch {
	case last == nil:
		return &ProduceError{Code: kerr.RequestTimedOut, Message: text + "; see `streambus cluster health`"}
	case last.Code == kerr.NetworkException || !last.Code.Retriable:
		return &ProduceError{Code: kerr.RequestTimedOut, Message: text + "; last error: " + last.Message}
	case last.Code == kerr.KafkaStorageError:
		return &ProduceError{Code: last.Code, Message: text + ": the leader's disk is full or has failed; see `streambus cluster health`"}
	}
	return &ProduceError{Code: last.Code, Message: text + "; last broker error: " + last.Message}
}

func (t *topicWriter) failUnrouted(cutoff time.Time, cause *ProduceError) {
	t.unrouted = slices.DeleteFunc(t.unrouted, func(e *entry) bool {
		if !e.added.After(cutoff) {
			e.fail(cause, false)
		}
		return e.reported
	})
}

func (t *topicWriter) failUntil(cutoff time.Time, cause *ProduceError) {
	t.failUnrouted(cutoff, cause)
	for _, q := range t.active {
		q.failUntil(cutoff, cause)
	}
}

// load requests the topic's metadata, and a producer id if there is none. The broker may create the topic.
func (t *topicWriter) load() {
	p := t.producer
	began := time.Now()
	found, err := loadMetadata(p.ctx, p.client, []string{t.name}, !p.o.NoGaps)
	m := found[t.name]
	if err = cmp.Or(err, m.err); err == nil {
		err = p.initID(p.ctx)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	defer t.wake.fire()
	t.loading = false
	t.loadedAt = began
	t.loadErr = nil
	if err != nil {
		t.loadErr = produceError(err, "")
	}
	if !errors.Is(err, kerr.UnknownTopicOrPartition) {
		t.missingSince = time.Time{}
	} else if t.missingSince.IsZero() {
		t.missingSince = began
	}
	grace := creationGrace
	if p.o.NoGaps {
		grace = existingGrace
	}
	switch {
	case isPermanent(err), !t.missingSince.IsZero() && began.Sub(t.missingSince) >= grace:
		t.failUntil(began, t.loadErr) // for later records, the topic may exist by now
		t.stale = true
	case err != nil:
		t.stale = true
	case m.id != t.id && len(t.partitions) > 0:
		t.replacement = &m
	default:
		t.apply(m)
	}
}

func (p *Producer) initID(ctx context.Context) error {
	p.mu.Lock()
	needed := p.settings.idempotent && p.id == noProducerID
	p.mu.Unlock()
	if !needed {
		return nil
	}
	resp, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, p.client)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.id == noProducerID {
		p.id = producerID{resp.ProducerID, resp.ProducerEpoch}
	}
	return nil
}

// apply takes over the leaders, and routes the records that have waited for them.
func (t *topicWriter) apply(m topicMetadata) {
	t.id = m.id
	t.available = nil
	for number, l := range m.leaders {
		if number == len(t.partitions) {
			t.partitions = append(t.partitions, &partitionQueue{writer: t, number: int32(number), producer: noProducerID})
		}
		q := t.partitions[number]
		if q.leader != l.id {
			q.retryAt = time.Time{}
		}
		if q.leader = l.id; l.id >= 0 {
			t.available = append(t.available, q)
		} else {
			q.lastErr = produceError(kerr.LeaderNotAvailable, "")
		}
	}
	t.unrouted = slices.DeleteFunc(t.unrouted, func(e *entry) bool {
		routed := t.route(e)
		if !routed && !e.added.After(t.loadedAt) {
			e.fail(&ProduceError{Code: kerr.InvalidRequest, Message: fmt.Sprintf("topic %s has no partition %d", t.name, e.requested)}, false)
		}
		return routed || e.reported
	})
}

// replace moves the records of a deleted topic to the one that has its name now. Uncertain batches fail, because the metadata may come
// from a lagging broker, so that they are in the topic that lasts.
func (t *topicWriter) replace() {
	p := t.producer
	p.firstFailure = cmp.Or(p.firstFailure, &ProduceError{Code: kerr.UnknownTopicID, Message: "topic " + t.name + " was deleted and created again"})
	var moved []*entry
	for _, q := range t.partitions {
		q.restart(errOutcomeUnknown)
		moved = append(moved, q.waiting...)
	}
	slices.SortStableFunc(moved, func(a, b *entry) int { return a.added.Compare(b.added) })
	t.unrouted = append(moved, t.unrouted...)
	t.partitions = nil
	t.active = nil
	m := *t.replacement
	t.replacement = nil
	t.apply(m)
}
