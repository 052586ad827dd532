package copyback

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

const (
	// A round's bytes halve when the source throttles a request, down to minRoundBytes. They grow up to the sender's share of nodeRoundBytes,
	// but at least to maxProduceBytes. A round with a single batch may exceed them.
	minRoundBytes  = 64 << 10
	nodeRoundBytes = 32 << 20
	// maxProduceBytes limits a request to the source, unless it has a single batch.
	maxProduceBytes = 8 << 20
	// maxRoundPartitions limits the partitions with a backlog in a round, and the others.
	maxRoundPartitions = 512
	// BatchInterval is how long a partition without a backlog collects records, while the cluster accepts writes.
	BatchInterval = time.Second
)

// sender copies the partitions that one broker of the source leads. Each round performs the steps of mark.go for some of them,
// with one request for each step.
type sender struct {
	copier *Copier
	leader int32
	broker kmsg.Requestor
	wake   chan struct{}

	joiningMu sync.Mutex
	joining   []*outgoing

	local      Local
	builder    *kafkaproto.Builder
	partitions []*outgoing // those that have waited longest come first
	failed     map[*outgoing]error
	roundBytes int
	throttled  bool // in this round
}

// transfer is what the owner of a partition remembers between rounds.
type transfer struct {
	unread     bool  // the source may have batches from readAt on
	readAt     int64 // an offset of the source
	sent       *sentBatch
	mismatched *int64 // the version of the mark that did not explain a batch of the source

	batch          []byte // to produce in this round
	servedAt       time.Time
	backlog        bool // the last batch has not reached the last stable offset
	readBytes      int  // for the next local read
	bytesPerOffset int
}

// sentBatch is a pending batch that the source probably has.
type sentBatch struct {
	pendingBatch
	bytes        int
	crc          uint32
	timestamp    kafkaproto.Timestamp
	plainBytes   int // without compression
	acknowledged bool
	at           int64 // its offset, if it is acknowledged
}

func newSender(c *Copier, leader int32) *sender {
	return &sender{
		copier: c, leader: leader, broker: c.Broker(leader), wake: make(chan struct{}, 1), local: Local{Dial: c.DialLocal},
		builder: kafkaproto.NewBuilder(), failed: map[*outgoing]error{}, roundBytes: maxCopyBytes,
	}
}

// add takes over a partition.
func (s *sender) add(p *outgoing) {
	p.unread = true
	p.readAt = 0
	p.servedAt = time.Time{}
	s.joiningMu.Lock()
	defer s.joiningMu.Unlock()
	s.joining = append(s.joining, p)
}

func (s *sender) run(ctx context.Context) {
	defer s.local.Close()
	for ctx.Err() == nil {
		switch {
		case s.round(ctx):
		case s.copier.rejectsWrites():
			s.copier.Node.Wait(ctx, copying.MinBackoff, s.wake)
		default:
			s.copier.Node.Wait(ctx, PollInterval, s.wake)
		}
	}
}

// round reports whether it has made progress.
func (s *sender) round(ctx context.Context) bool {
	s.updatePartitions()
	for _, p := range s.partitions {
		s.check(p, p.checkLost())
	}
	s.throttled = false
	s.begin(ctx)
	read := s.readBack(ctx, s.selected(func(p *outgoing) bool { return p.unread }))
	due := s.due()
	built := s.buildBatches(ctx, due)
	s.store(ctx, due)
	s.produce(ctx, slices.DeleteFunc(due, func(p *outgoing) bool { return p.batch == nil || s.failed[p] != nil }))
	if s.throttled {
		s.roundBytes = max(s.roundBytes/2, minRoundBytes)
	} else if built {
		s.roundBytes = min(s.roundBytes+s.roundBytes/2, max(maxProduceBytes, nodeRoundBytes/int(s.copier.senderCount.Load())))
	}
	return read || built || s.throttled || len(s.failed) > 0
}

// updatePartitions releases the partitions that have failed, and admits new ones.
func (s *sender) updatePartitions() {
	s.partitions = slices.DeleteFunc(s.partitions, func(p *outgoing) bool { return s.failed[p] != nil || p.replaced.Load() })
	for p, err := range s.failed {
		p.batch = nil
		s.copier.release(p, err)
	}
	clear(s.failed)
	s.joiningMu.Lock()
	defer s.joiningMu.Unlock()
	s.partitions = append(s.partitions, s.joining...)
	s.joining = nil
}

// check excludes a partition from the rest of the round if err is set. A failure does not hold up the other partitions.
func (s *sender) check(p *outgoing, err error) {
	if err != nil {
		s.failed[p] = err
	}
}

func (s *sender) checkAll(list []*outgoing, err error) {
	for _, p := range list {
		s.check(p, err)
	}
}

