package link

// A mirror has records that its source lacks after an unclean election at the source, or if this cluster accepted
// writes until the other one was promoted. Producers may have received acknowledgements for them, so they are saved in
// the same partition of TOPIC.lost before the mirror is truncated or stopped.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/migration/link/internal/gapcheck"
	"github.com/streambus/streambus/partition"
)

const (
	lostSuffix = ".lost"
	// offsetHeader holds a record's original offset, and transactionHeader the producer ID of a transactional record.
	offsetHeader      = "streambus.lost.offset"
	transactionHeader = "streambus.lost.transaction"
	unreadableHeader  = "streambus.lost.unreadable" // the value is a whole batch, and the header has its record count
	lostBytes         = 512 << 10                   // bytes per read
)

// lostBatches are batches for a partition of TOPIC.lost. Saving them is idempotent: their producer ID is a hash that
// identifies the truncation, and their sequence numbers are distances from the truncation offset. A batch that is sent
// twice, even by the mirror's next leader, is appended once.
type lostBatches struct {
	topicPartition
	Batches []byte `json:"batches"`
}

// savedTail is an offset range whose records are already in TOPIC.lost, so that a stopped mirror does not send them
// again with each retry.
type savedTail struct {
	from, to kafkaproto.Offset
	records  int
}

// saveLostFrom saves the mirror's records from an offset on in TOPIC.lost, and returns their number once they are
// committed there. It saves nothing of internal topics.
func (r remote) saveLostFrom(ctx context.Context, from kafkaproto.Offset) (records int, err error) {
	m := r.mirror
	ends, err := m.Ends()
	from = max(from, ends.Start)
	switch {
	case err != nil || kafkaproto.InternalTopic(m.Topic):
		return 0, err
	case m.saved.from <= from && m.saved.to == ends.Next:
		return m.saved.records, nil
	case ends.Next-from > math.MaxInt32:
		return 0, copying.Stopped(fmt.Errorf("the source lacks offsets %d to %d, too many for %s: save them, then %s", from, ends.Next-1, m.Topic+lostSuffix, copyAgain(m.Topic)))
	}
	topic, ok := r.copier.Quorum.Image().TopicByID(m.P.ID().Topic)
	if !ok {
		return 0, kafkaproto.ErrUnknownTopicID
	}
	t := lostRewriter{topic: m.sourceID, from: from}
	for at := from; at != kafkaproto.NoOffset; {
		var batches []byte
		err := r.awaitLoaded(ctx, func() (err error) {
			batches, t.aborted, err = m.read(at, lostBytes)
			return err
		})
		at = gapcheck.End(batches)
		if err == nil {
			batches, err = t.rewrite(batches)
		}
		if err == nil && len(batches) > 0 {
			err = r.copier.sendLost(ctx, m.topicPartition, len(topic.Partitions), int16(len(topic.Partitions[0].Replicas)), batches)
		}
		if err != nil {
			return 0, fmt.Errorf("saving offsets %d to %d, which the source lacks, in %s: %w", from, ends.Next-1, m.Topic+lostSuffix, err)
		}
	}
	m.saved = savedTail{from, ends.Next, t.records}
	return t.records, nil
}

// lostRewriter converts the batches after a truncation offset into batches for TOPIC.lost.
type lostRewriter struct {
	topic    kafkaproto.TopicID
	from     kafkaproto.Offset
	aborted  []log.AbortedTxn
	producer kafkaproto.ProducerID
	records  int
}

// rewrite converts batches, and omits markers and the records of aborted transactions.
func (t *lostRewriter) rewrite(batches []byte) (out []byte, err error) {
	for len(batches) > 0 && err == nil {
		var b kafkaproto.Batch
		if b, batches, err = kafkaproto.NextBatch(batches); err != nil {
			break
		}
		if t.producer == 0 {
			t.from = min(t.from, b.BaseOffset()) // a truncation removes whole batches
			t.producer = kafkaproto.ProducerID(hashOf("%x %d %d %d", t.topic[:], t.from, b.PartitionLeaderEpoch(), b.CRC()) | 1<<62)
		}
		if !log.IsAborted(b, t.aborted) && !b.IsControl() && b.NumRecords() > 0 {
			out, err = t.appendBatch(out, b)
		}
	}
	return out, err
}

