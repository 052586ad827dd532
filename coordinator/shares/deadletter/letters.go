// Package deadletter writes the dead-letter queue of share groups (KIP-1191). For each record that was rejected or reached
// the delivery limit, it writes a dead letter: a record in the group's configured topic. Package leader calls Send. As
// in Kafka, a write that still fails after retries is logged and dropped.
//
// Read letters.go, then produce.go.
package deadletter

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Each batch is attempted up to maxAttempts times, with exponential backoff.
const (
	maxAttempts    = 5
	initialBackoff = time.Second
	maxBackoff     = 30 * time.Second
)

// downloadTimeout limits the wait for a record that is only in tiered storage.
const downloadTimeout = 30 * time.Second

// Sender writes dead-letter records. All fields except Written must be set before the first call.
type Sender struct {
	Clock  env.Clock
	NodeID int32
	Config *config.Config
	// Image returns this node's latest metadata image.
	Image func() *controller.Image
	// Peers sends requests to other nodes. It is a interbroker.Pool.
	Peers interface {
		Do(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, error)
	}
	Partitions *partition.Manager
	// Submit sends a command to the active controller.
	Submit func(ctx context.Context, c controller.Command) (any, error)
	// Ending is canceled when this node shuts down. The next partition leader repeats unfinished writes.
	Ending context.Context
	Logger *slog.Logger
	// Written is called for each batch that was written or dropped. It may be nil.
	Written func(records int, err error)
}

// Send writes the dead-letter records for a range in a new goroutine. It calls done when all have been written or
// dropped, unless Ending is canceled first.
func (s *Sender) Send(k shares.Key, from *partition.Partition, l delivery.Letter, done func()) {
	go func() {
		for next := l.First; next <= l.Last; {
			b := newLetterBatch(s, k, from, &l, next)
			if s.Ending.Err() != nil { // the batch may lack copies
				return
			}
			err := s.write(b)
			if s.Ending.Err() != nil {
				return
			}
			if err != nil {
				s.Logger.Warn("cannot write dead-letter records, dropping them", "group", k.Group, "topic", from.TopicName(), "partition", k.Partition, "first", int64(next), "records", b.builder.Count(), "error", err)
			}
			if s.Written != nil {
				s.Written(b.builder.Count(), err)
			}
			next = b.next
		}
		done()
	}()
}

// letterBatch is one batch of dead-letter records.
type letterBatch struct {
	key     shares.Key
	builder *kafkaproto.Builder
	next    kafkaproto.Offset // first source offset that it does not cover
}

// headerBytes is an upper bound for the size of a dead-letter record's headers, excluding the group and topic names.
const headerBytes = 300

// newLetterBatch builds as many dead-letter records as fit into one batch of the dead-letter topic, starting at source
// offset next.
func newLetterBatch(s *Sender, k shares.Key, from *partition.Partition, l *delivery.Letter, next kafkaproto.Offset) *letterBatch {
	set := s.Image().Config(controller.GroupConfig, k.Group)
	b := &letterBatch{key: k, builder: kafkaproto.NewBuilder(), next: next}
	maxBytes := 1 << 20
	if topic, err := s.Config.StoredTopic(s.Image().Config(controller.TopicConfig, config.GroupText(set, topicKey))); err == nil {
		maxBytes = topic.MaxMessageBytes
	}
	copies := config.GroupText(set, "errors.deadletterqueue.copy.record.enable") == "true"
	source := sourceReader{s: s, from: from, last: l.Last}
	now := kafkaproto.Timestamp(s.Clock.Now().UnixMilli())
	head := headerBytes + len(k.Group) + len(from.TopicName())
	var omitted []kafkaproto.Offset
	for ; b.next <= l.Last; b.next++ {
		var r kafkaproto.Record
		if copies {
			r = source.at(b.next)
		}
		size := head + len(r.Key) + len(r.Value)
		tooLarge := size > head && size+kafkaproto.BatchHeaderLen > maxBytes // even alone
		if tooLarge {
			r.Key, r.Value, size = nil, nil, head
		}
		if b.builder.Count() > 0 && kafkaproto.BatchHeaderLen+b.builder.Len()+size > maxBytes {
			break
		}
		if tooLarge {
			omitted = append(omitted, b.next)
		}
		b.builder.Append(kafkaproto.Record{Timestamp: now, Key: r.Key, Value: r.Value, Headers: []kafkaproto.Header{
			header("topic", from.TopicName()), header("partition", strconv.Itoa(int(k.Partition))), header("offset", strconv.FormatInt(int64(b.next), 10)),
			header("group", k.Group), header("delivery.count", strconv.Itoa(int(l.Count))), header("message", causes[l.Cause]),
		}})
	}
	if len(omitted) > 0 {
		s.Logger.Warn("records are too large for the dead-letter topic, writing dead-letter records without copies",
			"group", k.Group, "topic", from.TopicName(), "partition", k.Partition, "first", int64(omitted[0]), "records", len(omitted),
			"dead_letter_topic", config.GroupText(set, topicKey), "max_message_bytes", maxBytes)
	}
	if source.err != nil {
		s.Logger.Warn("cannot read the original records, writing dead-letter records without copies",
			"group", k.Group, "topic", from.TopicName(), "partition", k.Partition, "first", int64(next), "error", source.err)
	}
	return b
}

