package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestLargeRequestShowsInLimitUsageForAWhile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		req := &kmsg.MetadataRequest{Version: 9}
		for range 2000 {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: new("t")})
		}
		roundTrip[*kmsg.MetadataResponse](b.dial(), req)
		if usage := b.server.LimitUsage()["request_size"]; usage <= 0 || usage >= 1 {
			t.Errorf("usage %v", usage)
		}
		if peak := b.server.memory.largestCost.add(b.server.env.Clock.Now().Add(peakLifetime+time.Second), 0); peak != 0 {
			t.Errorf("the peak is still %d", peak)
		}
	})
}