func (s *sender) selected(wanted func(*outgoing) bool) (list []*outgoing) {
	for _, p := range s.partitions {
		if wanted(p) && s.failed[p] == nil {
			list = append(list, p)
		}
	}
	return list
}

// begin creates the marks of partitions that have none.
func (s *sender) begin(ctx context.Context) {
	for _, p := range s.selected(func(p *outgoing) bool { return p.mark == nil }) {
		carried, err := s.findCarried(ctx, p)
		s.check(p, err)
		if err == nil {
			mark := Mark{Next: copying.Boundary{End: p.shared.End, Open: carried}.First(), At: p.shared.End, Carried: carried}
			p.mu.Lock()
			p.mark = mark.adopted(p.P.ID().Topic, p.Epoch)
			p.mu.Unlock()
		}
	}
}

// due selects the partitions of a round, and moves them to the end of the queue. Those with a backlog have their own share of the round, so
// that many small partitions do not delay a large one.
func (s *sender) due() (due []*outgoing) {
	type share struct{ partitions, bytes int }
	var steady, backlog share
	now, hurry := s.copier.now(), s.copier.rejectsWrites()
	waiting := s.partitions[:0]
	for _, p := range s.partitions {
		own := &steady
		if p.backlog {
			own = &backlog
		}
		hasSpace := own.partitions < maxRoundPartitions && own.bytes < s.maxRoundBytes()/2
		isTime := p.backlog || hurry || now.Sub(p.servedAt) >= BatchInterval
		if !hasSpace || !isTime || p.unread || s.failed[p] != nil {
			waiting = append(waiting, p)
			continue
		}
		offsets := s.uncopiedOffsets(p)
		if offsets == 0 && !p.unstored {
			waiting = append(waiting, p)
			continue
		}
		due = append(due, p)
		own.partitions++
		own.bytes += int(min(int64(s.partitionBytes(p)), offsets*int64(cmp.Or(p.bytesPerOffset, 1024))))
	}
	s.partitions = append(waiting, due...)
	return due
}

// maxRoundBytes is roundBytes, within the link's bandwidth.
func (s *sender) maxRoundBytes() int {
	if bandwidth := s.copier.bandwidth(); bandwidth > 0 {
		return int(min(int64(s.roundBytes), bandwidth))
	}
	return s.roundBytes
}

// uncopiedOffsets returns the number of stable offsets after the mark. It first moves the mark past deleted ones.
func (s *sender) uncopiedOffsets(p *outgoing) int64 {
	if p.mark.Lost {
		return 0
	}
	ends, err := p.Ends()
	if start := int64(ends.Start); err == nil && p.mark.Next < start { // `link back` objects to that, unless every group has read the records
		err = p.change(s.copier.readers.Load(), func(m *Mark) { m.skip(start) })
	}
	s.check(p, err)
	if err != nil {
		return 0
	}
	return max(0, int64(ends.Stable)-p.mark.Next)
}

var errMarkChanged = errors.New("another leader has changed the partition's progress")

// store is step 3.
func (s *sender) store(ctx context.Context, partitions []*outgoing) {
	var changed []*outgoing
	var marks []Entry
	for _, p := range partitions {
		if p.unstored && s.failed[p] == nil {
			changed = append(changed, p)
			marks = append(marks, p.encode())
		}
	}
	results, err := s.copier.Marks(ctx, marks)
	for i, p := range changed {
		if err == nil && !results[i].IsConflict() {
			p.stored(results[i].Version)
		} else {
			p.unload()
			s.check(p, cmp.Or(err, errMarkChanged))
		}
	}
}

// produce is step 4.
func (s *sender) produce(ctx context.Context, list []*outgoing) {
	if len(list) == 0 {
		return
	}
	s.copier.logStep("stored")
	for len(list) > 0 {
		n, size := 1, len(list[0].batch)
		for ; n < len(list) && size+len(list[n].batch) <= maxProduceBytes; n++ {
			size += len(list[n].batch)
		}
		sentAt := s.copier.now()
		s.checkAll(list[:n], s.sendBatches(ctx, list[:n]))
		s.awaitBandwidth(ctx, s.copier.Throttle.Charge(size, s.copier.bandwidth(), sentAt, s.copier.now()))
		list = list[n:]
	}
	s.copier.logStep("produced")
}

// awaitBandwidth ends early when writes are rejected.
func (s *sender) awaitBandwidth(ctx context.Context, debt time.Duration) {
	for ; debt > 0 && !s.copier.rejectsWrites(); debt -= PollInterval {
		env.Sleep(ctx, s.copier.Node.Clock, min(debt, PollInterval))
	}
}

