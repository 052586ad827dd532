package rpc

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/fetches"
	"github.com/streambus/streambus/cli"
)

// chargedSink charges the records of a stream to its principal until they are sent.
type chargedSink struct {
	cli.RecordSink
	target cli.Target // for the stream's consumer
	memory *fetches.Reader
	polled bool // a record has arrived since the last flush
}

// charged wraps the sink of a call. The caller closes its memory.
func charged(ctx context.Context, sink cli.RecordSink) *chargedSink {
	user, _ := UserOf(ctx) // around has checked it
	s := &chargedSink{RecordSink: sink, target: target(ctx), memory: fetches.NewReader(ctx, user.Principal)}
	s.target.Options = s.memory.Options(s.target.Client)
	return s
}

// Record implements cli.RecordSink.
func (s *chargedSink) Record(r *kgo.Record) error {
	if !s.polled {
		s.polled = true
		s.memory.Polled()
	}
	return s.RecordSink.Record(r)
}

// Flush implements cli.RecordSink.
func (s *chargedSink) Flush() error {
	defer s.memory.Processed()
	s.polled = false
	return s.RecordSink.Flush()
}