func (t *lostRewriter) appendBatch(out []byte, b kafkaproto.Batch) ([]byte, error) {
	if err := b.CheckCRC(); err != nil {
		return nil, err
	}
	to := kafkaproto.NewBuilder()
	to.Codec, to.ProducerID, to.ProducerEpoch, to.BaseSequence = b.Codec(), t.producer, 0, int32(b.NextOffset()-t.from)-b.NumRecords()
	add := func(r kafkaproto.Record) error {
		r.Headers = append(slices.Clip(r.Headers), kafkaproto.Header{Key: offsetHeader, Value: strconv.AppendInt(nil, int64(r.Offset), 10)})
		if b.IsTransactional() {
			r.Headers = append(r.Headers, kafkaproto.Header{Key: transactionHeader, Value: strconv.AppendInt(nil, int64(b.ProducerID()), 10)})
		}
		to.Append(r)
		return nil
	}
	err := kafkaproto.Records(b, add)
	if err != nil && b.Unreadable() {
		to.Reset()
		to.BaseSequence += b.NumRecords() - 1
		count := kafkaproto.Header{Key: unreadableHeader, Value: strconv.AppendInt(nil, int64(b.NumRecords()), 10)}
		err = add(kafkaproto.Record{Offset: b.BaseOffset(), Timestamp: b.MaxTimestamp(), Value: b, Headers: []kafkaproto.Header{count}})
	}
	if t.records += to.Count(); err != nil {
		return nil, err
	}
	return to.AppendBatch(out)
}

// sendLost saves batches of a partition in TOPIC.lost, which gets the given numbers of partitions and replicas.
func (s *source) sendLost(ctx context.Context, at topicPartition, partitions int, replicas int16, batches []byte) error {
	t, err := s.lostTopic(ctx, at, partitions, replicas)
	if err == nil {
		_, err = callNode[any](ctx, s, t.Partitions[at.Partition].Leader, opSaveLost, request{Lost: &lostBatches{topicPartition{Topic: t.Name, Partition: at.Partition}, batches}})
	}
	return err
}

// lostTopic returns TOPIC.lost. It creates the topic, or adds partitions to it, if necessary.
func (s *source) lostTopic(ctx context.Context, at topicPartition, partitions int, replicas int16) (*controller.Topic, error) {
	image := s.Quorum.Image()
	want := controller.MirrorTopic{
		Name: at.Topic + lostSuffix, Origin: controller.Origin{Lost: true}, Epochs: make([]int32, partitions), Replicas: replicas,
		Configs: configChanges(nil, map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1", "message.timestamp.type": "CreateTime"}),
	}
	switch t, exists := image.Topic(want.Name); {
	case !exists:
		s.Env.Rand.Read(want.ID[1:])
	case !t.KeepsLost():
		return nil, copying.Stopped(errors.New("another topic has that name"))
	case int(at.Partition) < len(t.Partitions):
		return t, nil
	default:
		want.ID = t.ID
	}
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	err := s.mirrorTopics(ctx, []controller.MirrorTopic{want})
	if t, ok := s.Quorum.Image().Topic(want.Name); ok && t.KeepsLost() && int(at.Partition) < len(t.Partitions) {
		return t, nil // another partition's leader may have created it
	}
	return nil, errors.Join(errors.New("cannot create the topic"), err)
}

// saveLost serves sendLost on the leader of the TOPIC.lost partition. It returns when the batches are committed.
func (s *Service) saveLost(ctx context.Context, r *request) (any, error) {
	if r.Lost == nil {
		return nil, errMalformed
	}
	t, ok := s.Quorum.Image().Topic(r.Lost.Topic)
	if !ok || !t.KeepsLost() {
		return nil, kafkaproto.ErrUnknownTopicOrPartition
	}
	p, err := s.Partitions.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(r.Lost.Partition)})
	if err != nil {
		return nil, err
	}
	epoch, err := p.Epoch()
	if err == nil {
		err = s.appendLost(p, epoch, r.Lost.Batches)
	}
	if err != nil {
		return nil, err
	}
	return nil, s.retry(ctx, nodeTimeout/2, func() error {
		ends, err := partition.Mirror{P: p, Epoch: epoch}.Ends()
		if err == nil && ends.High < ends.Next {
			err = kafkaproto.ErrNotEnoughReplicasAfterAppend
		}
		return err
	})
}

// appendLost appends the batches that the partition does not have yet.
func (s *Service) appendLost(p *partition.Partition, epoch kafkaproto.LeaderEpoch, batches []byte) error {
	s.lostMu.Lock()
	defer s.lostMu.Unlock()
	producers, err := p.Producers()
	var missing []byte
	for len(batches) > 0 && err == nil {
		var b kafkaproto.Batch
		if b, batches, err = kafkaproto.NextBatch(batches); err == nil {
			err = b.CheckCRC()
		}
		if err == nil && !slices.ContainsFunc(producers, func(has log.ProducerState) bool {
			return has.ID == b.ProducerID() && has.LastSequence >= b.LastSequence()
		}) {
			missing = append(missing, b...)
		}
	}
	if err != nil || len(missing) == 0 {
		return err
	}
	written := make(chan error, 1)
	if _, _, err := p.AppendRecords(partition.CoordinatorAppend{Records: missing, Epoch: epoch, Written: func(err error) { written <- err }}); err != nil {
		return err
	}
	return <-written
}
