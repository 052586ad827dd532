// Package cluster reads and changes the cluster for package nodes. It uses only the Kafka protocol, so it works with any settings of the
// admin listener. It sends the same requests as the `streambus cluster` commands, but never waits for a change to finish.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller/balance"
)

// Dynamic properties of the cluster.
const (
	drainKey        = "broker.drain"
	drainLeadersKey = "broker.drain.leaders"
	maxMovesKey     = "balancer.concurrent.moves"
	moveRateKey     = "balancer.bytes.per.second"
)

// electionsPerRequest is below the controller's limit on the changes of one request.
const electionsPerRequest = 1000

// Client is a connection to the cluster with all rights.
type Client struct {
	kafka *kgo.Client
	admin *kadm.Client
}

// New returns a Client. The caller closes kafka.
func New(kafka *kgo.Client) *Client { return &Client{kafka, kadm.NewClient(kafka)} }

func kafkaError(code int16, message *string) error {
	err := kerr.TypedErrorForCode(code)
	switch {
	case err == nil:
		return nil
	case message != nil && *message != "":
		return fmt.Errorf("%s: %s", err.Message, *message)
	}
	return err
}

// Drain keeps new replicas off a broker.
func (c *Client) Drain(ctx context.Context, node int32) error {
	return c.alterLists(ctx, kadm.AppendConfig, node, drainKey)
}

// Undrain reverses Drain. For a removed broker, it also clears a drain of leaderships.
func (c *Client) Undrain(ctx context.Context, node int32, removed bool) error {
	if removed {
		return c.alterLists(ctx, kadm.SubtractConfig, node, drainKey, drainLeadersKey)
	}
	return c.alterLists(ctx, kadm.SubtractConfig, node, drainKey)
}

func (c *Client) alterLists(ctx context.Context, op kadm.IncrementalOp, node int32, keys ...string) error {
	var changes []kadm.AlterConfig
	for _, key := range keys {
		changes = append(changes, kadm.AlterConfig{Op: op, Name: key, Value: new(strconv.Itoa(int(node)))})
	}
	responses, err := c.admin.AlterBrokerConfigs(ctx, changes)
	for _, r := range responses {
		if r.Err != nil {
			err = fmt.Errorf("%w %s", r.Err, r.ErrMessage)
		}
	}
	return err
}

// Reassign starts moves.
func (c *Client) Reassign(ctx context.Context, moves []balance.Move) error {
	var req kadm.AlterPartitionAssignmentsReq
	for _, m := range moves {
		req.Assign(m.Topic, m.Partition, m.To)
	}
	responses, err := c.admin.AlterPartitionAssignments(ctx, req)
	for _, r := range responses.Sorted() {
		if r.Err != nil {
			return fmt.Errorf("%s:%d: %w %s", r.Topic, r.Partition, r.Err, r.ErrMessage)
		}
	}
	return err
}

// ElectLeaders elects the preferred leader of each partition where it is available.
func (c *Client) ElectLeaders(ctx context.Context) error {
	meta, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.kafka)
	if err != nil {
		return err
	}
	var displaced []kadm.Partition
	for _, t := range meta.Topics {
		for _, p := range t.Partitions {
			if t.Topic != nil && len(p.Replicas) > 0 && p.Leader != p.Replicas[0] {
				displaced = append(displaced, kadm.Partition{Topic: *t.Topic, Partition: p.Partition})
			}
		}
	}
	for batch := range slices.Chunk(displaced, electionsPerRequest) {
		results, err := c.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, kadm.Partitions(batch).TopicsSet())
		if err != nil {
			return err
		}
		for _, p := range batch {
			err := results[p.Topic][p.Partition].Err
			if err != nil && !errors.Is(err, kerr.ElectionNotNeeded) && !errors.Is(err, kerr.PreferredLeaderNotAvailable) {
				return fmt.Errorf("%s:%d: %w", p.Topic, p.Partition, err)
			}
		}
	}
	return nil
}

// Unregister removes a stopped broker, or else an observer of the quorum.
func (c *Client) Unregister(ctx context.Context, node int32, broker bool) error {
	if broker {
		req := kmsg.NewPtrUnregisterBrokerRequest()
		req.BrokerID = node
		resp, err := req.RequestWith(ctx, c.kafka)
		if err != nil || resp.ErrorCode == kerr.BrokerIDNotRegistered.Code {
			return err
		}
		return kafkaError(resp.ErrorCode, resp.ErrorMessage)
	}
	req := kmsg.NewPtrUnregisterControllerRequest()
	req.ControllerID = node
	resp, err := req.RequestWith(ctx, c.kafka)
	if err != nil || resp.ErrorCode == kerr.ControllerIDNotRegistered.Code {
		return err
	}
	return kafkaError(resp.ErrorCode, resp.ErrorMessage)
}
