package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/minisr"
)

// metadataSnapshot builds the input of the health model with Kafka's requests alone. The first step of a rolling upgrade depends on it.
func metadataSnapshot(ctx context.Context, t Target) (*health.Cluster, error) {
	client, done, err := t.open(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	t.Client = client
	described, err := DescribeCluster(ctx, t, DescribeClusterOptions{})
	if described == nil || errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return nil, err
	}
	// Other errors show in the description, as silent nodes or a missing controller.
	c := &health.Cluster{ID: described.ID, Now: time.Now().UTC(), Controller: described.Controller}
	for i := range described.Nodes {
		c.Nodes = append(c.Nodes, described.nodeStatus(&described.Nodes[i]))
	}
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	c.Topics, err = described.replicationState(ctx, client)
	return c, err
}

func (c *ClusterDescription) nodeStatus(n *NodeDescription) health.NodeStatus {
	s := health.NodeStatus{Node: health.Node{
		ID: n.ID, State: health.NodeUnknown, Error: "the bootstrap broker is Apache Kafka or an older release",
		Broker: n.State != NodeUnknown, Fenced: n.State == NodeFenced,
	}}
	if n.State != NodeUp && n.State != NodeUnknown {
		s.State = health.NodeUnreachable
		s.Error = n.State
	}
	if c.Quorum == nil {
		return s
	}
	leader := slices.IndexFunc(c.Quorum.Members, func(m QuorumMember) bool { return m.Leader && m.LastFetch != nil })
	for _, m := range c.Quorum.Members {
		if m.Node == n.ID && m.Voter {
			s.Voter = true
			s.VoterLagging = leader >= 0 && (m.LastCaughtUp == nil || c.Quorum.Members[leader].LastFetch.Sub(*m.LastCaughtUp) > health.MaxVoterLag)
		}
	}
	return s
}

func (c *ClusterDescription) replicationState(ctx context.Context, client *kgo.Client) (topics []health.Topic, err error) {
	var moving map[topicPartition]kmsg.ListPartitionReassignmentsResponseTopicPartition
	if len(c.Moves) > 0 {
		if moving, err = reassignments(ctx, client.SeedBrokers()[0]); err != nil {
			return nil, err
		}
	}
	var names []string
	for t := range c.topics {
		topic := health.Topic{Name: value(t.Topic)}
		for _, p := range t.Partitions {
			m := moving[topicPartition{topic.Name, p.Partition}]
			topic.Partitions = append(topic.Partitions, health.Partition{
				ID: p.Partition, Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR, Adding: m.AddingReplicas, Removing: m.RemovingReplicas,
			})
		}
		topics = append(topics, topic)
		names = append(names, topic.Name)
	}
	configs, err := selectedConfigs(ctx, client.SeedBrokers()[0], names, minISRKey)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", minISRKey, err)
	}
	for i := range topics {
		n, err := strconv.Atoi(configs[topics[i].Name][minISRKey])
		if err != nil {
			return nil, fmt.Errorf("read %s of topic %s: %w", minISRKey, topics[i].Name, err)
		}
		topics[i].MinISR = minisr.Setting(n)
	}
	return topics, nil
}
