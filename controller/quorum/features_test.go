package quorum

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

func TestAFeatureIsRaisedOnlyIfEveryMemberSupportsIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		leader := leaderOf(t, quorums)
		var follower *Quorum
		for _, q := range quorums {
			ready(t, q)
			if q != leader {
				follower = q
			}
		}
		if u := leader.collectFeatures(controller.UpdateFeatures{}); u.Controller != leader.options.NodeID || len(u.Nodes) != 3 ||
			slices.ContainsFunc(u.Nodes, func(n controller.NodeFeatures) bool {
				return !n.Answered || !slices.Equal(n.Features, controller.SupportedFeatures())
			}) {
			t.Errorf("%+v", u)
		}
		update := func(q *Quorum, level int16) error {
			_, err := q.Submit(testContext(t), controller.UpdateFeatures{Updates: []controller.FeatureUpdate{{Name: controller.StreambusVersion, Level: level, Type: controller.Upgrade}}})
			return err
		}
		newest := leader.Image().Features()[controller.StreambusVersion]
		if err := update(follower, newest); err != nil {
			t.Error(err)
		}
		if err := update(follower, 99); !errors.Is(err, kafkaproto.ErrInvalidUpdateVersion) {
			t.Error(err)
		}
		if err := follower.Close(); err != nil {
			t.Fatal(err)
		}
		if err := update(leader, newest); !errors.Is(err, kafkaproto.ErrInvalidUpdateVersion) || !strings.Contains(err.Error(), "is unreachable") {
			t.Errorf("without a member: %v", err)
		}
	})
}
