package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/concurrency/peak"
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
		advance(peak.Lifetime + time.Second)
		if usage := b.server.LimitUsage()["request_size"]; usage != 0 {
			t.Errorf("the usage is still %v", usage)
		}
	})
}
