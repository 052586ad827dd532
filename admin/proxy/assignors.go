package proxy

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/delivery"
)

// assignors returns the Java consumer's defaults, in its order. Members of earlier releases support only cooperative-sticky.
func assignors() kgo.Opt {
	return kgo.Balancers(delivery.Balancer("range"), eager{delivery.Balancer("cooperative-sticky")})
}

// eager makes a member give up all partitions before each rebalance, as a Java consumer does if any of its assignors is eager. kgo would
// keep them while the group uses a cooperative assignor. If the group then changed to range, other members would get those partitions
// before this one had committed.
type eager struct{ kgo.GroupBalancer }

// IsCooperative implements kgo.GroupBalancer.
func (eager) IsCooperative() bool { return false }

// JoinGroupMetadata claims no partitions. The group's leader would withhold them until a second rebalance, which never comes.
func (e eager) JoinGroupMetadata(topics []string, _ map[string][]int32, generation int32) []byte {
	return e.GroupBalancer.JoinGroupMetadata(topics, nil, generation)
}
