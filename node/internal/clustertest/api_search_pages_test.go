package clustertest

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"

	"github.com/streambus/streambus/internal/testing/bubble"
)

// searchPage builds a page as the manual describes it.
func searchPage(t *testing.T, service v1.SearchServiceClient, request *v1.SearchRequest) (values []string, last *v1.SearchProgress) {
	t.Helper()
	stream, err := service.Search(t.Context(), request)
	for err == nil {
		var m *v1.SearchResponse
		m, err = stream.Receive()
		if m.GetRecord() != nil {
			values = slices.Insert(values, int(m.GetRank()), string(m.Record.Value))
			values = values[:min(len(values), int(last.Limit))]
		} else if err == nil {
			last = m.Progress
		}
	}
	if !errors.Is(err, io.EOF) || int(last.Settled) != len(values) {
		t.Fatalf("%v: %q, %v, %v", request, values, last, err)
	}
	return values, last
}

func TestAPISearchMergesPartitionsIntoPages(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders","partitions":3}`)
		grpc := connect.NewClient(connecthttp.NewTransport(overHTTP2(t), "http://"+u.address, connecthttp.WithGRPC()))
		service := v1.NewSearchServiceClient(grpc)
		for partition, seconds := range [][]int64{{1, 4, 7, 2}, {3, 5, 6}} { // each value is its timestamp, and 2 is late
			request := &v1.ProduceRequest{Topic: "orders"}
			for _, s := range seconds {
				request.Records = append(request.Records, &v1.Record{Partition: new(int32(partition)), Timestamp: new(s * 1000), Value: fmt.Append(nil, s)})
			}
			if _, err := v1.NewRecordServiceClient(grpc).Produce(t.Context(), request); err != nil {
				t.Fatal(err)
			}
		}
		for want, request := range map[string]*v1.SearchRequest{
			"765 432 1": {},
			"134 567 2": {Order: "oldest"},
			"742 1":     {Partitions: []int32{0}},
			"754 321":   {Filter: "-value:6"},
			"543 2":     {From: "1970-01-01T00:00:02Z", Until: "1970-01-01T00:00:05Z"},
			"743":       {Ranges: []string{"0:1-3", "1:0-1"}},
		} {
			request.Topic = "orders"
			request.Count = 3
			var pages []string
			for len(pages) == 0 || (request.Cursor != "" && len(pages) < 10) {
				values, last := searchPage(t, service, request)
				request.Cursor = last.Cursor
				if last.GetIncomplete() {
					t.Errorf("%v: page %d is incomplete", request, len(pages))
				}
				pages = append(pages, strings.Join(values, ""))
			}
			if got := strings.Join(pages, " "); got != want {
				t.Errorf("%v: the pages are %q, want %q", request, got, want)
			}
		}

		request := &v1.SearchRequest{Topic: "orders", Order: "oldest", Count: 2}
		_, last := searchPage(t, service, request)
		u.must("POST /v1/topics/orders/records:delete", `{"offsets":{"0":2}}`)
		for _, want := range []string{"56", "72"} {
			request.Cursor = last.Cursor
			var values []string
			values, last = searchPage(t, service, request)
			if got := strings.Join(values, ""); got != want || !last.GetIncomplete() {
				t.Errorf("after the deletion of 4, got %q and %v, want %q and incomplete", got, last, want)
			}
		}
	})
}