func (s *sender) sendBatches(ctx context.Context, list []*outgoing) error {
	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	req.TimeoutMillis = int32(copying.BrokerTimeout.Milliseconds())
	byName, byID := map[topicPartition]*outgoing{}, map[kafkaproto.TopicPartition]*outgoing{}
	for _, topic := range byTopic(list) {
		t := kmsg.ProduceRequestTopic{Topic: topic[0].Topic, TopicID: topic[0].target.There}
		for _, p := range topic {
			t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.Partition, Records: p.batch})
			byName[p.topicPartition], byID[p.atSource()] = p, p
			p.batch = nil
			p.unread = true
		}
		req.Topics = append(req.Topics, t)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	resp, err := req.RequestWith(ctx, s.broker)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for i, got := range t.Partitions {
			p := cmp.Or(byName[topicPartition{Topic: t.Topic, Partition: got.Partition}], byID[copying.PartitionID(t.TopicID, got.Partition)])
			if p != nil {
				s.check(p, s.produced(p, &t.Partitions[i]))
			}
		}
	}
	s.awaitThrottle(ctx, resp.ThrottleMillis)
	return nil
}

func (s *sender) produced(p *outgoing, got *kmsg.ProduceResponseTopicPartition) error {
	switch code := kafkaproto.ErrorForCode(got.ErrorCode); code {
	case nil:
		if got.BaseOffset >= 0 && got.BaseOffset < p.mark.At {
			return s.markLost(p)
		}
		p.sent.acknowledged = got.BaseOffset >= 0
		p.sent.at = got.BaseOffset
		return nil
	case kafkaproto.ErrOutOfOrderSequenceNumber, kafkaproto.ErrDuplicateSequenceNumber: // a former leader was faster
		return fmt.Errorf("the source returned %w", code)
	case kafkaproto.ErrMessageTooLarge: // the producer has compressed it better. The size without compression also suits any codec of the source.
		need := min(math.MaxInt32, int64(p.sent.plainBytes)/7*8+kafkaproto.BatchHeaderLen)
		return errors.Join(fmt.Errorf("the record at offset %d waits until the link has raised max.message.bytes at the source", p.mark.Next),
			p.change(s.copier.readers.Load(), func(m *Mark) { m.MaxBytes = need }))
	case kafkaproto.ErrRecordListTooLarge:
		return copying.Stopped(fmt.Errorf("the record at offset %d is too large for the source: raise the topic's segment.bytes there", p.mark.Next))
	}
	return s.copier.Rejection(got.ErrorCode, got.ErrorMessage, "Write", "--topic "+p.Topic)
}

// awaitThrottle waits as long as a response of the source demands.
func (s *sender) awaitThrottle(ctx context.Context, millis int32) {
	if millis > 0 {
		s.throttled = true
		s.copier.Throttle.NoteQuota(s.copier.now())
		env.Sleep(ctx, s.copier.Node.Clock, time.Duration(millis)*time.Millisecond)
	}
}

func (p *outgoing) atSource() kafkaproto.TopicPartition {
	return copying.PartitionID(p.target.There, p.Partition)
}

// byTopic groups partitions for a request. The first one stays first.
func byTopic(list []*outgoing) (topics [][]*outgoing) {
	index := map[string]int{}
	for _, p := range list {
		i, seen := index[p.Topic]
		if !seen {
			i = len(topics)
			index[p.Topic] = i
			topics = append(topics, nil)
		}
		topics[i] = append(topics[i], p)
	}
	return topics
}

// fetchAll sends one Fetch request without a session. It passes the result of each partition in the response to visit.
func fetchAll(ctx context.Context, broker kmsg.Requestor, req *kmsg.FetchRequest, list []*outgoing,
	describe func(*outgoing, *kmsg.FetchRequestTopicPartition) kafkaproto.TopicID, visit func(*outgoing, *kmsg.FetchResponseTopicPartition)) (throttleMillis int32, _ error) {
	req.SessionEpoch = -1
	req.UnknownTags = copying.Undelayed()
	requested := make(map[kafkaproto.TopicPartition]*outgoing, len(list))
	for _, topic := range byTopic(list) {
		var t kmsg.FetchRequestTopic
		for _, p := range topic {
			row := kmsg.NewFetchRequestTopicPartition()
			row.Partition = p.Partition
			t.TopicID = describe(p, &row)
			t.Partitions = append(t.Partitions, row)
			requested[copying.PartitionID(t.TopicID, p.Partition)] = p
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return 0, err
	}
	if resp.ErrorCode != 0 {
		return 0, kafkaproto.ErrorForCode(resp.ErrorCode)
	}
	for _, t := range resp.Topics {
		for i, got := range t.Partitions {
			if p := requested[copying.PartitionID(t.TopicID, got.Partition)]; p != nil {
				visit(p, &t.Partitions[i])
			}
		}
	}
	return resp.ThrottleMillis, nil
}
