package quorum

import (
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestCallbackConfirmsOnlyReceivedChallenges(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		q, _ := openWithCapturedLog(t)
		s := q.stream // both the leader and the broker
		leader := q.hello("")
		var received, relayed, unseen hello
		good := addChallenge(&received)
		bad := []string{addChallenge(&relayed), addChallenge(&unseen)}
		s.callbacks.record(s.advertise, received)
		s.callbacks.record("127.0.0.1:1", relayed)
		for ctx := testContext(t); s.callbacks.confirm(s, leader, good) != nil; {
			if ctx.Err() != nil {
				t.Fatal("the leader's own connection is not confirmed")
			}
		}
		for i, challenge := range bad {
			if s.callbacks.confirm(s, leader, challenge) == nil {
				t.Errorf("bad challenge %d is confirmed", i)
			}
		}
		if s.callbacks.confirm(s, hello{NodeID: 99}, good) == nil {
			t.Error("a caller that is no controller is confirmed")
		}
	})
}
