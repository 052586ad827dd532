package main

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestProduceTimeoutLimitsDelivery(t *testing.T) {
	c := kfake.MustCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "a"))
	t.Cleanup(c.Close)
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: -1})
	code, _, stderr := call(t, "x\n", "produce", "a", "-b", c.ListenAddrs()[0], "--timeout", "2s")
	if code != exitFailed || !strings.Contains(stderr, "not acknowledged within 2s") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}
