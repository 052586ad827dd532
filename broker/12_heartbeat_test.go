package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

func TestHeartbeatsOfEveryVersionKeepAMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t)
		c := b.dial()
		m := b.joinAlone(c, "g")
		for v := range int16(5) {
			for _, beat := range []struct {
				member     string
				generation int32
				want       *kafkaproto.Error
			}{
				{m.id, m.generation, nil},
				{m.id, m.generation + 1, kafkaproto.ErrIllegalGeneration},
				{"nobody", m.generation, kafkaproto.ErrUnknownMemberID},
				{"", m.generation, kafkaproto.ErrUnknownMemberID},
			} {
				got := roundTrip[*kmsg.HeartbeatResponse](c, heartbeatRequest(v, "g", beat.member, beat.generation))
				mustBeCode(t, fmt.Sprintf("version %d %q", v, beat.member), got.ErrorCode, beat.want)
			}
			mustBeCode(t, "absent group", roundTrip[*kmsg.HeartbeatResponse](c, heartbeatRequest(v, "absent", m.id, 1)).ErrorCode, kafkaproto.ErrUnknownMemberID)
			mustBeCode(t, "empty group id", roundTrip[*kmsg.HeartbeatResponse](c, heartbeatRequest(v, "", m.id, 1)).ErrorCode, kafkaproto.ErrInvalidGroupID)
		}
	})
}

func TestManyHeartbeatsAtOnceDoNotFenceAMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t, withPromptResponses())
		c := b.dial()
		m := b.joinAlone(c, "g")
		req := heartbeatRequest(4, "g", m.id, m.generation)
		for range 20 {
			first := c.correlation + 1
			for range 50 {
				c.send(req)
			}
			for i := range int32(50) {
				mustBeCode(t, "heartbeat", c.receive(first+i, req).(*kmsg.HeartbeatResponse).ErrorCode, nil)
			}
			advance(time.Second)
		}
		if d := c.described("g"); d.State != "Stable" || len(d.Members) != 1 {
			t.Errorf("%+v", d)
		}
	})
}

func TestHeartbeatsNameTheInstanceFromVersion3On(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		instance := "here"
		for v := range int16(5) {
			b, lastInput := captureGroups(t, nil)
			req := heartbeatRequest(v, "g", "m", 4)
			req.InstanceID = &instance
			mustBeCode(t, "heartbeat", roundTrip[*kmsg.HeartbeatResponse](b.dial(), req).ErrorCode, nil)
			got := lastInput().(classic.Heartbeat)
			if got.Group != "g" || got.MemberID != "m" || got.Generation != 4 || (got.InstanceID != nil) != (v >= 3) {
				t.Errorf("version %d: %+v", v, got)
			}
		}
	})
}
