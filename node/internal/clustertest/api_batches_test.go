package clustertest

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestAPIBatchesAreAtAcknowledgedOffsets(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const batches, each = 20, 700
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders","partitions":3}`)
		service := v1.NewRecordServiceClient(connect.NewClient(connecthttp.NewTransport(overHTTP2(t), "http://"+u.address, connecthttp.WithGRPC())))
		writer, err := service.ProduceBatches(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for n := range batches {
				b := &v1.Batch{Topic: "orders"}
				for i := range each {
					name := fmt.Append(nil, n, i)
					b.Records = append(b.Records, &v1.BatchRecord{Key: name, Value: name})
				}
				_ = writer.Send(b) // Receive reports errors
			}
			_ = writer.CloseSend()
		}()
		written := map[[2]int64]string{}
		for range batches {
			ack, err := writer.Receive()
			if err != nil || len(ack.Failed) > 0 {
				t.Fatal(ack, err)
			}
			for i, offset := range ack.Offsets {
				written[[2]int64{int64(ack.Partitions[i]), offset}] = fmt.Sprint(ack.Number, i)
			}
		}
		reader, err := service.ReadBatches(t.Context(), &v1.ReadRequest{Topic: "orders"})
		read := int64(0)
		for err == nil {
			var m *v1.ReadBatchesResponse
			m, err = reader.Receive()
			for i, r := range m.GetBatch().GetRecords() {
				place := [2]int64{int64(m.Batch.GetPartition()), r.Offset}
				if read++; string(r.Value) != written[place] || i >= 1000 {
					t.Fatalf("record %d of a batch, at %v: %q, but %q was acknowledged there", i, place, r.Value, written[place])
				}
				delete(written, place)
			}
			if p := m.GetProgress(); p != nil && p.Found != read {
				t.Errorf("the progress tells of %d records after %d", p.Found, read)
			}
		}
		if !errors.Is(err, io.EOF) || read != batches*each {
			t.Errorf("after %d records: %v", read, err)
		}
	})
}

func TestEachRecordOfABatchHasItsOwnOutcome(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders"}`)
		const first = `"timestamp":5,"key":"k","value":"v","headers":[{"key":"h","value":"1"}]`
		tooLarge := strings.Repeat("x", 1_100_000)
		u.expect("POST /v1/batches?topic=orders", `{"records":[{`+first+`},{"value":"`+tooLarge+`"},{"key":"gone"}]}`, 200, `"offsets":[0,-1,1],"failed":[{"number":1,`)
		u.expect("GET /v1/topics/orders/batches?count=1", "", 200, `"records":[{"offset":0,`+first+`}]`)
		u.expect("POST /v1/batches?topic=orders", `{"records":[]}`, 400, "between 1 and 1000")
		u.expect("POST /v1/batches", `{"records":[{}]}`, 400, "required for every record")
	})
}
