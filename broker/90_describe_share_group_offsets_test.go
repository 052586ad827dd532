package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

type failingShareCoordinator struct{ err error }

func (c failingShareCoordinator) Submit(_ int32, _ any, done func(any, error)) { done(nil, c.err) }

func TestShareOffsetsReportUnavailableCoordinator(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 1)
		b.share("anna")
		for cause, want := range map[error]int16{kafkaproto.ErrRequestTimedOut: kafkaproto.ErrRequestTimedOut.Num, kafkaproto.ErrUnknownTopicOrPartition: 0} {
			state := *b.state
			state.Shares = failingShareCoordinator{cause}
			rows := make([]kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition, 1)
			s := &shareServer{Server: b.server, state: &state}
			s.fillShareOffsets("g", []kmsg.DescribeShareGroupOffsetsResponseGroupTopic{{Topic: "t", Partitions: rows}})
			if rows[0].ErrorCode != want || rows[0].StartOffset != -1 {
				t.Errorf("%v: got %+v", cause, rows[0])
			}
		}
	})
}
