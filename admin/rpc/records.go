package rpc

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/admin/operations"
)

type recordService struct{ s *Server }

// recordMessage converts a fetched record to a message, which shares the record's bytes.
func recordMessage(r *kgo.Record) *v1.Record {
	timestamp, kind := r.Timestamp.UnixMilli(), "CreateTime"
	if r.Attrs.TimestampType() == 1 {
		kind = "LogAppendTime"
	}
	m := &v1.Record{Topic: r.Topic, Partition: &r.Partition, Offset: &r.Offset, Timestamp: &timestamp, TimestampType: &kind, Key: r.Key, Value: r.Value}
	if r.LeaderEpoch >= 0 {
		m.LeaderEpoch = &r.LeaderEpoch
	}
	m.Headers = headerMessages(r.Headers)
	return m
}

func headerMessages(headers []kgo.RecordHeader) (out []*v1.Header) {
	for _, h := range headers {
		out = append(out, &v1.Header{Key: append([]byte{}, h.Key...), Value: h.Value})
	}
	return out
}

func headersToWrite(headers []*v1.Header) (out []kgo.RecordHeader) {
	for _, h := range headers {
		out = append(out, kgo.RecordHeader{Key: string(h.GetKey()), Value: h.GetValue()})
	}
	return out
}

// recordToWrite converts a message to a record. topic is the default topic.
func recordToWrite(m *v1.Record, topic string) (*kgo.Record, error) {
	r := &kgo.Record{Topic: m.Topic, Partition: -1, Key: m.Key, Value: m.Value, Headers: headersToWrite(m.Headers)}
	if r.Topic == "" {
		r.Topic = topic
	}
	if r.Topic == "" {
		return nil, invalid("topic: required for every record")
	}
	if err := checkTopicLength(r.Topic); err != nil {
		return nil, err
	}
	if m.Partition != nil {
		if r.Partition = *m.Partition; r.Partition < 0 {
			return nil, invalid("partition %d is negative", r.Partition)
		}
	}
	if m.Timestamp != nil {
		r.Timestamp = time.UnixMilli(*m.Timestamp)
	}
	return r, checkRecord(r, m, m.Headers)
}

// checkRecord checks a record to be written, and the message that it was made of.
func checkRecord(r *kgo.Record, m proto.Message, headers []*v1.Header) error {
	if err := delivery.CheckTimestamp(r); err != nil {
		return invalid("%v", err)
	}
	for _, h := range headers {
		if err := checkKnownFields(h.ProtoReflect()); err != nil {
			return err
		}
	}
	return checkKnownFields(m.ProtoReflect())
}

func recordSize(r *kgo.Record) int {
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	return size
}

// startOf parses a consumer's start position: a keyword, an offset, or a time.
func startOf(from string) (operations.Start, error) {
	if from == "" {
		from = "earliest"
	}
	start, err := operations.ParseStart(from)
	if err == nil {
		return start, nil
	}
	start, err = operations.StartAtTime(from, time.Now().UTC())
	if err != nil {
		return start, invalid("from: %.60q must be one of earliest, latest, an offset, -N, a time such as 2026-01-31T12:00:00Z, or a duration ago such as 15m", from)
	}
	return start, nil
}

// DeleteRecords implements v1.RecordServiceHandler.
func (recordService) DeleteRecords(ctx context.Context, req *v1.DeleteRecordsRequest) (*v1.DeleteRecordsResponse, error) {
	if err := checkNames("topic", []string{req.Topic}); err != nil {
		return nil, err
	}
	if (len(req.Offsets) > 0) == (req.Before != "") {
		return nil, invalid("specify exactly one of offsets, before")
	}
	o := operations.DeleteRecordsOptions{Topic: req.Topic, Offsets: req.Offsets, DryRun: req.DryRun}
	if req.Before != "" {
		var err error
		o.Before, err = operations.ParseBefore(req.Before, time.Now().UTC())
		if err != nil {
			return nil, err
		}
	}
	for partition, offset := range o.Offsets {
		if partition < 0 || offset < -1 {
			return nil, invalid("offsets: %d:%d is negative", partition, offset)
		}
	}
	deleted, err := operations.DeleteRecords(ctx, target(ctx), o)
	if deleted == nil {
		return nil, err
	}
	failed := 0
	for _, p := range deleted.Partitions {
		if p.Error != "" {
			failed++
		}
	}
	if err != nil && failed == len(deleted.Partitions) {
		return nil, err
	}
	return toResponse(&v1.DeleteRecordsResponse{Errors: errorsOf(err)}, deleted)
}

type flushKey struct{}

// WithFlush returns a context for a stream whose responses are buffered. The stream calls flush to send them whenever it becomes idle.
func WithFlush(ctx context.Context, flush func() error) context.Context {
	return context.WithValue(ctx, flushKey{}, flush)
}

// withDeferredFlush makes a gRPC stream buffer its messages like those of package rest. It would otherwise write each by itself.
func withDeferredFlush(ctx context.Context) context.Context {
	if request := budget.Of(ctx); request != nil && ctx.Value(flushKey{}) == nil {
		return WithFlush(ctx, request.DeferFlushes())
	}
	return ctx
}

func flush(ctx context.Context) error {
	if f, ok := ctx.Value(flushKey{}).(func() error); ok {
		return f()
	}
	return nil
}
