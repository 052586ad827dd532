package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/env"
)

func TestSilentLibrdkafkaIsDisconnectedAfterAddOffsets(t *testing.T) {
	clock := env.NewFakeClock(time.Now())
	conns := make(chan *conn, 1)
	row := api{key: kmsg.AddOffsetsToTxn.Int16(), name: "AddOffsetsToTxn", handle: func(_ *Server, r *request) {
		r.reply(r.req.ResponseKind())
		conns <- r.conn
	}}
	c := startServer(t, []api{row}, withClock(clock)).dial()
	roundTrip[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "librdkafka", ClientSoftwareVersion: "2.16.0"})
	roundTrip[*kmsg.AddOffsetsToTxnResponse](c, kmsg.NewPtrAddOffsetsToTxnRequest())
	served := <-conns
	served.awaitWriter()
	clock.Advance(staleCoordinatorSilence + sweepInterval)
	served.s.sweep()
	c.mustBeClosed()
}

func TestOnlyClientsThatMayHangAreDisconnected(t *testing.T) {
	for name, test := range map[string]struct {
		software, version       string
		next                    kmsg.Key
		gateway                 *Gateway
		brokersChanged, mayHang bool
	}{
		"after a restart":   {"librdkafka", "2.10.0", kmsg.AddPartitionsToTxn, nil, true, true},
		"behind a gateway":  {"librdkafka", "2.10.0", kmsg.AddPartitionsToTxn, &Gateway{}, false, true},
		"stable cluster":    {"librdkafka", "2.10.0", kmsg.AddPartitionsToTxn, nil, false, false},
		"ended transaction": {"librdkafka", "2.10.0", kmsg.EndTxn, nil, true, false},
		"older release":     {"librdkafka", "2.8.0", kmsg.AddPartitionsToTxn, nil, true, false},
		"other library":     {"apache-kafka-java", "4.4.0", kmsg.AddPartitionsToTxn, nil, true, false},
	} {
		c := &conn{peer: peer{software: test.software, softwareVersion: test.version}}
		c.options = &ListenerOptions{Gateway: test.gateway}
		c.noteTransactionStep(kmsg.AddOffsetsToTxn)
		c.noteTransactionStep(test.next)
		if got := c.mayAwaitStaleCoordinator(int64(time.Minute), test.brokersChanged); got != test.mayHang {
			t.Errorf("%s: disconnected: %v", name, got)
		}
	}
}

func TestRestartCountsAsARecentChangeOfBrokers(t *testing.T) {
	b := startBroker(t)
	var changes brokerChanges
	now := time.Now()
	changes.recent(b.quorum.Image(), now.Add(-coordinatorCacheTime))
	if changes.recent(b.quorum.Image(), now) {
		t.Error("a stable cluster has changed")
	}
	b.reregister()
	if !changes.recent(b.quorum.Image(), now) {
		t.Error("the restart was missed")
	}
}
