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
		software, version string
		next              kmsg.Key
		mayHang           bool
	}{
		"open transaction":  {"librdkafka", "2.10.0", kmsg.AddPartitionsToTxn, true},
		"ended transaction": {"librdkafka", "2.10.0", kmsg.EndTxn, false},
		"older release":     {"librdkafka", "2.8.0", kmsg.AddPartitionsToTxn, false},
		"other library":     {"apache-kafka-java", "4.4.0", kmsg.AddPartitionsToTxn, false},
	} {
		c := &conn{peer: peer{software: test.software, softwareVersion: test.version}}
		c.noteTransactionStep(kmsg.AddOffsetsToTxn)
		c.noteTransactionStep(test.next)
		if got := c.mayAwaitStaleCoordinator(int64(time.Minute)); got != test.mayHang {
			t.Errorf("%s: disconnected: %v", name, got)
		}
	}
}
