package gateway

import (
	"bytes"
	"math/rand/v2"
	"net"
	"runtime"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// countingPool returns Options that count the outstanding buffers.
func countingPool(out *int) *Options {
	return &Options{SendsPipes: true, GetBuffer: func(n int) []byte { *out++; return make([]byte, n) }, PutBuffer: func([]byte) { *out-- }}
}

// responseWith returns a response and its frame, with the given number of record bytes in each partition.
func responseWith(lengths ...int) (*kmsg.FetchResponse, []byte) {
	resp := &kmsg.FetchResponse{Version: 12, Topics: make([]kmsg.FetchResponseTopic, 1)}
	for i, n := range lengths {
		p := kmsg.NewFetchResponseTopicPartition()
		p.RecordBatches = make([]byte, n)
		_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(p.RecordBatches)
		resp.Topics[0].Partitions = append(resp.Topics[0].Partitions, p)
	}
	return resp, resp.AppendTo(kafkaproto.AppendResponseHeader(nil, resp.Key(), resp.Version, 1))
}

// leaderSending returns a socket that delivers these bytes and then closes.
func leaderSending(t *testing.T, stream []byte) net.Conn {
	here, there, err := env.SocketPair()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { here.Close() })
	go func() {
		_, _ = there.Write(stream)
		there.Close()
	}()
	return here
}

func TestTruncatedResponseReleasesItsBuffers(t *testing.T) {
	resp, stream := responseWith(100, 300_000, 5000, 3<<20)
	for cut := 1; cut < len(stream); cut += 1 + cut/3 {
		buffers := 0
		_, err := newFrameReader(countingPool(&buffers), leaderSending(t, stream[:cut])).read(len(stream), resp, false)
		if err == nil || buffers != 0 || env.OpenPipes() != 0 {
			t.Fatalf("after %d bytes: %v, with %d buffers and %d pipes", cut, err, buffers, env.OpenPipes())
		}
	}
}

func TestRecordsGoThroughMemoryWhenPipesRunOut(t *testing.T) {
	lengths := make([]int, 100)
	for i := range lengths {
		lengths[i] = 2 * minPipedBytes
	}
	resp, stream := responseWith(lengths...)
	buffers := 0
	f, err := newFrameReader(countingPool(&buffers), leaderSending(t, stream)).read(len(stream), resp, false)
	if err != nil {
		t.Fatal(err)
	}
	if runtime.GOOS == "linux" && len(f.pipes) == 0 {
		t.Error("no pipe was used")
	}
	last := f.detached[99][len(f.detached[99])-1]
	if m, ok := last.File.(*env.Memory); !ok || !bytes.HasSuffix(resp.Topics[0].Partitions[99].RecordBatches, m.Bytes(last.Pos, last.Len)) {
		t.Errorf("the last records are in %s, or differ", last.File.Name())
	}
	f.release()
	if f.release(); buffers != 0 || env.OpenPipes() != 0 {
		t.Errorf("%d buffers and %d pipes are left", buffers, env.OpenPipes())
	}
}
