package compat

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A queue: members of a share group accept records, but for a few that they always release and a few that they reject. Meanwhile members die,
// others keep their records for longer than they may and answer late, and nodes are killed. In the end each record was accepted once, or has a
// dead letter.

const (
	queueTopic      = "queue"
	queueGroup      = "workers"
	queueLetters    = "dlq.workers"
	queuePartitions = 8
	queueLock       = 3 * time.Second // of a record that was delivered
)

// queueFlags let dead members be given up after 3 s, and locks of queueLock be.
var queueFlags = []string{
	"--set", "group.share.min.session.timeout.ms=1000", "--set", "group.share.session.timeout.ms=3000",
	"--set", "group.share.min.heartbeat.interval.ms=100", "--set", "group.share.heartbeat.interval.ms=500",
	"--set", "group.share.min.record.lock.duration.ms=1000", "--set", fmt.Sprintf("group.share.record.lock.duration.ms=%d", queueLock.Milliseconds()),
}

// queueSize is how large a run is.
type queueSize struct {
	records, members, kills int
	deathEvery              time.Duration
	rate                    int // records a second
}

func queueSizeOfRun() queueSize {
	if full {
		return queueSize{records: 200_000, members: 20, kills: 2, deathEvery: 5 * time.Second, rate: 4000}
	}
	return queueSize{records: 20_000, members: 6, kills: 1, deathEvery: 2 * time.Second, rate: 4000}
}

// queue is what members were told of each record. The index is its number, which is its value.
type queue struct {
	t     *testing.T
	c     *cluster
	admin *kgo.Client
	size  queueSize

	mu       sync.Mutex
	accepted []int // how often it was accepted, and the member was told so
	unsure   []int // how often it was accepted without an answer, with an error, or too late
	again    int   // deliveries after the first
}

// answerTo is what members do with a record.
func answerTo(n int) kgo.AckStatus {
	switch {
	case n%1000 == 1:
		return kgo.AckRelease
	case n%100 == 2:
		return kgo.AckReject
	}
	return kgo.AckAccept
}

// queueMember is a consumer.
type queueMember struct {
	*mortal
	q      *queue
	client *kgo.Client
	sleeps atomic.Bool // it is to keep its next records for too long

	mu      sync.Mutex
	answers map[int32]bool // of partitions, since they were last looked at: whether all was well
}

func (q *queue) join() *queueMember {
	q.t.Helper()
	m := &queueMember{mortal: newMortal(q.t), q: q, answers: map[int32]bool{}}
	m.client = m.open(q.t, q.c, append([]kgo.Opt{kgo.ShareGroup(queueGroup), kgo.ConsumeTopics(queueTopic), kgo.ShareAckCallback(m.answered)}, backSoon...)...)
	return m
}

func (m *queueMember) answered(_ *kgo.Client, results kgo.ShareAckResults) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range results {
		well, ok := m.answers[r.Partition]
		m.answers[r.Partition] = r.Err == nil && (well || !ok)
	}
}

// work answers for records until the member dies or the work is over.
func (m *queueMember) work(over context.Context) {
	for m.ctx.Err() == nil && over.Err() == nil {
		var records []*kgo.Record
		m.client.PollRecords(over, 500).EachRecord(func(r *kgo.Record) { records = append(records, r) })
		if len(records) == 0 {
			continue
		}
		if m.sleeps.Swap(false) {
			time.Sleep(queueLock * 3 / 2) // the member's locks expire
		}
		m.mu.Lock()
		clear(m.answers)
		m.mu.Unlock()
		for _, r := range records {
			r.Ack(answerTo(numberOf(m.q.t, r)))
		}
		err, now := m.client.FlushAcks(m.ctx), time.Now()
		m.mu.Lock()
		for _, r := range records {
			// An answer for a record that another member has accepted meanwhile is no error.
			inTime := now.Before(r.AcquisitionDeadline().Add(-queueLock / 4))
			m.q.note(numberOf(m.q.t, r), r.DeliveryCount(), err == nil && inTime && m.answers[r.Partition])
		}
		m.mu.Unlock()
	}
}

func numberOf(t testing.TB, r *kgo.Record) int {
	n, err := strconv.Atoi(string(r.Value))
	if err != nil {
		t.Errorf("%s-%d/%d is %q", r.Topic, r.Partition, r.Offset, r.Value)
	}
	return n
}

func (q *queue) note(n int, delivery int32, answered bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if delivery > 1 {
		q.again++
	}
	switch {
	case answerTo(n) != kgo.AckAccept:
	case answered:
		q.accepted[n]++
	default:
		q.unsure[n]++
	}
}

// TestShareGroupFailover: each record is accepted once or dead-lettered, regardless of which process is killed.
func TestShareGroupFailover(t *testing.T) {
	notKafka(t) // which needs minutes to give up a member
	workOffQueue(t, startThree(t, queueFlags...))
}

