package operations

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ReadAsSharer passes records to a sink as a member of a share group (KIP-932) until Count is reached, or until ctx ends, which is an error
// only with Count. It accepts the records that the sink has taken. A group config sets the start offset of a new group.
func ReadAsSharer(ctx context.Context, t Target, o MemberOptions, to RecordSink) (_ ConsumeSummary, err error) {
	ctx, t, finish := watchLogin(ctx, t)
	defer func() { err = finish(err) }()
	o.UntilEnd = false
	s := &shareConsumer{o: o, to: to}
	if err := checkTopics(ctx, t, o); err != nil {
		return s.summary, err
	}
	for !s.finished() {
		if err := s.join(ctx, t); err != nil {
			return s.summary, err
		}
		if ctx.Err() != nil && !s.finished() {
			return s.summary, interruption(ctx, o.ReadOptions, s.summary)
		}
	}
	return s.summary, nil
}

// join consumes as a member until Count is reached, or until a fetch could acquire more records than are still needed. Releasing the
// surplus would count toward the group's delivery limit, although those records were never processed.
func (s *shareConsumer) join(ctx context.Context, t Target) error {
	opts := []kgo.Opt{kgo.ShareGroup(s.o.Group), kgo.ConsumeTopics(s.o.Topics...), kgo.FetchMaxWait(500 * time.Millisecond), kgo.ShareAckCallback(s.acknowledged)}
	if s.maxRecords = maxShareRecords; s.o.Count > 0 {
		s.maxRecords = min(s.maxRecords, s.o.Count-s.summary.Records)
		opts = append(opts, kgo.ShareMaxRecords(int32(s.maxRecords)), kgo.ShareMaxRecordsStrict())
	}
	client, err := t.connect(ctx, opts...)
	if err != nil {
		return err
	}
	s.client = client
	err = s.run(ctx)
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		err = nil
	}
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), t.timeout())
	defer cancel()
	err = errors.Join(err, client.FlushAcks(end))
	client.Close()
	return errors.Join(err, s.ackErr)
}

func (s *shareConsumer) finished() bool { return s.o.Count > 0 && s.summary.Records >= s.o.Count }

type shareConsumer struct {
	o          MemberOptions
	client     *kgo.Client
	to         RecordSink
	summary    ConsumeSummary
	maxRecords int64 // per fetch
	ackErr     error // the first failed acknowledgement; kgo's callback may set it until FlushAcks returns
}

func (s *shareConsumer) acknowledged(_ *kgo.Client, results kgo.ShareAckResults) {
	for _, r := range results {
		if r.Err != nil && s.ackErr == nil {
			s.ackErr = fmt.Errorf("acknowledge records of %s, partition %d, which may be redelivered: %w", r.Topic, r.Partition, r.Err)
		}
	}
}

// maxShareRecords is how many records are printed before they are acknowledged.
const maxShareRecords int64 = 500

func (s *shareConsumer) run(ctx context.Context) error {
	for s.o.Count == 0 || s.o.Count-s.summary.Records >= s.maxRecords && !s.finished() {
		fetches := s.client.PollRecords(ctx, int(s.maxRecords))
		if ctx.Err() != nil {
			s.client.MarkAcks(kgo.AckRelease)
			return ctx.Err()
		}
		if err := s.deliver(fetches); err != nil {
			s.client.MarkAcks(kgo.AckRelease)
			return err
		}
		for _, e := range fetches.Errors() {
			if err := fatalInGroup(e); err != nil {
				return fmt.Errorf("consume as member of share group %s: %w", s.o.Group, err)
			}
		}
	}
	return nil
}

// fatalInGroup reports whether an error is permanent. The others go away when kgo joins the group again.
func fatalInGroup(e kgo.FetchError) error {
	if errors.Is(e.Err, context.DeadlineExceeded) {
		return nil
	}
	var session *kgo.ErrGroupSession
	if !errors.As(e.Err, &session) {
		return fmt.Errorf("%s, partition %d: %w", e.Topic, e.Partition, e.Err)
	}
	var code *kerr.Error
	if !errors.As(session.Err, &code) || code.Retriable {
		return nil
	}
	switch code {
	case kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress:
		return nil
	}
	return session.Err
}

func (s *shareConsumer) deliver(fetches kgo.Fetches) error {
	for it := fetches.RecordIter(); !it.Done(); {
		r := it.Next()
		if err := s.to.Record(r); err != nil {
			return err
		}
		s.summary.Records++
		s.summary.Bytes += int64(len(r.Key) + len(r.Value))
	}
	if err := s.to.Flush(); err != nil {
		return err
	}
	s.client.MarkAcks(kgo.AckAccept)
	return nil
}
