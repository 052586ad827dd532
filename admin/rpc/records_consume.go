package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/kafkaproto"
)

// Consume implements v1.RecordServiceHandler.
func (recordService) Consume(ctx context.Context, stream v1.RecordServiceConsumeServerStream) error {
	req, err := stream.Receive()
	if err != nil {
		return err
	}
	o, err := consumeOptions(req)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if req.ManualCommit {
		o.Joining = func(member *kgo.Client) { go func() { cancel(commitRequests(ctx, stream, member)) }() }
	}
	sink := charged(ctx, &consumeStream{ctx, stream})
	defer sink.memory.Close()
	_, err = cli.ReadAsMember(ctx, sink.target, o, sink)
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, io.EOF) {
		return cause
	}
	return err
}

func consumeOptions(req *v1.ConsumeRequest) (o cli.ConsumeGroupOptions, err error) {
	switch {
	case req.Group == "":
		return o, invalid("group: required in the first request")
	case len(req.Topics) == 0 || len(req.Topics) > maxNames:
		return o, invalid("topics: the first request must list between 1 and %d", maxNames)
	case len(req.Commit) > 0:
		return o, invalid("commit: not allowed in the first request")
	case req.ManualCommit && (req.Count > 0 || req.UntilEnd):
		return o, invalid("count and untilEnd cannot be used with manualCommit")
	case req.Count < 0:
		return o, invalid("count %d is negative", req.Count)
	}
	o = cli.ConsumeGroupOptions{
		ConsumeOptions: cli.NewConsumeOptions(""), Topics: req.Topics, Group: req.Group, InstanceID: req.InstanceId, Assignor: req.Assignor, NoCommit: req.ManualCommit,
	}
	o.Count, o.UntilEnd, o.ReadCommitted = req.Count, req.UntilEnd, req.ReadCommitted
	o.Start, err = startOf(req.From)
	return o, err
}

// consumeStream sends records. It is a cli.RecordSink.
type consumeStream struct {
	ctx    context.Context
	stream v1.RecordServiceConsumeServerStream
}

// Record implements cli.RecordSink.
func (s *consumeStream) Record(r *kgo.Record) error {
	return s.stream.Send(&v1.ConsumeResponse{Record: recordMessage(r)})
}

// Flush implements cli.RecordSink.
func (s *consumeStream) Flush() error { return flush(s.ctx) }

// commitRequests commits what a client says until it ends the stream. It returns why it ends.
func commitRequests(ctx context.Context, stream v1.RecordServiceConsumeServerStream, member *kgo.Client) error {
	for {
		req, err := stream.Receive()
		if err != nil {
			return err
		}
		offsets := map[string]map[int32]kgo.EpochOffset{}
		for _, c := range req.Commit {
			if c.Offset < 0 || c.Topic == "" {
				return invalid("commit: invalid position: topic %.60q, partition %d, offset %d", c.Topic, c.Partition, c.Offset)
			}
			if offsets[c.Topic] == nil {
				offsets[c.Topic] = map[int32]kgo.EpochOffset{}
			}
			offsets[c.Topic][c.Partition] = kgo.EpochOffset{Epoch: -1, Offset: c.Offset}
		}
		if len(offsets) == 0 {
			return invalid("commit: required in every request after the first")
		}
		if err := commit(ctx, member, offsets); err != nil {
			return err
		}
	}
}

// commit returns when the coordinator has answered.
func commit(ctx context.Context, member *kgo.Client, offsets map[string]map[int32]kgo.EpochOffset) (err error) {
	member.CommitOffsetsSync(ctx, offsets, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, failed error) {
		if err = failed; err != nil {
			return
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != 0 && err == nil {
					err = fmt.Errorf("commit %s:%d: %w", t.Topic, p.Partition, kafkaproto.ErrorForCode(p.ErrorCode))
				}
			}
		}
	})
	return err
}
