package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// WaitingMove is a reassignment in progress.
type WaitingMove struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	To        []int32 `json:"to"`
	WaitsFor  string  `json:"waitsFor"`
}

// fetchReassignments adds the reassignments in progress. Each has an out-of-sync replica, so the request is skipped for a healthy cluster.
func (c *ClusterDescription) fetchReassignments(ctx context.Context, client *kgo.Client) error {
	ids := c.liveBrokers()
	if c.Totals.UnderReplicated == 0 || len(ids) == 0 || !brokerSupportsAPI(ctx, client, ids[0], int16(kmsg.ListPartitionReassignments)) {
		return nil
	}
	moving, err := reassignments(ctx, client.Broker(int(ids[0])))
	if err != nil && !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return prefixed("describe cluster", err)
	}
	for i := range c.Troubled {
		p := &c.Troubled[i]
		if m, ok := moving[topicPartition{p.Topic, p.Partition}]; ok {
			to := slices.DeleteFunc(m.Replicas, func(id int32) bool { return slices.Contains(m.RemovingReplicas, id) })
			c.Moves = append(c.Moves, WaitingMove{p.Topic, p.Partition, to, c.waitsFor(p, to)})
		}
	}
	return nil
}

// waitsFor describes the conditions that a reassignment to these replicas is waiting for.
func (c *ClusterDescription) waitsFor(p *TroubledPartition, to []int32) string {
	if p.Leader < 0 {
		return "a leader to copy from"
	}
	var reasons []string
	for _, id := range to {
		switch i := c.node(id); {
		case slices.Contains(p.ISR, id):
		case i >= 0 && c.Nodes[i].State != NodeUp:
			reasons = append(reasons, fmt.Sprintf("node %d, which is %s", id, c.Nodes[i].State))
		default:
			reasons = append(reasons, fmt.Sprintf("node %d to catch up", id))
		}
	}
	return strings.Join(reasons, "; ")
}
