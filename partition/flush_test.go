package partition

import (
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

func TestPrecedenceOfFlushConfigs(t *testing.T) {
	for _, c := range []struct {
		broker   string
		topic    map[string]string
		want     log.FlushPolicy
		interval time.Duration
	}{
		{"always", nil, log.FlushAlways, 0},
		{"never", nil, log.FlushNever, 0},
		{"never", map[string]string{"flush.policy": "always"}, log.FlushAlways, 0},
		{"always", map[string]string{"flush.policy": "interval"}, log.FlushInterval, 0},
		{"always", map[string]string{"flush.ms": "1000"}, log.FlushAlways, 0},
		{"adaptive", map[string]string{"flush.ms": "1000"}, log.FlushAlways, 0},
		{"always", map[string]string{"flush.messages": "1000"}, log.FlushAlways, 0},
		{"interval", map[string]string{"flush.ms": "1000"}, log.FlushInterval, 7 * time.Millisecond},
		{"interval", map[string]string{"flush.ms": "3"}, log.FlushInterval, 3 * time.Millisecond},
		{"never", map[string]string{"flush.ms": "1000"}, log.FlushInterval, time.Second},
		{"always", map[string]string{"flush.ms": "1000", "flush.policy": "interval"}, log.FlushInterval, time.Second},
		{"always", map[string]string{"flush.ms": "1000", "flush.policy": "never"}, log.FlushInterval, time.Second},
		{"never", map[string]string{"flush.ms": "1000", "flush.policy": "always"}, log.FlushAlways, 0},
		{"never", map[string]string{"flush.messages": "1", "flush.policy": "never"}, log.FlushAlways, 0},
	} {
		broker, _, err := config.Load(config.Sources{Set: []string{"log.flush.policy=" + c.broker, "log.flush.interval.ms=7"}})
		if err != nil {
			t.Fatal(err)
		}
		got, err := newTopicSettings("t", broker, c.topic)
		if err != nil || got.log.Policy != c.want || got.log.FlushInterval != c.interval || got.rules.Durable != (c.want == log.FlushAlways) {
			t.Errorf("%+v: policy %v, interval %v, %+v, %v", c, got.log.Policy, got.log.FlushInterval, got.rules, err)
		}
	}
}

func TestBrokersFlushPolicyChangesWithoutARestart(t *testing.T) {
	for _, initial := range []string{"always", "never"} {
		testwait.Bubble(t, func(t *testing.T) {
			n := startNode(t, initial)
			p := n.one("t")
			set := func(policy string) {
				n.manager.config.SetDynamic(config.Dynamic{Cluster: map[string]string{"log.flush.policy": policy}})
				n.happen(&controller.ConfigChanged{Resource: controller.ConfigResource{Kind: controller.BrokerConfig}, Key: "log.flush.policy", Value: &policy})
			}
			set("never")
			release := n.holdSyncs()
			n.send(p, replication.AcksAll, batch("a")).waitOK()
			set("always")
			second := n.send(p, replication.AcksAll, batch("b"))
			second.silent()
			release()
			second.waitOK()
			n.send(p, replication.AcksAll, batch("c")).waitOK()
			n.expectUnflushed("always", false)
		})
	}
}
