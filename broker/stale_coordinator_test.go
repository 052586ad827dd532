package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestSilentLibrdkafkaIsDisconnectedAfterAddOffsets(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row := api{key: kmsg.AddOffsetsToTxn.Int16(), name: "AddOffsetsToTxn", handle: func(_ *Server, r *request) {
			r.reply(r.req.ResponseKind())
		}}
		c := startServer(t, []api{row}, withPromptResponses()).dial()
		roundTrip[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "librdkafka", ClientSoftwareVersion: "2.16.0"})
		roundTrip[*kmsg.AddOffsetsToTxnResponse](c, kmsg.NewPtrAddOffsetsToTxnRequest())
		advance(staleCoordinatorSilence + sweepInterval)
		c.mustBeClosed()
	})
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
		if got := c.mayAwaitStaleCoordinator(monotime.Instant(time.Minute)); got != test.mayHang {
			t.Errorf("%s: disconnected: %v", name, got)
		}
	}
}
