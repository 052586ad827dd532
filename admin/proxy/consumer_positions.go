package proxy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

// seekBody may have metadata, which a seek does not store, in Kafka's consumer either.
type seekBody struct {
	Offsets    []offsetBody    `json:"offsets"`
	Timestamps []timestampBody `json:"timestamps"`
}

func (b *seekBody) check() error {
	return cmp.Or(checkPartitions("offsets", b.Offsets), checkPartitions("timestamps", b.Timestamps))
}

type timestampBody struct {
	partitionBody
	Timestamp json.RawMessage `json:"timestamp"`
	Metadata  string          `json:"metadata"`
}

func (t timestampBody) validate() error {
	_, err := t.millis()
	return cmp.Or(t.partitionBody.validate(), err)
}

// millis parses the timestamp as Jackson parses an Instant: a time in RFC 3339, or seconds since the epoch.
func (t timestampBody) millis() (int64, error) {
	text := strings.Trim(string(t.Timestamp), `"`)
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return max(at.UnixMilli(), 0), nil
	}
	// The upper limit also rejects milliseconds, which would silently seek to the end.
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && seconds >= 0 && seconds*1000 <= float64(maxTimestamp) {
		return int64(math.Round(seconds * 1000)), nil
	}
	return 0, errors.New("timestamp must be a time such as 2030-01-31T12:00:00Z, or seconds since the epoch")
}

func (c *consumer) seek(r *http.Request) (any, error) {
	var body seekBody
	if err := readBody(r, &body, false); err != nil {
		return nil, err
	}
	if c.reading == nil {
		return nil, errNotReading
	}
	to := map[delivery.TopicPartition]int64{}
	for i, o := range body.Offsets {
		if o.Offset.value < 0 {
			return nil, unprocessable("offsets[%d].offset is negative", i)
		}
		to[o.key()] = o.Offset.value
	}
	times := map[delivery.TopicPartition]int64{}
	for i, t := range body.Timestamps {
		if _, ok := to[t.key()]; ok {
			return nil, unprocessable("the partition of timestamps[%d] is also in offsets", i)
		}
		times[t.key()], _ = t.millis() // validated
	}
	if err := c.offsetsForTimes(r.Context(), times, to); err != nil {
		return nil, err
	}
	return nil, c.reading.seek(r.Context(), to)
}

// offsetsForTimes adds to offsets the first record of each partition at or after its time, or else the partition's end.
func (c *consumer) offsetsForTimes(ctx context.Context, times, offsets map[delivery.TopicPartition]int64) error {
	if len(times) == 0 {
		return nil
	}
	assigned := map[delivery.TopicPartition]bool{}
	for _, p := range c.reading.Assignment() {
		assigned[p] = true
	}
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for p, millis := range times {
		if !assigned[p] {
			return &delivery.NotAssignedError{TopicPartition: p}
		}
		entry := kmsg.NewListOffsetsRequestTopicPartition()
		entry.Partition = p.Partition
		entry.Timestamp = millis
		byTopic[p.Topic] = append(byTopic[p.Topic], entry)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	if c.settings.readCommitted {
		req.IsolationLevel = 1
	}
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: partitions})
	}
	ctx, cancel := context.WithTimeout(ctx, maxTimeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, c.reading.Client())
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return fmt.Errorf("%s, partition %d: %w", t.Topic, p.Partition, kafkaproto.ErrorForCode(p.ErrorCode))
			}
			offsets[delivery.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = max(p.Offset, delivery.Latest)
		}
	}
	return nil
}

func (c *consumer) seekToBeginning(r *http.Request) (any, error) {
	return nil, c.seekTo(r, delivery.Earliest)
}

func (c *consumer) seekToEnd(r *http.Request) (any, error) { return nil, c.seekTo(r, delivery.Latest) }

// seekTo moves the listed partitions. As with the Java consumer, an empty list means all assigned ones.
func (c *consumer) seekTo(r *http.Request, offset int64) error {
	var body partitionsBody
	if err := readBody(r, &body, false); err != nil {
		return err
	}
	if c.reading == nil {
		return errNotReading
	}
	partitions := body.distinct()
	if len(partitions) == 0 {
		if partitions = c.reading.Assignment(); len(partitions) == 0 {
			return illegalState("No current assignment: poll until the consumer has partitions")
		}
	}
	to := make(map[delivery.TopicPartition]int64, len(partitions))
	for _, p := range partitions {
		to[p] = offset
	}
	return c.reading.seek(r.Context(), to)
}

func (s *session) seek(ctx context.Context, to map[delivery.TopicPartition]int64) error {
	budget.Of(ctx).Yield()
	s.settle(ctx)
	if err := s.Seek(ctx, to); err != nil {
		return err
	}
	for p := range to {
		delete(s.last.first, p)
	}
	return nil
}
