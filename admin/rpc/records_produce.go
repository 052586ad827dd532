package rpc

import (
	"context"
	"errors"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/delivery"
)

const (
	maxRecords  = 1000 // in one request
	maxInFlight = 1000 // records of a stream without an acknowledgement
)

// ErrInputStopped ends a produce stream, as the error of Receive or the cause of its context. The failed records determine the call's error code.
var ErrInputStopped = invalid("the rest of the body was not read, because its first records failed")

// Produce implements v1.RecordServiceHandler.
func (recordService) Produce(ctx context.Context, req *v1.ProduceRequest) (*v1.ProduceResponse, error) {
	if len(req.Records) == 0 || len(req.Records) > maxRecords {
		return nil, invalid("records: expected between 1 and %d per request, got %d", maxRecords, len(req.Records))
	}
	records := make([]*kgo.Record, len(req.Records))
	for i, m := range req.Records {
		r, err := recordToWrite(m, req.Topic)
		if err != nil {
			return nil, err
		}
		records[i] = r
	}
	resp := &v1.ProduceResponse{Records: make([]*v1.Acknowledgement, len(records))}
	var outcome produceOutcome
	budget.Of(ctx).Yield()
	producer(ctx).Produce(ctx, records, func(number int64, r *kgo.Record, err error) {
		resp.Records[number] = acknowledgement(number, r, err)
		outcome.add(number, err)
	})
	switch {
	case outcome.stored > 0:
		return resp, nil
	case len(records) == 1:
		return nil, outcome.example
	}
	return nil, outcome.err()
}

// Produce writes records as the user of a context, for requests other than RPCs. It returns an error or nil for each record, and sets the
// partition and offset of those that are acknowledged. If err is not nil, nothing was written.
func (s *Server) Produce(ctx context.Context, records []*kgo.Record) (results []error, err error) {
	user, err := UserOf(ctx)
	if err != nil {
		return nil, err
	}
	c, release, err := s.clients.acquire(user.Client)
	if err != nil {
		return nil, err
	}
	defer release()
	results = make([]error, len(records))
	budget.Of(ctx).Yield()
	c.producer.Produce(ctx, records, func(number int64, _ *kgo.Record, err error) { results[number] = err })
	return results, nil
}

func acknowledgement(number int64, r *kgo.Record, err error) *v1.Acknowledgement {
	a := &v1.Acknowledgement{Number: number, Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp.UnixMilli()}
	if err != nil {
		a.Error = detailOf(err)
	}
	return a
}

// ProduceStream implements v1.RecordServiceHandler.
func (recordService) ProduceStream(ctx context.Context, stream v1.RecordServiceProduceStreamServerStream) error {
	s := newProduceStream(ctx, maxInFlight, stream.Receive, stream.Send)
	next := func() (*kgo.Record, error) {
		m, err := s.next()
		if err != nil {
			return nil, err
		}
		return recordToWrite(m, "")
	}
	return s.run(next, func(number int64, r *kgo.Record, err error) { s.ready <- acknowledgement(number, r, err) }, func() {})
}

// produceStream receives messages of type M, and sends an acknowledgement of type A for each. A message holds a slot from before it is received
// until its acknowledgement was sent, so a client that doesn't read them can't write without end.
type produceStream[M, A any] struct {
	ctx     context.Context
	fail    context.CancelCauseFunc
	receive func() (*M, error)
	send    func(*A) error
	slots   chan struct{}
	ready   chan *A
}

func newProduceStream[M, A any](ctx context.Context, slots int, receive func() (*M, error), send func(*A) error) *produceStream[M, A] {
	s := &produceStream[M, A]{receive: receive, send: send, slots: make(chan struct{}, slots), ready: make(chan *A, slots)}
	s.ctx, s.fail = context.WithCancelCause(withDeferredFlush(ctx))
	return s
}

// run writes the records that next returns. It calls result for each and then finish, which put acknowledgements into s.ready.
// It fails if any record has.
func (s *produceStream[M, A]) run(next func() (*kgo.Record, error), result delivery.Result, finish func()) error {
	defer s.fail(nil)
	var sending sync.WaitGroup
	sending.Go(s.acknowledge)
	failedTopics := map[string]bool{} // each costs the brokers several lookups
	var outcome produceOutcome
	err := producer(s.ctx).Stream(s.ctx, next, func(number int64, r *kgo.Record, err error) {
		outcome.add(number, err)
		result(number, r, err)
		if err != nil {
			if failedTopics[r.Topic] = true; len(failedTopics) > maxNames {
				s.fail(limitError("records for more than %d topics have failed on this stream", maxNames))
			}
		}
	})
	finish()
	close(s.ready)
	sending.Wait()
	if cause := context.Cause(s.ctx); cause != nil && !errors.Is(cause, ErrInputStopped) {
		return outcome.interrupted(cause)
	}
	if err != nil && outcome.failed == 0 {
		return outcome.interrupted(err)
	}
	return errors.Join(outcome.err(), err)
}

// next waits for a slot, and then for a message.
func (s *produceStream[M, A]) next() (*M, error) {
	select {
	case s.slots <- struct{}{}:
		return s.receive()
	case <-s.ctx.Done():
		return nil, context.Cause(s.ctx)
	}
}

func (s *produceStream[M, A]) acknowledge() {
	broken := false
	for ack := range s.ready {
		if !broken {
			err := s.send(ack)
			if err == nil && len(s.ready) == 0 {
				err = flush(s.ctx)
			}
			if err != nil {
				broken = true
				s.fail(err)
			}
		}
		<-s.slots
	}
}