// causes holds the texts for the message header. The first two are Kafka's.
var causes = map[delivery.Cause]string{
	delivery.Rejected:  "Offset rejected by client.",
	delivery.TooOften:  "Offset delivery count exceeded the threshold.",
	delivery.Malformed: "Offset is in a malformed batch.",
}

func header(name, value string) kafkaproto.Header {
	return kafkaproto.Header{Key: "__dlq.errors." + name, Value: []byte(value)}
}

// sourceReader reads the original records that are copied into dead letters.
type sourceReader struct {
	s    *Sender
	from interface {
		Read(partition.ReadRequest) partition.ReadResult
		Wait(*partition.Waiter)
		Unwait(*partition.Waiter)
	}
	last    kafkaproto.Offset // last offset that will be requested
	next    kafkaproto.Offset // first offset that has not been read
	records map[kafkaproto.Offset]kafkaproto.Record
	err     error // why records are missing
}

// at returns the key and value at an offset, or an empty record if it cannot be read. Offsets must be requested in
// ascending order.
func (o *sourceReader) at(offset kafkaproto.Offset) kafkaproto.Record {
	if offset >= o.next {
		o.err = cmp.Or(o.read(offset), o.err)
	}
	return o.records[offset]
}

// read loads the batch that contains offset. If it cannot be fetched, all remaining records are treated as missing.
func (o *sourceReader) read(offset kafkaproto.Offset) error {
	o.next, o.records = o.last+1, map[kafkaproto.Offset]kafkaproto.Record{}
	batches, err := o.awaitBatch(offset)
	if err != nil {
		return err
	}
	batch, _, err := kafkaproto.NextBatch(batches)
	if err != nil {
		return err
	}
	err = kafkaproto.RecordsWithoutHeaders(batch, func(r kafkaproto.Record) error {
		if r.Offset >= offset && r.Offset <= o.last {
			o.records[r.Offset] = kafkaproto.Record{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
		}
		return nil
	})
	o.next = batch.NextOffset() // the batches after an unreadable one can be read
	return err
}

// awaitBatch returns the batch at an offset. A read is empty while tiered storage downloads it.
func (o *sourceReader) awaitBatch(offset kafkaproto.Offset) ([]byte, error) {
	arrived := make(chan struct{}, 1)
	waiter := partition.NewWaiter(func() { arrived <- struct{}{} }) // fires once per Arm
	o.from.Wait(waiter)
	defer o.from.Unwait(waiter)
	timeout := o.s.Clock.NewTimer(downloadTimeout)
	defer timeout.Stop()
	for overdue := false; ; {
		res := o.from.Read(partition.ReadRequest{
			Offset: offset, MaxBytes: 1, MinOneBatch: true, CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch, LastFetchedEpoch: kafkaproto.NoLeaderEpoch, ReplicaID: -1,
			Undelayed: true, // the delivery delay may have been raised since the record was delivered
		})
		if res.Read == nil {
			return nil, res.Err
		}
		downloading := res.Read.Bytes == 0 && res.Read.Next == offset
		batches, err := res.Read.Append(nil)
		res.Read.Release()
		if !downloading {
			return batches, err
		}
		if overdue {
			return nil, kafkaproto.ErrRequestTimedOut
		}
		select {
		case <-arrived:
			waiter.Arm()
		case <-timeout.C():
			overdue = true
		case <-o.s.Ending.Done():
			overdue = true
		}
	}
}
