package bench

import (
	"context"
	"errors"
	"net/http"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// recordService returns a client of the admin API that speaks gRPC, and what closes its connection.
func (o *ClientOptions) recordService() (v1.RecordServiceClient, func()) {
	h2 := &http.Transport{Protocols: &http.Protocols{}, HTTP2: &http.HTTP2Config{MaxReadFrameSize: 1 << 20}}
	h2.Protocols.SetUnencryptedHTTP2(true)
	transport := connecthttp.NewTransport(&http.Client{Transport: h2}, "http://"+o.Admin, connecthttp.WithGRPC())
	return v1.NewRecordServiceClient(connect.NewClient(transport)), h2.CloseIdleConnections
}

// ProduceByGRPC writes batches to one stream of the admin API.
func ProduceByGRPC(ctx context.Context, o ClientOptions) (*Result, error) {
	return measureClient(ctx, "produce", &o, false, func(ctx context.Context, count func(int)) error {
		service, done := o.recordService()
		defer done()
		stream, err := service.ProduceBatches(ctx)
		if err != nil {
			return err
		}
		batch := &v1.Batch{Topic: o.Topic}
		next := DistinctValues(o.RecordSize)
		for range o.Records {
			batch.Records = append(batch.Records, &v1.BatchRecord{Value: next()})
		}
		go func() {
			for stream.Send(batch) == nil { // Receive says why the stream has ended
			}
		}()
		for {
			ack, err := stream.Receive()
			if err != nil {
				return err
			}
			if len(ack.Failed) > 0 {
				return errors.New(ack.Failed[0].GetError().GetMessage())
			}
			count(len(ack.Offsets))
		}
	})
}

// ConsumeByGRPC reads batches from one stream of the admin API.
func ConsumeByGRPC(ctx context.Context, o ClientOptions) (*Result, error) {
	return measureClient(ctx, "consume", &o, true, func(ctx context.Context, count func(int)) error {
		service, done := o.recordService()
		defer done()
		stream, err := service.ReadBatches(ctx, &v1.ReadRequest{Topic: o.Topic})
		for err == nil {
			var m *v1.ReadBatchesResponse
			m, err = stream.Receive()
			count(len(m.GetBatch().GetRecords()))
		}
		return err
	})
}
