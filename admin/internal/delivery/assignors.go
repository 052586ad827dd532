package delivery

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Balancer returns the assignor with Kafka's name, or nil. The empty name selects cooperative-sticky.
func Balancer(assignor string) kgo.GroupBalancer {
	for _, b := range []kgo.GroupBalancer{kgo.CooperativeStickyBalancer(), kgo.RangeBalancer(), kgo.RoundRobinBalancer(), kgo.StickyBalancer()} {
		if assignor == "" || assignor == b.ProtocolName() {
			return b
		}
	}
	return nil
}

// Balancers is kgo.Balancers for a member that supports several assignors. If any is eager, the member gives up all partitions before
// each rebalance, as a Java consumer does. kgo would keep them while the group uses a cooperative assignor. If the group then changed to
// an eager one, other members would get those partitions before this one had committed.
func Balancers(balancers ...kgo.GroupBalancer) kgo.Opt {
	if slices.ContainsFunc(balancers, func(b kgo.GroupBalancer) bool { return !b.IsCooperative() }) {
		balancers = slices.Clone(balancers)
		for i, b := range balancers {
			if b.IsCooperative() {
				balancers[i] = eager{b}
			}
		}
	}
	return kgo.Balancers(balancers...)
}

// eager is a cooperative assignor with the eager protocol.
type eager struct{ kgo.GroupBalancer }

// IsCooperative implements kgo.GroupBalancer.
func (eager) IsCooperative() bool { return false }

// JoinGroupMetadata claims no partitions. The group's leader would withhold them until a second rebalance, which never comes.
func (e eager) JoinGroupMetadata(topics []string, _ map[string][]int32, generation int32) []byte {
	return e.GroupBalancer.JoinGroupMetadata(topics, nil, generation)
}
