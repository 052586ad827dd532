package gateway

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func TestOnlyTheProducersOwnEndTxnOvertakesItsCommit(t *testing.T) {
	for _, test := range []struct {
		user, id string
		admitted bool
	}{{"alice", "a", false}, {"alice", "b", true}, {"bob", "a", true}} {
		var arrivals Arrivals
		start := time.Now()
		clock := env.NewFakeClock(start.Add(time.Second))
		admit := func(user string, req *kmsg.EndTxnRequest, relayed bool, windowStart time.Time) bool {
			return arrivals.Admit(Arrival{
				Header: kafkaproto.RequestHeader{Key: req.Key(), CorrelationID: timedBit}, Body: req.AppendTo(nil), Request: req,
				Principal: security.User(user), FromGateway: relayed, At: clock.Now(), WindowStart: windowStart,
			}, clock)
		}
		admit(test.user, &kmsg.EndTxnRequest{TransactionalID: test.id}, false, start)
		commit := &kmsg.EndTxnRequest{TransactionalID: "a", Commit: true}
		if got := admit("alice", commit, true, start); got != test.admitted {
			t.Errorf("%+v: admitted: %v", test, got)
		}
		if !admit("alice", commit, true, clock.Now()) {
			t.Errorf("%+v: the next commit was dropped", test)
		}
	}
}
