package rpc

import (
	"cmp"
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/cli"
)

const (
	maxRecords  = 1000 // in one request
	maxInFlight = 1000 // records of a stream without an acknowledgement
)

func produceOptions(topic string) cli.ProduceOptions {
	o := cli.NewProduceOptions(topic)
	o.Timeout = requestTime
	return o
}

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
	var failed []error
	o := produceOptions(req.Topic)
	o.PerRecord = func(p cli.ProducedRecord) {
		resp.Records[p.Number] = acknowledgement(p)
		if p.Err != nil {
			failed = append(failed, p.Err)
		}
	}
	budget.Of(ctx).Yield()
	_, err := cli.ProduceRecords(context.WithoutCancel(ctx), target(ctx), o, cli.Each(records))
	if err == nil && len(failed) == len(records) {
		err = failed[0]
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func acknowledgement(p cli.ProducedRecord) *v1.Acknowledgement {
	a := &v1.Acknowledgement{Number: p.Number, Topic: p.Topic, Partition: p.Partition, Offset: p.Offset, Timestamp: p.Timestamp}
	if p.Err != nil {
		a.Error = detailOf(p.Err)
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
	return s.run(next, func(p cli.ProducedRecord) { s.ready <- acknowledgement(p) })
}

// produceStream receives messages of type M, and sends an acknowledgement of type A for each. A message holds a slot from before it is received
// until its acknowledgement was sent, so a client that doesn't read them can't write without end, and the Kafka client never waits for it.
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
	s.ctx, s.fail = context.WithCancelCause(ctx)
	return s
}

// run writes the records that next returns. answered is called for each, and puts acknowledgements into s.ready.
func (s *produceStream[M, A]) run(next func() (*kgo.Record, error), answered func(cli.ProducedRecord)) error {
	defer s.fail(nil)
	var sending sync.WaitGroup
	sending.Go(s.acknowledge)
	o := produceOptions("")
	o.Input = cli.InputJSON
	failedTopics := map[string]bool{} // the Kafka client keeps state for each, even if it does not exist
	o.PerRecord = func(p cli.ProducedRecord) {
		answered(p)
		if p.Err != nil {
			if failedTopics[p.Topic] = true; len(failedTopics) > maxNames {
				s.fail(limitError("records for more than %d topics have failed on this stream", maxNames))
			}
		}
	}
	_, err := cli.ProduceRecords(s.ctx, target(s.ctx), o, next)
	close(s.ready)
	sending.Wait()
	return cmp.Or(context.Cause(s.ctx), err)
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
