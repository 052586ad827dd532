package gateway

import (
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// remoteCoordinator is node 2, to which the gateway on node 1 forwards EndTxn.
type remoteCoordinator struct {
	t            *testing.T
	client       *Client
	conn         net.Conn
	image        atomic.Pointer[controller.Image]
	disconnected atomic.Bool
	codes        chan int16 // of the client's responses
}

func withRemoteCoordinator(t *testing.T, test func(*testing.T, *remoteCoordinator)) {
	testwait.Bubble(t, func(t *testing.T) {
		near, far := net.Pipe()
		r := &remoteCoordinator{t: t, conn: far, codes: make(chan int16, 1)}
		r.elect(2)
		r.client = NewClient(Options{
			Clock: env.System().Clock, NodeID: 1, Image: r.image.Load, Disconnected: r.disconnected.Load,
			Dial: func(int32, bool) (net.Conn, error) { return near, nil },
			Refuse: func(_ kmsg.Request, err error) kmsg.Response {
				return &kmsg.EndTxnResponse{ErrorCode: kafkaproto.Code(err)}
			},
			GetBuffer: func(n int) []byte { return make([]byte, n) }, PutBuffer: func([]byte) {}, AwaitFencing: func() {}, Go: func(f func()) { go f() },
		})
		defer r.client.Close()
		defer far.Close()
		r.endTxn()
		test(t, r)
	})
}

func (r *remoteCoordinator) elect(leader int32) {
	id := kafkaproto.TopicID{1}
	image, _, err := controller.NewImage().Replay([]controller.Event{
		&controller.BrokerRegistered{Broker: controller.Broker{ID: 2, Epoch: 1}},
		&controller.TopicCreated{ID: id, Name: kafkaproto.TransactionsTopic},
		&controller.PartitionChanged{Topic: id, Partition: controller.Partition{Replicas: []int32{2, 3}, ISR: []int32{2, 3}, Leader: leader}},
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.image.Store(image)
}

func (r *remoteCoordinator) endTxn() {
	r.client.Forward(Request{Body: &kmsg.EndTxnRequest{TransactionalID: "id"}, Done: func(resp Response) {
		r.codes <- resp.Body.(*kmsg.EndTxnResponse).ErrorCode
	}})
}

// expect reads the next request, and returns the function that responds to it.
func (r *remoteCoordinator) expect(key kmsg.Key) (respond func()) {
	r.t.Helper()
	size, _ := kafkaproto.ReadFrameSize(r.conn, 1000)
	frame := make([]byte, size)
	_, _ = io.ReadFull(r.conn, frame)
	h, _, err := kafkaproto.ParseRequestHeader(frame, nil)
	if err != nil || h.Key != key.Int16() || (h.CorrelationID&timedBit != 0) != (key == kmsg.EndTxn) {
		r.t.Fatalf("got %+v (%v), want %s", h, err, key.Name())
	}
	return func() {
		body := key.Response().AppendTo(kafkaproto.AppendResponseHeader(nil, h.Key, 0, h.CorrelationID))
		_, _ = r.conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
	}
}

func TestTimedRequestNeedsAProbeOnlyOnAnIdleLink(t *testing.T) {
	withRemoteCoordinator(t, func(t *testing.T, r *remoteCoordinator) {
		r.expect(kmsg.ApiVersions)()
		for _, idle := range []time.Duration{maxProbeAge, time.Minute} {
			r.expect(kmsg.EndTxn)()
			if code := <-r.codes; code != 0 {
				t.Fatalf("error %d", code)
			}
			time.Sleep(idle)
			r.endTxn()
		}
		r.expect(kmsg.ApiVersions)
	})
}

func TestAbandonedRequestIsNotSentAfterItsProbe(t *testing.T) {
	for _, abandon := range []func(*remoteCoordinator){
		func(*remoteCoordinator) { time.Sleep(ArrivalWindow + 1) },
		func(r *remoteCoordinator) { r.disconnected.Store(true) },
	} {
		withRemoteCoordinator(t, func(t *testing.T, r *remoteCoordinator) {
			respond := r.expect(kmsg.ApiVersions)
			abandon(r)
			respond()
			synctest.Wait()
			if len(r.codes) == 0 || <-r.codes != kafkaproto.ErrNotCoordinator.Num {
				t.Error("the request has not failed")
			}
		})
	}
}

func TestLostRequestFailsOnlyWhenItCannotStart(t *testing.T) {
	for leader, want := range map[int32]time.Duration{2: ArrivalWindow, controller.NoLeader: ArrivalWindow, 3: time.Second} {
		withRemoteCoordinator(t, func(t *testing.T, r *remoteCoordinator) {
			r.expect(kmsg.ApiVersions)()
			r.expect(kmsg.EndTxn)
			sent := time.Now()
			r.conn.Close()
			time.AfterFunc(time.Second, func() { r.elect(leader) })
			code := <-r.codes
			if took := time.Since(sent); code != kafkaproto.ErrNotCoordinator.Num || took < want || took > want+windowPoll {
				t.Errorf("leader %d: error %d after %v", leader, code, took)
			}
		})
	}
}
