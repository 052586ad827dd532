package main

import (
	"maps"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestOnlyConnectionsBetweenNodesCount(t *testing.T) {
	const sockets = `ESTAB 0 0 127.0.0.1:1 127.0.0.1:2 users:(("streambus",pid=10,fd=3)) cubic bytes_sent:700 segs_out:1
ESTAB 0 0 127.0.0.1:2 127.0.0.1:1 users:(("streambus",pid=20,fd=3)) cubic bytes_received:700 segs_out:1
ESTAB 0 0 127.0.0.1:1 127.0.0.1:3 users:(("streambus",pid=10,fd=4)) cubic bytes_received:5
ESTAB 0 0 127.0.0.1:3 127.0.0.1:1 users:(("client",pid=30,fd=3)) cubic bytes_received:5
ESTAB 0 0 127.0.0.1:1 127.0.0.1:4 users:(("streambus",pid=10,fd=5)) cubic bytes_received:5
ESTAB 0 0 127.0.0.1:4 127.0.0.1:1 users:(("streambus",pid=10,fd=6)) cubic bytes_received:5
`
	want := map[connection]int64{{"127.0.0.1:1", "127.0.0.1:2"}: 0, {"127.0.0.1:2", "127.0.0.1:1"}: 700}
	if got := receivedBetween(sockets, []int{10, 20}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTrafficIncludesNewConnectionsAndRejectsClosedOnes(t *testing.T) {
	before := clusterCounters{at: time.Unix(0, 0), received: map[connection]int64{{"a", "b"}: 500}}
	after := clusterCounters{at: time.Unix(2, 0), received: map[connection]int64{{"a", "b"}: 504, {"a", "c"}: 2}}
	if v, err := after.since(before, 100); err != nil || v[betweenNodes] != 3 {
		t.Errorf("6 of 200 bytes are %v%%, error %v", v[betweenNodes], err)
	}
	delete(after.received, connection{"a", "b"})
	if _, err := after.since(before, 100); err == nil {
		t.Error("a closed connection was ignored")
	}
}

func TestStoreProxyCountsWALRequestsByObject(t *testing.T) {
	p := storeProxy{downloads: map[string]int{}}
	for _, request := range []string{"PUT /b/wal/1", "PUT /b/m", "GET /b/wal/1", "GET /b/wal/1", "GET /b/wal/2", "GET /b/m", "GET /b/m", "GET /b/m"} {
		method, path, _ := strings.Cut(request, " ")
		p.count(httptest.NewRequest(method, path, strings.NewReader("abc")))
	}
	if want := (storeCounts{requests: 8, walUploads: 1, walBytes: 3, maxDownloads: 2}); p.read() != want {
		t.Errorf("got %+v, want %+v", p.read(), want)
	}
}
