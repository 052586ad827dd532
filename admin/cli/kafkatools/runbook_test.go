package kafkatools

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestOffsetsFormatters(t *testing.T) {
	key := (&kmsg.OffsetCommitKey{Version: 1, Group: "g<é", Topic: "t", Partition: 2}).AppendTo(nil)
	value := func(version int16) []byte {
		v := kmsg.OffsetCommitValue{Version: version, Offset: 7, LeaderEpoch: 3, Metadata: "m", CommitTimestamp: 5, ExpireTimestamp: 6, TopicID: [16]byte{15: 1}}
		return v.AppendTo(nil)
	}
	const jsonKey, lineKey = `{"key":{"type":1,"data":{"group":"g<é","topic":"t","partition":2}},"value":`, "[g<é,t,2]::"
	for _, test := range []struct {
		key, value []byte
		json, line string
		fails      bool
	}{
		{
			key: key, value: value(4),
			json: jsonKey + `{"version":4,"data":{"offset":7,"leaderEpoch":3,"metadata":"m","commitTimestamp":5,"topicId":"AAAAAAAAAAAAAAAAAAAAAQ"}}}`,
			line: lineKey + "OffsetAndMetadata(offset=7, leaderEpoch=Optional[3], metadata=m, commitTimestamp=5, expireTimestamp=None)\n",
		},
		{
			key: key, value: value(1),
			json: jsonKey + `{"version":1,"data":{"offset":7,"metadata":"m","commitTimestamp":5,"expireTimestamp":6}}}`,
			line: lineKey + "OffsetAndMetadata(offset=7, leaderEpoch=Optional.empty, metadata=m, commitTimestamp=5, expireTimestamp=Some(6))\n",
		},
		{key: key, json: jsonKey + "null}", line: lineKey + "NULL\n"},
		{key: (&kmsg.GroupMetadataKey{Version: 2, Group: "g"}).AppendTo(nil), value: []byte("other")},
		{value: []byte("no key")},
		{key: key[:1], fails: true},
		{key: key, value: value(4)[:9], fails: true},
		{key: key, value: value(5), fails: true},
	} {
		for class, want := range map[string]string{"OffsetsMessageFormatter": test.json, "GroupMetadataManager$OffsetsMessageFormatter": test.line} {
			got, err := commitFormats[class].append(nil, &kgo.Record{Key: test.key, Value: test.value})
			if string(got) != want || (err != nil) != test.fails {
				t.Errorf("%s of %q, %q: %s, %v; want %s", class, test.key, test.value, got, err, want)
			}
		}
	}
}

func TestSchemaRegistryReady(t *testing.T) {
	var requests atomic.Int32
	registry := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch _, password, _ := r.BasicAuth(); {
		case requests.Add(1) == 1:
			w.WriteHeader(http.StatusServiceUnavailable)
		case password == "secret" && r.URL.Path == "/config":
			fmt.Fprint(w, `{"compatibilityLevel":"BACKWARD"}`)
		default:
			fmt.Fprint(w, "<html>another service</html>")
		}
	}))
	defer registry.Close()
	command := "sr-ready --secure " + strings.Replace(registry.Listener.Addr().String(), ":", " ", 1)
	for _, test := range []struct{ rest, failure string }{
		{" 60 --ignore-cert --username u --password secret", ""},
		{" 1 --ignore-cert", "is not ready"},
		{" 1 --username u --password secret", "is not ready"},
		{"", "takes 3 arguments"},
		{" 1 -b 127.0.0.1:1", "applies only to kafka-ready"},
	} {
		code, _, stderr := run(t, nil, "cub", strings.Fields(command+test.rest)...)
		if (code == 0) != (test.failure == "") || !strings.Contains(stderr, test.failure) || strings.Contains(stderr, "secret") {
			t.Errorf("%s: exit code %d: %s", test.rest, code, stderr)
		}
	}
}

// fakeZooKeeper responds to each session request with a session ID.
func fakeZooKeeper(t *testing.T, session int32) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			if _, err := io.CopyN(io.Discard, conn, 48); err == nil {
				_ = binary.Write(conn, binary.BigEndian, []int32{20, 0, 5000, 0, session, 0})
			}
			conn.Close()
		}
	}()
	return listener.Addr().String()
}

func TestZooKeeperReadyNeedsASession(t *testing.T) {
	rejecting, serving := fakeZooKeeper(t, 0), fakeZooKeeper(t, 1)
	if code, _, stderr := run(t, nil, "cub", "zk-ready", rejecting+","+serving+"/kafka", "60"); code != 0 {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	if code, _, stderr := run(t, nil, "cub", "zk-ready", rejecting, "1"); code != 1 || !strings.Contains(stderr, "does not need ZooKeeper") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}

func TestLatencyReportStatistics(t *testing.T) {
	var out strings.Builder
	report := newLatencyReport(&out, "", 2*time.Second)
	start := report.total.start
	for i := range time.Duration(1000) {
		report.add(start.Add((i+1)*4*time.Millisecond), i*time.Millisecond, perfMB/2)
	}
	report.printTotal()
	const want = "500 records sent, 250.0 records/sec (125.00 MB/sec), 249.5 ms avg latency, 499.0 ms max latency.\n" +
		"500 records sent, 250.0 records/sec (125.00 MB/sec), 749.5 ms avg latency, 999.0 ms max latency.\n" +
		"1000 records sent, 250.000000 records/sec (125.00 MB/sec), 499.50 ms avg latency, 999.00 ms max latency, 500 ms 50th, 950 ms 95th, 990 ms 99th, 999 ms 99.9th.\n"
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}
