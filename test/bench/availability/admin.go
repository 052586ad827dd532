package main

// The requests that prepare and check a row. Each uses a new client, which has no stale connections or metadata.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	requestTimeout = 5 * time.Second
	readTimeout    = 20 * time.Second
)

func withClient(seed host, timeout time.Duration, f func(context.Context, *kgo.Client) error, options ...kgo.Opt) error {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(seed.address(brokerPort)))...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return f(ctx, client)
}

// request sends one request to one node.
func request[Response kmsg.Response](to host, req kmsg.Request) (response Response, err error) {
	err = withClient(to, requestTimeout, func(ctx context.Context, client *kgo.Client) error {
		r, err := client.SeedBrokers()[0].Request(ctx, req)
		if err != nil {
			return fmt.Errorf("%s to node %d: %w", kmsg.NameForKey(req.Key()), to, err)
		}
		response = r.(Response)
		return nil
	})
	return response, err
}

func checkHealthy(id host) error {
	metadata, err := request[*kmsg.MetadataResponse](id, kmsg.NewPtrMetadataRequest())
	if err != nil {
		return err
	}
	if len(metadata.Brokers) != nodeCount {
		return fmt.Errorf("node %d reports %d brokers", id, len(metadata.Brokers))
	}
	for _, t := range metadata.Topics {
		for _, p := range t.Partitions {
			if p.Leader < 0 || len(p.ISR) != nodeCount {
				return fmt.Errorf("node %d reports leader %d and ISR %v for %s-%d", id, p.Leader, p.ISR, *t.Topic, p.Partition)
			}
		}
	}
	return nil
}

func preferredLeader(partition int) host { return nodeHosts[partition%nodeCount] }

// createTopic creates a topic in which each node leads the same number of partitions.
func createTopic(via host, name string) error {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for p := range partitionCount {
		assignment := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p)}
		// The partitions of one leader get different successors.
		followers := nodesExcept(preferredLeader(p))
		first := p / nodeCount % 2
		assignment.Replicas = []int32{int32(preferredLeader(p)), int32(followers[first]), int32(followers[1-first])}
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, assignment)
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	response, err := request[*kmsg.CreateTopicsResponse](via, req)
	if err != nil {
		return err
	}
	if len(response.Topics) != 1 {
		return errors.New("CreateTopics response lacks the topic")
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

// checkLeaders returns an error unless every node knows the topic, and the preferred replicas lead the partitions of all topics.
func checkLeaders(topic string) error {
	return forEach(nodeHosts, func(id host) error {
		metadata, err := request[*kmsg.MetadataResponse](id, kmsg.NewPtrMetadataRequest())
		if err != nil {
			return err
		}
		found := false
		for _, t := range metadata.Topics {
			found = found || *t.Topic == topic && len(t.Partitions) == partitionCount
			for _, p := range t.Partitions {
				if slices.Index(p.Replicas, p.Leader) != 0 {
					return fmt.Errorf("node %d reports leader %d and replicas %v for %s-%d", id, p.Leader, p.Replicas, *t.Topic, p.Partition)
				}
			}
		}
		if !found {
			return fmt.Errorf("node %d does not know topic %s", id, topic)
		}
		return nil
	})
}

// electPreferredLeaders undoes the leader changes of earlier rows. Its callers check the leaders that they depend on.
func electPreferredLeaders() error {
	_, err := request[*kmsg.ElectLeadersResponse](nodeHosts[0], kmsg.NewPtrElectLeadersRequest())
	return err
}

// activeController uses DescribeQuorum, because Kafka's Metadata response names a random broker as the controller.
func activeController() (host, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	response, err := request[*kmsg.DescribeQuorumResponse](nodeHosts[0], req)
	if err != nil {
		return 0, err
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 && p.LeaderID > 0 {
				return host(p.LeaderID), nil
			}
		}
	}
	return 0, errors.New("no active controller")
}

// groupCoordinatedBy returns the first of the group ids whose coordinator is the given node.
func groupCoordinatedBy(id host, groups ...string) (string, error) {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorKeys = groups
	response, err := request[*kmsg.FindCoordinatorResponse](id, req)
	if err != nil {
		return "", err
	}
	for _, c := range response.Coordinators {
		if c.ErrorCode == 0 && host(c.NodeID) == id {
			return c.Key, nil
		}
	}
	return "", fmt.Errorf("node %d does not coordinate the consumer group", id)
}

// readTopic returns every record of a topic up to the high watermarks, or an error if it cannot read them all.
func readTopic(seed host, topic string) (map[record]bool, error) {
	found := map[record]bool{}
	err := withClient(seed, readTimeout, func(ctx context.Context, client *kgo.Client) error {
		ends, err := kadm.NewClient(client).ListEndOffsets(ctx, topic)
		if err = errors.Join(err, ends.Error()); err != nil {
			return err
		}
		if len(ends[topic]) != partitionCount {
			return fmt.Errorf("got the end offsets of %d partitions, want %d", len(ends[topic]), partitionCount)
		}
		unread := map[int32]int64{} // end offsets
		for p, end := range ends[topic] {
			if end.Offset > 0 {
				unread[p] = end.Offset
			}
		}
		for len(unread) > 0 {
			fetches := client.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return err
			}
			for r := range fetches.RecordsAll() {
				found[record{int(r.Partition), string(r.Value)}] = true
				if r.Offset+1 >= unread[r.Partition] {
					delete(unread, r.Partition)
				}
			}
		}
		return nil
	}, kgo.ConsumeTopics(topic))
	if err != nil {
		return nil, fmt.Errorf("read topic %s: %w", topic, err)
	}
	return found, nil
}
