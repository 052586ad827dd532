package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// The headers of a record that was sent back name the share group, and the record that failed.
	redriveHeaderPrefix = "__dlq.redrive."

	// These limit a transaction, and so the records that read_uncommitted consumers receive twice after a crash.
	maxRedriveRecords = 500
	maxRedriveBytes   = 512 << 10
	// recordOverhead bounds the framing of a record or a header in a batch.
	recordOverhead = 32

	maxRedriveCommitAttempts = 5
)

var errUnconfirmedCommit = errors.New("the last transaction may have been committed, but its records are not counted as sent")

// redriveWriter produces records, and commits the offsets of their dead letters in the same transaction. It joins no group: the
// transactional id fences a concurrent redrive.
type redriveWriter struct {
	o        RedriveOptions
	id       string // the transactional id, and the group that has the progress
	producer *kgo.Client
	metadata *recordScanner
	maxBytes int // of a transaction's records, which may form a single batch

	records  []*kgo.Record
	bytes    int
	progress map[int32]int64 // by partition of the dead-letter topic, the offset to commit with records
	sent     int64
}

func (r *redriver) newWriter(ctx context.Context) (*redriveWriter, error) {
	ctx, cancel := context.WithTimeout(ctx, r.target.timeout())
	defer cancel()
	w := &redriveWriter{
		o: r.o, id: r.o.Group + redriveSuffix, metadata: newRecordScanner(r.client, r.target.timeout()), maxBytes: maxRedriveBytes, progress: map[int32]int64{},
	}
	for _, row := range r.result.Topics {
		configs, _ := effectiveTopicConfigs(ctx, r.admin, row.To) // without DESCRIBE_CONFIGS, assume that the limit is not unusually low
		if limit, err := strconv.Atoi(configs["max.message.bytes"]); err == nil {
			w.maxBytes = min(w.maxBytes, limit/2)
		}
	}
	var err error
	w.producer, err = r.target.connect(ctx, kgo.TransactionalID(w.id), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(maxCopiedBatch), kgo.RetryTimeout(r.target.timeout()))
	if err != nil {
		return nil, err
	}
	if _, _, err := w.producer.ProducerID(ctx); err != nil { // aborts the open transaction of an earlier redrive
		w.producer.Close()
		return nil, fmt.Errorf("initialize transactional id %s: %w", w.id, err)
	}
	return w, nil
}

// add buffers the record of a dead letter, if it has one to send. It first commits a transaction that is full.
func (w *redriveWriter) add(ctx context.Context, l *deadLetter) error {
	if !l.duplicate && l.unsendable == nil {
		record, err := w.recordFor(ctx, l)
		if err != nil {
			return err
		}
		size := recordOverhead + len(record.Key) + len(record.Value)
		for _, h := range record.Headers {
			size += recordOverhead + len(h.Key) + len(h.Value)
		}
		if len(w.records) == maxRedriveRecords || len(w.records) > 0 && w.bytes+size > w.maxBytes {
			if err := w.commit(ctx); err != nil {
				return err
			}
		}
		w.records = append(w.records, record)
		w.bytes += size
	}
	w.progress[l.at.partition] = l.at.offset + 1
	return nil
}

// recordFor leaves the timestamp to the producer. With the old one, retention could delete the record at once.
func (w *redriveWriter) recordFor(ctx context.Context, l *deadLetter) (*kgo.Record, error) {
	record := &kgo.Record{Topic: cmp.Or(w.o.To, l.source.topic), Key: l.key, Value: l.value}
	topic, err := w.metadata.topic(ctx, record.Topic)
	if err != nil {
		return nil, fmt.Errorf("topic %s: %w", record.Topic, err)
	}
	record.Partition = l.source.partition % int32(max(len(topic.Partitions), 1))
	if l.original != nil {
		record.Key = l.original.Key
		record.Value = l.original.Value
		for _, h := range l.original.Headers {
			if !strings.HasPrefix(h.Key, redriveHeaderPrefix) {
				record.Headers = append(record.Headers, kgo.RecordHeader(h))
			}
		}
	}
	record.Headers = append(record.Headers,
		kgo.RecordHeader{Key: redriveHeaderPrefix + "group", Value: []byte(w.o.Group)},
		kgo.RecordHeader{Key: redriveHeaderPrefix + "source", Value: []byte(l.source.String())})
	return record, nil
}

// commit sends the buffered records and the progress. An interrupt does not cancel a transaction that has begun, because read_uncommitted
// consumers would receive its records twice.
func (w *redriveWriter) commit(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.metadata.timeout)
	defer cancel()
	var err error
	if len(w.records) == 0 {
		err = w.commitWithoutRecords(ctx)
	} else {
		err = w.commitWithRecords(ctx)
	}
	switch {
	case errors.Is(err, kerr.ProducerFenced), errors.Is(err, kerr.InvalidProducerEpoch):
		return fmt.Errorf("another redrive has started, or the transaction has timed out: %w", err)
	case errors.Is(err, errUnconfirmedCommit):
		return err // kgo refuses to abort it; the next redrive learns the outcome from the progress
	case err != nil:
		_ = w.producer.EndTransaction(ctx, kgo.TryAbort) // otherwise its timeout or the next redrive aborts it
		return err
	}
	w.sent += int64(len(w.records))
	w.records = nil
	w.bytes = 0
	return nil
}

