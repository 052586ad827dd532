package broker

import (
	"encoding/binary"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// One connection's goroutine writes small responses to another client, which stops reading for a while.
// Outside a bubble: inline writes depend on the kernel's send buffer.
func TestATaskDoesNotWaitForASlowReader(t *testing.T) {
	const requests = 40 * maxQueuedRequests // enough for the responses to overflow the socket's buffer
	held := make(chan *request, requests)
	holding := api{key: 3, name: "holding", maxVersion: 13, pipelined: true, handle: func(_ *Server, r *request) { held <- r }}
	var completed atomic.Int64
	completing := api{key: keyAPIVersions, name: "answering", maxVersion: 4, pipelined: true, handle: func(_ *Server, r *request) {
		r.conn.inlineReserved = true // regardless of the request rate
		r.conn.s.tasks.ReserveInline()
		for len(held) > 0 {
			s := <-held
			frame := make([]byte, inlineBytes)
			binary.BigEndian.PutUint32(frame, inlineBytes-4)
			binary.BigEndian.PutUint32(frame[4:], uint32(s.header.CorrelationID))
			completed.Add(1)
			s.replyChunks([]kafkaproto.Chunk{{Bytes: frame}}, len(frame), nil)
		}
		r.reply(kmsg.NewPtrApiVersionsResponse())
	}}
	b := startServer(t, []api{holding, completing})
	slow, other := b.dial(), b.dial()
	var frames []byte
	for i := range requests {
		frames = append(frames, frameOf(metadataRequest(), int32(i))...)
	}
	go slow.sendRaw(frames)
	testwait.Until(t, "the slow one has its bound of answers that it does not take", func() bool {
		roundTrip[*kmsg.ApiVersionsResponse](other, apiVersionsRequest(0))
		return len(held) == 0 && b.queued(slow) == maxQueuedRequests
	})
	if completed.Load() == requests {
		t.Fatal("the socket has taken all answers")
	}
	order := make(chan int32, requests)
	go func() {
		for range requests {
			got, _ := slow.frame()
			order <- got
		}
	}()
	for completed.Load() < requests {
		roundTrip[*kmsg.ApiVersionsResponse](other, apiVersionsRequest(0))
	}
	for i := range requests {
		if got := <-order; got != int32(i) {
			t.Fatalf("answer %d came at the place of %d", got, i)
		}
	}
}

// The bytes written since the socket was last seen empty limit how much more is written without checking it again.
func TestSmallResponsesFitWithoutCheckingSocket(t *testing.T) {
	var u unreadBytes
	if !u.fits(inlineBytes) || u.fits(inlineBytes+1) {
		t.Error("an empty socket takes 4 KiB and no more")
	}
	u.add(100)
	if !u.fits(inlineBytes-100) || u.fits(inlineBytes-99) {
		t.Error("100 bytes are not counted off")
	}
	for range inlineWrites - 1 {
		u.add(1)
	}
	if u.fits(1) {
		t.Error("there is no end to the writes")
	}
	u.large = true
	if rest := largeFactor*inlineBytes - u.bytes; !u.fits(rest) || u.fits(rest+1) {
		t.Error("wrong capacity of a large send buffer")
	}
	u = unreadBytes{}
	u.add(1 << 20)
	if u.fits(0) {
		t.Error("a large answer is forgotten")
	}
}

// queued returns the number of a client's requests whose responses have not been written.
func (b *testBroker) queued(cl *client) int {
	b.server.mu.Lock()
	defer b.server.mu.Unlock()
	for c := range b.server.conns {
		if c.remote == cl.nc.LocalAddr().String() {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.queued
		}
	}
	return 0
}

// A task writes such a response itself if the estimate fits into the socket. An estimate that is too low could block
// it.
func TestRebalanceResponsesAreNoLargerThanEstimated(t *testing.T) {
	long := strings.Repeat("x", 20_000)
	for _, resp := range []kmsg.Response{
		&kmsg.JoinGroupResponse{}, &kmsg.JoinGroupResponse{ProtocolType: &long, Protocol: &long, LeaderID: long, MemberID: long},
		&kmsg.JoinGroupResponse{Members: []kmsg.JoinGroupResponseMember{{MemberID: long}}},
		&kmsg.SyncGroupResponse{}, &kmsg.SyncGroupResponse{ProtocolType: &long, Protocol: &long, MemberAssignment: []byte(long)},
	} {
		for version := range resp.MaxVersion() + 1 {
			resp.SetVersion(version)
			frame := resp.AppendTo(kafkaproto.AppendResponseHeader(make([]byte, 4), resp.Key(), version, 1))
			if limit := maxEncodedSize(resp); len(frame) > limit {
				t.Errorf("%T in version %d has %d bytes, and the estimate is %d", resp, version, len(frame), limit)
			}
		}
	}
}

func TestProduceResponsesAreNoLargerThanEstimated(t *testing.T) {
	for _, partitions := range []int{0, 1, 200} {
		for _, name := range []string{"", strings.Repeat("x", 249)} {
			topic := kafkaproto.ProduceResponseTopic{Topic: name}
			for i := range partitions {
				topic.Partitions = append(topic.Partitions, kafkaproto.NewProduceResponsePartition(int32(i)))
			}
			for version := range new(kmsg.ProduceResponse).MaxVersion() + 1 {
				resp := &kafkaproto.ProduceResponse{Version: version, Topics: []kafkaproto.ProduceResponseTopic{topic, topic, topic}}
				size := len(resp.AppendTo(kafkaproto.AppendResponseHeader(make([]byte, 4), 0, version, 1)))
				if r := (&request{resp: resp, respLimit: maxEncodedSize(resp)}); size > r.maxSize() || size > r.batchSize() {
					t.Errorf("v%d, %d partitions: %d bytes, estimated %d, counted %d", version, partitions, size, r.maxSize(), r.batchSize())
				}
			}
		}
	}
}