func workOffQueue(t *testing.T, c *cluster) {
	size := queueSizeOfRun()
	q := &queue{t: t, c: c, size: size, accepted: make([]int, size.records), unsure: make([]int, size.records)}
	q.admin = openClient(t, q.c, backSoon...)
	createTopic(t, q.c, queueTopic, queuePartitions)
	createTopic(t, q.c, queueLetters, 1, "errors.deadletterqueue.group.enable", "true")
	setGroup(t, q.c, queueGroup, "share.auto.offset.reset", "earliest", "errors.deadletterqueue.topic.name", queueLetters, "errors.deadletterqueue.copy.record.enable", "true")
	over, end := context.WithCancel(t.Context())
	var working sync.WaitGroup
	start := func() *queueMember {
		m := q.join()
		working.Go(func() { m.work(over) })
		return m
	}
	var members []*queueMember
	for range size.members {
		members = append(members, start())
	}
	filled, calm := context.WithCancel(over)
	working.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-time.After(size.deathEvery):
			case <-filled.Done():
				return
			}
			members[i%size.members].die()
			members[i%size.members] = start()
			members[(i+1)%size.members].sleeps.Store(true)
		}
	})
	q.fill()
	calm()
	q.drain()
	end()
	working.Wait()
	q.judge()
}

// fill sends the records, and kills nodes in turn.
func (q *queue) fill() {
	q.t.Helper()
	producer := openClient(q.t, q.c, append(backSoon, kgo.DefaultProduceTopic(queueTopic))...)
	var killing sync.WaitGroup
	began := time.Now()
	for i := range q.size.records {
		producer.Produce(q.t.Context(), kgo.StringRecord(strconv.Itoa(i)), func(_ *kgo.Record, err error) {
			if err != nil {
				q.t.Error(err)
			}
		})
		if i%100 == 0 {
			time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(q.size.rate))))
		}
		if every := q.size.records / q.size.kills; i%every == every/3 {
			killing.Wait()
			killing.Go(func() {
				node := q.c.nodes[i/every]
				node.kill9()
				time.Sleep(time.Second) // the duration of the outage
				node.start()
				q.c.whole()
			})
		}
	}
	killing.Wait()
	if err := producer.Flush(q.t.Context()); err != nil {
		q.t.Fatal(err)
	}
}

// drain waits for as long as the group gets on.
func (q *queue) drain() {
	q.t.Helper()
	for least, since := q.left(), time.Now(); least > 0; time.Sleep(50 * time.Millisecond) {
		if n := q.left(); n < least {
			least, since = n, time.Now()
		}
		if time.Since(since) > waitTimeout {
			q.t.Fatalf("%d records are not done, and for %v none was\n%s", least, waitTimeout, q.state())
		}
	}
}

// left is how many records the group has not done with; all if that is not known.
func (q *queue) left() (n int64) {
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: queueGroup}}
	resp, err := req.RequestWith(q.t.Context(), q.admin)
	if err != nil || len(resp.Groups) != 1 || resp.Groups[0].ErrorCode != 0 || len(resp.Groups[0].Topics) != 1 || len(resp.Groups[0].Topics[0].Partitions) != queuePartitions {
		return int64(q.size.records)
	}
	for _, p := range resp.Groups[0].Topics[0].Partitions {
		if p.ErrorCode != 0 || p.Lag < 0 {
			return int64(q.size.records)
		}
		n += p.Lag
	}
	return n
}

// state tells where each partition stands, and who has it.
func (q *queue) state() string {
	var out strings.Builder
	offsets := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	offsets.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: queueGroup}}
	if resp, err := offsets.RequestWith(q.t.Context(), q.admin); err != nil {
		fmt.Fprintln(&out, err)
	} else {
		for _, p := range resp.Groups[0].Topics[0].Partitions {
			fmt.Fprintf(&out, "partition %d: from %d, lag %d, error %d\n", p.Partition, p.StartOffset, p.Lag, p.ErrorCode)
		}
	}
	group := kmsg.NewPtrShareGroupDescribeRequest()
	group.GroupIDs = []string{queueGroup}
	if resp, err := group.RequestWith(q.t.Context(), q.admin); err != nil {
		fmt.Fprintln(&out, err)
	} else {
		for _, m := range resp.Groups[0].Members {
			fmt.Fprintf(&out, "member %s, epoch %d: %v\n", m.MemberID, m.MemberEpoch, m.Assignment.TopicPartitions)
		}
	}
	return out.String()
}

// judge holds what members were told against the dead letters.
func (q *queue) judge() {
	q.t.Helper()
	letters := make([]int, q.size.records)
	for r := range committed(q.t, q.c, queueLetters, 1) {
		letters[numberOf(q.t, r)]++
	}
	var found findings
	var archived, unanswered int
	for n, times := range q.accepted {
		switch useless := answerTo(n) != kgo.AckAccept; {
		case useless && letters[n] == 0:
			found.add("record %d, which nobody accepts, has no dead letter", n)
		case useless:
		case times > 1:
			found.add("record %d was accepted %d times", n, times)
		case times == 1 && letters[n] > 0:
			found.add("record %d was accepted, and has a dead letter", n)
		case times == 0 && letters[n] == 0 && q.unsure[n] == 0:
			found.add("record %d is lost", n)
		case letters[n] > 0:
			archived++
		case times == 0:
			unanswered++
		}
	}
	q.t.Logf("%d records: %d deliveries after the first, %d records given up, %d accepted without a certain answer", q.size.records, q.again, archived, unanswered)
	if archived > q.size.records/100 {
		found.add("%d records that somebody would have accepted were given up", archived)
	}
	if !found.none() {
		q.t.Errorf("%v", &found)
	}
}
