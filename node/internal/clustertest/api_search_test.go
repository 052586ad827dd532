package clustertest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"github.com/twmb/franz-go/pkg/kgo"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"

	"github.com/streambus/streambus/internal/testing/bubble"
)

// A search skips through long ranges before a client reads the rest. Wherever the first match is, the search must find
// and count the same records as a plain read.
//
// Not in a bubble: it uses the process-wide pools of zstd codecs.
func TestSearchFindsEachMatchOnce(t *testing.T) {
	t.Parallel()
	const each = 3000 // records of a partition; the marker of their transaction follows
	n, u := startAPI(t)
	u.must("POST /v1/topics", `{"topic":"orders","partitions":2}`)
	for p, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.ZstdCompression()} {
		writer := client(t, n, kgo.TransactionalID(fmt.Sprint(p)), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(codec), kgo.ProducerBatchMaxBytes(50_000))
		var all []*kgo.Record
		for i := range each {
			all = append(all, &kgo.Record{
				Topic: "orders", Partition: int32(p), Key: fmt.Appendf(nil, "k%d-%d.", p, i), Value: fmt.Appendf(nil, `{"n":%d,"pad":"%0200d"}`, i, 0),
				Headers: []kgo.RecordHeader{{Key: "trace", Value: fmt.Appendf(nil, "t%d.", i)}},
			})
		}
		for _, err := range []error{writer.BeginTransaction(), writer.ProduceSync(t.Context(), all...).FirstErr(), writer.EndTransaction(t.Context(), kgo.TryCommit)} {
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	records := v1.NewRecordServiceClient(connect.NewClient(connecthttp.NewTransport(overHTTP2(t), "http://"+u.address, connecthttp.WithGRPC())))
	for _, c := range []struct {
		filter, ranges, want string
		looked               int64
	}{
		{"absent", "", "", 2 * each},
		{"key:k0-0.", "", "0:0", 2 * each},
		{"key:k0-2999.", "", "0:2999", 2 * each},
		{"k1-1777.", "", "1:1777", 2 * each},
		{"header.trace:t2500.", "", "0:2500 1:2500", 2 * each},
		{"value.n>2997", "", "0:2998 0:2999 1:2998 1:2999", 2 * each},
		{"t1000.", "0:1000-2500 1:1001-2500", "0:1000", 2999},
		{"t2499.", "0:1000-2500 1:1001-2499", "0:2499", 2998},
	} {
		reader, err := records.Read(t.Context(), &v1.ReadRequest{Topic: "orders", Filter: c.filter, Ranges: strings.Fields(c.ranges)})
		var found []string
		var last *v1.ReadProgress
		for err == nil && !last.GetDone() {
			var m *v1.ReadResponse
			if m, err = reader.Receive(); m.GetRecord() != nil {
				found = append(found, fmt.Sprintf("%d:%d", m.Record.GetPartition(), m.Record.GetOffset()))
			}
			last = m.GetProgress()
		}
		if slices.Sort(found); err != nil || strings.Join(found, " ") != c.want || last.Looked != c.looked || last.RemainingOffsets != 0 {
			t.Errorf("%s in %q: found %v, want %s; %v, %v", c.filter, c.ranges, found, c.want, last, err)
		}
	}
}

func TestAPIDescriptionsCanBeFiltered(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		fill(u)
		u.must("POST /v1/topics", `{"topic":"other"}`)
		u.expect("GET /v1/groups/billing?topic=orders", "", 200, `"committed":1`)
		if got := u.must("GET /v1/groups/billing?topic=other", ""); strings.Contains(got, "billing") {
			t.Errorf("the groups that read another topic are %s", got)
		}
		if got := u.must("GET /v1/topics/orders?withoutConfigs=true", ""); strings.Contains(got, "retention.ms") || !strings.Contains(got, `"end":1`) {
			t.Errorf("without configs the topic is %s", got)
		}
	})
}
