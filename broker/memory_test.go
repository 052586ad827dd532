package broker

import (
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/fetchsession"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// pipeTo returns both ends of an unbuffered connection: when a write returns, the broker has read it.
func pipeTo(t *testing.T, b *testBroker) (net.Conn, *conn) {
	client, server := net.Pipe()
	t.Cleanup(func() { client.Close() })
	c := newConn(b.server, server, "PLAINTEXT", "127.0.0.1")
	c.secure()
	c.start()
	return client, c
}

func writeChunks(t *testing.T, nc net.Conn, chunks ...[]byte) {
	for _, chunk := range chunks {
		_, err := nc.Write(chunk)
		must(t, err)
	}
}

func TestFrameIsChargedForReceivedBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		client, _ := pipeTo(t, b)
		writeChunks(t, client, frameHeader(0, 9, 100<<20), make([]byte, 1000))
		if held := b.server.Stats().HeldBytes; held != 0 {
			t.Errorf("1000 bytes hold %d", held)
		}
		writeChunks(t, client, make([]byte, 100_000))
		if held := b.server.Stats().HeldBytes; held < 100_000 || held > 200_000 {
			t.Errorf("101,000 bytes hold %d", held)
		}
	})
}

func TestStalledFrameIsClosedEarlyWhenOthersWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withPromptResponses(), withConfig("queued.max.request.bytes=40000"))
		client, stalled := pipeTo(t, b)
		writeChunks(t, client, frameHeader(0, 9, 1<<20), make([]byte, 20_000))
		advance(2 * congestedStall)
		if b.server.sweep(); stalled.ctx.Err() != nil {
			t.Fatal("closed although no request waits")
		}
		b.dial().sendRaw(append(frameHeader(0, 9, 1<<20), make([]byte, 10_000)...))
		synctest.Wait()
		b.server.sweep()
		testwait.Idle(t, "the connection is closed", func() bool { return stalled.ctx.Err() != nil })
	})
}

func TestUnreadResponseHoldsItsAdmission(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, []api{{key: 3, name: "empty", maxVersion: 13, handle: func(_ *Server, r *request) { completeHeld(r) }}}, withPromptResponses())
		pool := &b.server.memory.pools[adminHandlers]
		pool.Limit = freeCost
		req := metadataRequest()
		for range 200 {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: kmsg.StringPtr("t")})
		}
		client, stalled := pipeTo(t, b)
		writeChunks(t, client, frameOf(req, 1))
		testwait.Idle(t, "the response is being sent", func() bool { return stalled.sendingSince.Load() != 0 })
		next := b.dial()
		sent := next.send(req)
		testwait.Idle(t, "the next large request waits", func() bool { return pool.Waiters() == 1 })
		roundTrip[*kmsg.MetadataResponse](b.dial(), metadataRequest())
		stalled.sendingSince.Store(stalled.sendingSince.Load().Add(-2 * congestedStall))
		b.server.sweep()
		next.receive(sent, req)
		testwait.Idle(t, "the memory is released", func() bool { return pool.Used() == 0 })
	})
}

func TestFetchAboveItsQuotasNeitherWaitsNorKeepsASession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("t", 1)
		b.server.memory.quotas[delayedRequests].Limit = freeCost
		b.server.memory.quotas[clientSessions].Limit = freeCost
		c := b.dial()
		req := fetchRequest("t", 0, 0)
		req.SessionEpoch = fetchsession.InitialEpoch
		req.MaxWaitMillis = 0
		if req.SessionID = roundTrip[*kmsg.FetchResponse](c, req).SessionID; req.SessionID == fetchsession.NoID {
			t.Fatal("a small session was rejected")
		}
		for i := range int32(200) {
			addFetch(req, "missing", kafkaproto.TopicID{}, i, 0)
		}
		req.MinBytes = 1
		req.MaxWaitMillis = int32(time.Hour.Milliseconds())
		for _, req.SessionEpoch = range []int32{1, fetchsession.InitialEpoch} {
			if roundTrip[*kmsg.FetchResponse](c, req); b.server.Stats().FetchSessions != 0 {
				t.Errorf("epoch %d: the session was kept", req.SessionEpoch)
			}
		}
		c.nc.Close()
		m := &b.server.memory
		testwait.Idle(t, "nothing is charged", func() bool {
			m.sweepAccounts()
			m.mu.Lock()
			defer m.mu.Unlock()
			return len(m.accounts) == 0
		})
	})
}

