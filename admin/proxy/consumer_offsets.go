package proxy

import (
	"cmp"
	"context"
	"math"
	"net/http"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

type commitBody struct {
	Offsets    []offsetBody `json:"offsets"`
	Partitions []offsetBody `json:"partitions"` // Redpanda's
}

func (b *commitBody) check() error {
	if b.Offsets != nil && b.Partitions != nil {
		return unprocessable("offsets and partitions are mutually exclusive")
	}
	return cmp.Or(checkPartitions("offsets", b.Offsets), checkPartitions("partitions", b.Partitions))
}

// positions returns the offsets to store. Redpanda's list always has those of the next records.
func (c *consumer) positions(b *commitBody) ([]delivery.Position, error) {
	list := b.Partitions
	if b.Offsets != nil {
		list = b.Offsets
	}
	positions := make([]delivery.Position, len(list))
	for i, o := range list {
		added := int64(0)
		if b.Offsets != nil && c.settings.dialect.isProcessed(o.Offset.value) {
			added = 1
		}
		if o.Offset.value < -added || o.Offset.value == math.MaxInt64 {
			return nil, unprocessable("offset %d of %s-%d is out of range", o.Offset.value, o.Topic, o.Partition.value)
		}
		if err := checkLength("metadata", o.Metadata, budget.MaxStringBytes); err != nil {
			return nil, err
		}
		positions[i] = delivery.Position{TopicPartition: o.key(), Offset: o.Offset.value + added, Metadata: o.Metadata}
	}
	return positions, nil
}

// commit stores the offsets of the body, or without a list the positions of all partitions. It waits for the result even with async=true,
// as Confluent's proxy does for a list.
func (c *consumer) commit(r *http.Request) (any, error) {
	var body commitBody
	if _, err := queryBool(r, "async"); err != nil {
		return nil, err
	}
	if err := readBody(r, &body, true); err != nil {
		return nil, err
	}
	s := c.reading
	if s == nil {
		return nil, errNotReading
	}
	budget.Of(r.Context()).Yield()
	s.settle(r.Context())
	positions, err := c.positions(&body)
	if err != nil {
		return nil, err
	}
	if body.Offsets == nil && body.Partitions == nil {
		return []any{}, s.commitAll(r.Context())
	}
	for _, p := range positions {
		delete(s.last.first, p.TopicPartition)
	}
	return []any{}, s.Commit(r.Context(), positions...)
}

// commitAll fails if a partition of the last response was lost since, because its records will be delivered again. It commits the others.
func (s *session) commitAll(ctx context.Context) error {
	lost := s.last.first
	s.last = returned{}
	for _, p := range s.Positions() {
		delete(lost, p.TopicPartition)
	}
	s.ConfirmAll()
	if err := s.Flush(ctx); err != nil {
		return err
	}
	for p := range lost {
		return illegalState("partition %s-%d was lost after the last poll, so its records were not committed", p.Topic, p.Partition)
	}
	return nil
}

type committedOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata"`
}

func (c *consumer) committed(r *http.Request) (any, error) {
	var body partitionsBody
	if err := readBody(r, &body, true); err != nil {
		return nil, err
	}
	if len(body.Partitions) == 0 {
		return nil, errNoPartition
	}
	found, err := c.fetchCommitted(r.Context(), body.distinct()) // a repeated partition would repeat its metadata in the response
	return map[string]any{"offsets": found}, err
}

// fetchCommitted returns the group's offsets. It omits the partitions without one.
func (c *consumer) fetchCommitted(ctx context.Context, partitions []delivery.TopicPartition) ([]committedOffset, error) {
	target, release, err := c.server.api.Target(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = c.key.group
	for _, p := range partitions {
		t := kmsg.NewOffsetFetchRequestTopic()
		t.Topic, t.Partitions = p.Topic, []int32{p.Partition}
		req.Topics = append(req.Topics, t)
	}
	ctx, cancel := context.WithTimeout(ctx, target.Timeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, target.Client)
	if err != nil {
		return nil, err
	}
	if resp.ErrorCode != 0 {
		return nil, kafkaproto.ErrorForCode(resp.ErrorCode)
	}
	found := []committedOffset{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return nil, kafkaproto.ErrorForCode(p.ErrorCode)
			}
			if p.Offset >= 0 {
				row := committedOffset{Topic: t.Topic, Partition: p.Partition, Offset: p.Offset}
				if p.Metadata != nil {
					row.Metadata = *p.Metadata
				}
				found = append(found, row)
			}
		}
	}
	return found, nil
}
