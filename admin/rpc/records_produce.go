package rpc

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/cli"
)

const (
	mostRecords  = 1000 // in one request
	mostInFlight = 1000 // records of a stream without an acknowledgement
)

func produceOptions(topic string) cli.ProduceOptions {
	o := cli.NewProduceOptions(topic)
	o.Timeout = requestTime
	return o
}

// Produce implements v1.RecordServiceHandler.
func (recordService) Produce(ctx context.Context, req *v1.ProduceRequest) (*v1.ProduceResponse, error) {
	if len(req.Records) == 0 || len(req.Records) > mostRecords {
		return nil, invalid("records: a request has between 1 and %d, and this one %d", mostRecords, len(req.Records))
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
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	acks := &acknowledger{stream: stream, ctx: ctx, fail: cancel, slots: make(chan struct{}, mostInFlight), ready: make(chan *v1.Acknowledgement, mostInFlight)}
	acks.sending.Go(acks.send)
	o := produceOptions("")
	o.Input, o.PerRecord = cli.InputJSON, acks.take
	_, err := cli.ProduceRecords(ctx, target(ctx), o, func() (*kgo.Record, error) {
		select {
		case acks.slots <- struct{}{}:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		m, err := stream.Receive()
		if err != nil {
			if errors.Is(err, io.EOF) {
				err = io.EOF
			}
			return nil, err
		}
		return recordToWrite(m, "")
	})
	close(acks.ready)
	acks.sending.Wait()
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// acknowledger sends acknowledgements. Each record holds a slot from before it is received until its acknowledgement was sent, so a client
// that doesn't read them can't write without end, and the Kafka client never waits for it.
type acknowledger struct {
	stream  v1.RecordServiceProduceStreamServerStream
	ctx     context.Context
	fail    context.CancelCauseFunc
	slots   chan struct{}
	ready   chan *v1.Acknowledgement
	sending sync.WaitGroup
}

func (a *acknowledger) take(p cli.ProducedRecord) { a.ready <- acknowledgement(p) }

func (a *acknowledger) send() {
	broken := false
	for ack := range a.ready {
		if !broken {
			err := a.stream.Send(ack)
			if err == nil && len(a.ready) == 0 {
				err = flush(a.ctx)
			}
			if err != nil {
				broken = true
				a.fail(err)
			}
		}
		<-a.slots
	}
}