func (w *redriveWriter) commitWithRecords(ctx context.Context) error {
	if err := w.producer.BeginTransaction(); err != nil {
		return err
	}
	if err := w.produce(ctx); err != nil {
		return err
	}
	if err := w.retry(ctx, w.addProgress); err != nil {
		return err
	}
	return w.endTransaction(ctx)
}

// endTransaction commits, or returns errUnconfirmedCommit if the outcome stays unknown. kgo itself repeats the request after lost
// connections and retriable errors, but not after UNKNOWN_SERVER_ERROR.
func (w *redriveWriter) endTransaction(ctx context.Context) error {
	for attempt := 1; ; attempt++ {
		err := w.producer.EndTransaction(ctx, kgo.TryCommit)
		if err == nil || isCommitRejection(err) {
			return err
		}
		if attempt == maxRedriveCommitAttempts || !errors.Is(err, kerr.UnknownServerError) {
			return fmt.Errorf("%w: %w", errUnconfirmedCommit, err)
		}
		time.Sleep(scanRetryPause)
	}
}

// isCommitRejection reports whether an error of a commit is final. kgo has then left the transaction, or requires an abort.
func isCommitRejection(err error) bool {
	code, ok := errors.AsType[*kerr.Error](err)
	return ok && !code.Retriable && !errors.Is(err, kerr.UnknownServerError) && !errors.Is(err, kerr.ConcurrentTransactions)
}

// commitWithoutRecords needs a transaction too: a plain commit is not fenced, and could rewind the progress of a later redrive. kgo
// cannot end a transaction without records, and does not learn the next epoch here, so this must be the writer's last commit.
func (w *redriveWriter) commitWithoutRecords(ctx context.Context) error {
	if err := w.retry(ctx, w.addProgress); err != nil {
		return err
	}
	return w.retry(ctx, func(ctx context.Context) error {
		producerID, epoch, err := w.producer.ProducerID(ctx)
		if err != nil {
			return err
		}
		end := &kmsg.EndTxnRequest{TransactionalID: w.id, ProducerID: producerID, ProducerEpoch: epoch, Commit: true}
		ended, err := end.RequestWith(ctx, w.producer)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(ended.ErrorCode)
	})
}

// produce returns when ctx ends. ProduceSync would wait for records whose outcome is unknown.
func (w *redriveWriter) produce(ctx context.Context) error {
	results := make(chan error, len(w.records))
	for _, record := range w.records {
		w.producer.Produce(ctx, record, func(r *kgo.Record, err error) {
			if err != nil {
				err = fmt.Errorf("produce to %s:%d: %w", r.Topic, r.Partition, err)
			}
			results <- err
		})
	}
	if err := w.producer.Flush(ctx); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	var first error
	for range w.records {
		first = firstOf(first, <-results)
	}
	return first
}

// retry repeats a step of committing the progress while its error is retriable.
func (w *redriveWriter) retry(ctx context.Context, step func(context.Context) error) error {
	for {
		err := step(ctx)
		if err == nil {
			return nil
		}
		if !kerr.IsRetriable(err) && !errors.Is(err, kerr.ConcurrentTransactions) || ctx.Err() != nil {
			return fmt.Errorf("commit the progress to group %s: %w", w.id, err)
		}
		time.Sleep(scanRetryPause)
	}
}

// addProgress adds the progress to the transaction.
func (w *redriveWriter) addProgress(ctx context.Context) error {
	producerID, epoch, err := w.producer.ProducerID(ctx)
	if err != nil {
		return err
	}
	topic, err := w.metadata.topic(ctx, w.o.From)
	if err != nil {
		return err
	}
	add := &kmsg.AddOffsetsToTxnRequest{TransactionalID: w.id, ProducerID: producerID, ProducerEpoch: epoch, Group: w.id}
	added, err := add.RequestWith(ctx, w.producer)
	if err == nil {
		err = kerr.ErrorForCode(added.ErrorCode)
	}
	if err != nil {
		return err
	}
	offsets := kmsg.TxnOffsetCommitRequestTopic{Topic: w.o.From, TopicID: topic.ID}
	for partition, offset := range w.progress {
		offsets.Partitions = append(offsets.Partitions, kmsg.TxnOffsetCommitRequestTopicPartition{Partition: partition, Offset: offset, LeaderEpoch: -1})
	}
	commit := &kmsg.TxnOffsetCommitRequest{
		TransactionalID: w.id, Group: w.id, ProducerID: producerID, ProducerEpoch: epoch, Generation: -1, Topics: []kmsg.TxnOffsetCommitRequestTopic{offsets},
	}
	committed, err := commit.RequestWith(ctx, w.producer)
	if err != nil {
		return err
	}
	for _, t := range committed.Topics {
		for _, p := range t.Partitions {
			err = firstOf(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return err
}
