package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller/balance"
	"github.com/streambus/streambus/deploy/operator/internal/plan"
)

const logDirsTimeout = 5 * time.Second

type topicPartition struct {
	topic     string
	partition int32
}

// describePlacement reads the drained brokers before the partitions. So a drained broker without replicas cannot get any later.
func (c *Client) describePlacement(ctx context.Context, broker kmsg.Requestor, view *plan.Cluster, withSizes bool) error {
	if err := describeBrokers(ctx, broker, view); err != nil {
		return fmt.Errorf("describe brokers: %w", err)
	}
	if err := describePartitions(ctx, broker, view); err != nil {
		return fmt.Errorf("describe partitions: %w", err)
	}
	if withSizes {
		return c.describeLogDirs(ctx, view)
	}
	return nil
}

func describeBrokers(ctx context.Context, broker kmsg.Requestor, view *plan.Cluster) error {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	resp, err := req.RequestWith(ctx, broker)
	if err == nil {
		err = kafkaError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return err
	}
	defaults, err := describeDefaults(ctx, broker)
	if err != nil {
		return err
	}
	view.Drained = nodeList(defaults[drainKey])
	noLeaders := nodeList(defaults[drainLeadersKey])
	var errMoves, errRate error
	view.MaxMoves, errMoves = strconv.Atoi(defaults[maxMovesKey])
	view.BytesPerSecond, errRate = strconv.ParseInt(defaults[moveRateKey], 10, 64)
	for _, b := range resp.Brokers {
		item := balance.Broker{ID: b.NodeID, Down: b.IsFenced, Drained: slices.Contains(view.Drained, b.NodeID), NoLeaders: slices.Contains(noLeaders, b.NodeID)}
		if b.Rack != nil {
			item.Rack = *b.Rack
		}
		view.Placement.Brokers = append(view.Placement.Brokers, item)
	}
	return errors.Join(errMoves, errRate)
}

// describeDefaults returns the cluster-wide dynamic properties. The limits of moves default to those of `cluster balance`.
func describeDefaults(ctx context.Context, broker kmsg.Requestor) (map[string]string, error) {
	resource := kmsg.NewDescribeConfigsRequestResource()
	resource.ResourceType = kmsg.ConfigResourceTypeBroker
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = append(req.Resources, resource)
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	values := map[string]string{maxMovesKey: "5", moveRateKey: "0"}
	for _, r := range resp.Resources {
		if err := kafkaError(r.ErrorCode, r.ErrorMessage); err != nil {
			return nil, err
		}
		for _, config := range r.Configs {
			if config.Value != nil {
				values[config.Name] = strings.TrimSpace(*config.Value)
			}
		}
	}
	return values, nil
}

func nodeList(text string) (ids []int32) {
	for part := range strings.SplitSeq(text, ",") {
		if id, err := strconv.ParseInt(strings.TrimSpace(part), 10, 32); err == nil {
			ids = append(ids, int32(id))
		}
	}
	return ids
}

// describePartitions lists the reassignments before and after the metadata. A moving partition has both its old and its new replicas in the
// metadata. If it were taken for a settled one, a plan would raise its replication factor.
func describePartitions(ctx context.Context, broker kmsg.Requestor, view *plan.Cluster) error {
	targets := map[topicPartition][]int32{}
	if err := listReassignments(ctx, broker, targets); err != nil {
		return err
	}
	meta, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, broker)
	if err == nil {
		err = errors.Join(kerr.ErrorForCode(meta.ErrorCode), listReassignments(ctx, broker, targets))
	}
	if err != nil {
		return err
	}
	view.Replicas = map[int32]int{}
	for _, t := range meta.Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil || t.Topic == nil {
			return errors.Join(errors.New("the metadata of a topic is incomplete"), err)
		}
		for _, p := range t.Partitions {
			for _, node := range p.Replicas {
				view.Replicas[node]++
			}
			item := balance.Partition{Topic: *t.Topic, Number: p.Partition, Replicas: p.Replicas, Internal: t.IsInternal, Leaderless: p.Leader < 0}
			if target, ok := targets[topicPartition{item.Topic, item.Number}]; ok {
				item.Moving = true
				item.Replicas = target
			}
			view.Placement.Partitions = append(view.Placement.Partitions, item)
		}
	}
	return nil
}

func listReassignments(ctx context.Context, broker kmsg.Requestor, targets map[topicPartition][]int32) error {
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, broker)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			targets[topicPartition{t.Topic, p.Partition}] = slices.DeleteFunc(p.Replicas, func(id int32) bool { return slices.Contains(p.RemovingReplicas, id) })
		}
	}
	return kafkaError(resp.ErrorCode, resp.ErrorMessage)
}

// describeLogDirs adds the sizes. It also counts the replicas on each broker's disks, as the chart's preflight does: the metadata omits
// topics that ACLs hide.
func (c *Client) describeLogDirs(ctx context.Context, view *plan.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, logDirsTimeout)
	defer cancel()
	received := make([]*kmsg.DescribeLogDirsResponse, len(view.Placement.Brokers))
	var requests sync.WaitGroup
	for i, b := range view.Placement.Brokers {
		if !b.Down {
			requests.Go(func() {
				// A broker is not fenced at once when it stops, and a plan can do without its sizes.
				if resp, err := kmsg.NewPtrDescribeLogDirsRequest().RequestWith(ctx, c.kafka.Broker(int(b.ID))); err == nil {
					received[i] = resp
				}
			})
		}
	}
	requests.Wait()
	responses := map[int32]*kmsg.DescribeLogDirsResponse{}
	for i, b := range view.Placement.Brokers {
		resp := received[i]
		if resp == nil {
			continue
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return fmt.Errorf("describe the log directories of broker %d: %w", b.ID, err)
		}
		responses[b.ID] = resp
		stored := 0
		for _, dir := range resp.Dirs {
			for _, t := range dir.Topics {
				stored += len(t.Partitions)
			}
		}
		view.Replicas[b.ID] = max(view.Replicas[b.ID], stored)
	}
	balance.AddSizes(&view.Placement, responses)
	return nil
}
