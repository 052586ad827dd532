package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller/balance"
	"github.com/streambus/streambus/kafkaproto"
)

// Cluster configs that list the drained brokers. Apache Kafka does not have them.
const (
	drainKey        = "broker.drain"
	drainLeadersKey = "broker.drain.leaders"
)

var errGateway = errors.New("this address is a gateway listener, which shows all nodes as one: use another listener")

// placement returns the replica assignment and sizes, which are the input of a plan (Metadata, DescribeCluster, DescribeLogDirs,
// ListPartitionReassignments, DescribeConfigs). A fenced broker is Down, never Dead, because no API reports how long it has been down.
func placement(ctx context.Context, admin *kadm.Client, client *kgo.Client) (balance.Cluster, error) {
	c, err := assignments(ctx, admin, client)
	if err == nil {
		AddSizes(&c, logDirs(ctx, client, c.Brokers))
	}
	return c, err
}

// assignments is placement without the sizes.
func assignments(ctx context.Context, admin *kadm.Client, client *kgo.Client) (c balance.Cluster, err error) {
	topics, err := admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return c, fmt.Errorf("list topics: %w", err)
	}
	moving, err := reassignments(ctx, client)
	if err != nil {
		return c, err
	}
	if c.Brokers, err = placementBrokers(ctx, admin, client); err != nil {
		return c, err
	}
	for _, topic := range topics.Sorted() {
		for _, p := range topic.Partitions.Sorted() {
			id := topicPartition{topic.Topic, p.Partition}
			item := balance.Partition{Topic: id.topic, Number: id.partition, Replicas: p.Replicas, Internal: topic.IsInternal, Leaderless: p.Leader < 0}
			if m, ok := moving[id]; ok {
				item.Moving = true
				item.Replicas = slices.DeleteFunc(slices.Clone(m.Replicas), func(r int32) bool { return slices.Contains(m.RemovingReplicas, r) })
			}
			c.Partitions = append(c.Partitions, item)
		}
	}
	return c, nil
}

// reassignments returns the partitions that are moving.
func reassignments(ctx context.Context, client kmsg.Requestor) (map[topicPartition]kmsg.ListPartitionReassignmentsResponseTopicPartition, error) {
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, client)
	if err == nil {
		err = kafkaError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, fmt.Errorf("list reassignments: %w", err)
	}
	moving := map[topicPartition]kmsg.ListPartitionReassignmentsResponseTopicPartition{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			moving[topicPartition{t.Topic, p.Partition}] = p
		}
	}
	return moving, nil
}

func placementBrokers(ctx context.Context, admin *kadm.Client, client *kgo.Client) ([]balance.Broker, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	resp, err := req.RequestWith(ctx, client)
	if err == nil {
		err = kafkaError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, fmt.Errorf("describe cluster: %w", err)
	}
	drained, noLeaders, err := drainedBrokers(ctx, admin)
	if err != nil {
		return nil, err
	}
	var list []balance.Broker
	for _, b := range resp.Brokers {
		if b.NodeID == kafkaproto.GatewayID {
			return nil, errGateway
		}
		list = append(list, balance.Broker{
			ID: b.NodeID, Rack: value(b.Rack), Down: b.IsFenced, Drained: slices.Contains(drained, b.NodeID), NoLeaders: slices.Contains(noLeaders, b.NodeID),
		})
	}
	return list, nil
}

// drainedBrokers returns the brokers that are drained of replicas, and those that are drained only of leadership.
func drainedBrokers(ctx context.Context, admin *kadm.Client) (replicas, leaders []int32, err error) {
	configs, err := admin.DescribeBrokerConfigs(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("describe the cluster's properties: %w", err)
	}
	for _, r := range configs {
		if r.Err != nil {
			return nil, nil, fmt.Errorf("describe the cluster's properties: %w", r.Err)
		}
		for _, c := range r.Configs {
			switch c.Key {
			case drainKey:
				replicas = brokerList(c.MaybeValue())
			case drainLeadersKey:
				leaders = brokerList(c.MaybeValue())
			}
		}
	}
	return replicas, leaders, nil
}

func brokerList(text string) (ids []int32) {
	for part := range strings.SplitSeq(text, ",") {
		if id, err := strconv.ParseInt(strings.TrimSpace(part), 10, 32); err == nil {
			ids = append(ids, int32(id))
		}
	}
	return ids
}

// logDirs describes the log directories of the live brokers. The entry of a broker that does not respond is nil, which planning tolerates.
func logDirs(ctx context.Context, client *kgo.Client, brokers []balance.Broker) map[int32]*kmsg.DescribeLogDirsResponse {
	var ids []int32
	for _, b := range brokers {
		if !b.Down {
			ids = append(ids, b.ID)
		}
	}
	responses, _ := queryEachBroker(ids, func(id int32) (*kmsg.DescribeLogDirsResponse, error) {
		response, err := client.Broker(int(id)).Request(ctx, kmsg.NewPtrDescribeLogDirsRequest())
		if err != nil {
			return &kmsg.DescribeLogDirsResponse{}, err
		}
		return response.(*kmsg.DescribeLogDirsResponse), nil
	})
	return responses
}

// AddSizes is balance.AddSizes.
func AddSizes(c *balance.Cluster, responses map[int32]*kmsg.DescribeLogDirsResponse) {
	balance.AddSizes(c, responses)
}
