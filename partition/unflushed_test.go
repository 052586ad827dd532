package partition

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// expectUnflushed restarts the node under a flush policy, and checks what its registration would report after a crash.
func (n *testNode) expectUnflushed(policy string, wantOK bool, want ...kafkaproto.TopicID) {
	n.t.Helper()
	n.close()
	n.bump()
	n.policy = policy
	cfg := n.openDirs()
	got, ok := UnflushedBeforeCrash(cfg, n.img, 1, nil, n.dirs[0].Directory)
	if ok != wantOK || !slices.Equal(got, want) {
		n.t.Errorf("unflushed topics: %v, %v; want %v, %v", got, ok, want, wantOK)
	}
	n.start(cfg)
}

func TestRegistrationReportsTheFlushPolicyOfTheLastProcess(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "never")
		n.topic("orders", 1)
		n.expectUnflushed("always", false)
		n.expectUnflushed("always", true)
		n.expectUnflushed("interval", false)
	})
}

func TestRegistrationReportsTopicsWhoseFlushPolicyWasRemoved(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		n.topic("durable", 1, "retention.ms", "1000")
		created := n.topic("created", 1, "flush.policy", "interval")
		altered := n.topic("altered", 1)
		n.happen(setConfigs("altered", "flush.policy", "interval")...)
		n.happen(&controller.ConfigChanged{Resource: controller.ConfigResource{Kind: controller.TopicConfig, Name: "altered"}, Key: "flush.policy"})
		n.expectUnflushed("always", true, created, altered)

		// This change is made while the node is down.
		var err error
		n.img, _, err = n.img.Replay(setConfigs("created", "flush.messages", "1"))
		n.must(err)
		n.expectUnflushed("always", true, created)
		n.expectUnflushed("always", true)
	})
}

func TestRegistrationReportsTopicsWithTheirOwnFlushPolicy(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		n.topic("durable", 1, "flush.policy", "always")
		relaxed := n.topic("relaxed", 1, "flush.policy", "never")
		n.happen(setConfigs("relaxed", "flush.policy", "always")...)
		n.expectUnflushed("always", true, relaxed)
	})
}