func TestProducerIDsAreLimited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("t", 1)
		b.server.memory.producers.Limit = 16 * newProducerCost
		c := b.dial()
		produce := func(id kafkaproto.ProducerID, sequence int32) int16 {
			batch := buildBatch(func(b *kafkaproto.Builder) { b.ProducerID, b.ProducerEpoch, b.BaseSequence = id, 0, sequence }, "x")
			return c.produce(produceRequest("t", 0, batch)).ErrorCode
		}
		for id := range kafkaproto.ProducerID(18) {
			if code := produce(id, 0); code != 0 {
				t.Fatalf("producer %d: error %d", id, code)
			}
		}
		wantCode(t, "a new producer", produce(18, 0), kafkaproto.ErrPolicyViolation)
		if code := produce(0, 1); code != 0 {
			t.Errorf("a known producer: error %d", code)
		}
		c.mustProduce("t", 0, "not idempotent")
		b.deleteTopic("t")
		testwait.Until(t, "the producers' state is gone", func() bool { return b.server.memory.producers.Measure() == 0 })
		if usage := b.server.LimitUsage(); usage["producer_ids"] < 1 || usage["groups"] != 0 {
			t.Errorf("usage %v shortly after the rejection", usage)
		}
	})
}

func TestPartitionsOfTransactionsAreLimited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("t", 1)
		ledger := &b.server.memory.transactions.ledger
		ledger.Limit = 100
		ledger.Measure = func() (map[string]int64, bool) { return map[string]int64{"large": 200}, true }
		req := &kmsg.AddPartitionsToTxnRequest{
			Version: 3, TransactionalID: "large", Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}},
		}
		c := b.dial()
		roundTrip[*kmsg.AddPartitionsToTxnResponse](c, req) // its estimate triggers the measurement
		wantCode(t, "above the limit", roundTrip[*kmsg.AddPartitionsToTxnResponse](c, req).Topics[0].Partitions[0].ErrorCode, kafkaproto.ErrPolicyViolation)
	})
}

// gatheringConn keeps what is written once pending is set.
type gatheringConn struct {
	net.Conn
	pending []byte
}

func (c *gatheringConn) Write(p []byte) (int, error) {
	if c.pending == nil {
		return c.Conn.Write(p)
	}
	c.pending = append(c.pending, p...)
	return len(p), nil
}

// Outside a bubble: the broker asks the kernel for a socket's unread bytes.
func TestTLSOverheadDoesNotHideAStalledFrame(t *testing.T) {
	stopped := func(s *brokerSetup) { s.clock = env.NewFakeClock(time.Unix(1_700_000_000, 0)) } // so that no sweep closes the connections
	b := startServer(t, nil, withTLS(), stopped, withConfig("queued.max.request.bytes=24000"))
	for range 3 {
		raw := &gatheringConn{Conn: b.raw().nc}
		client := tls.Client(raw, &tls.Config{InsecureSkipVerify: true})
		must(t, client.Handshake())
		raw.pending = []byte{}
		writeChunks(t, client, frameHeader(0, 9, 10_000), make([]byte, readBufferBytes))
		for range 1000 {
			writeChunks(t, client, []byte{0})
		}
		writeChunks(t, raw.Conn, raw.pending)
	}
	testwait.Until(t, "the frames count as stalled", b.server.memory.pools[requestFrames].Congested)
}
