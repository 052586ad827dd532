package operations

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// QuorumDescription is the quorum that keeps the cluster's metadata, as its leader sees it. Offsets are those of its log.
type QuorumDescription struct {
	Leader        int32          `json:"leader"`
	LeaderEpoch   int32          `json:"leaderEpoch"`
	HighWatermark int64          `json:"highWatermark"`
	Members       []QuorumMember `json:"members"` // voters first, each kind by node id

	listener string // name of the listener at which the voters reach one another
}

// QuorumMember is a node that replicates the metadata.
type QuorumMember struct {
	Node         int32      `json:"node"`
	Directory    string     `json:"directoryId,omitempty"`
	Address      string     `json:"address,omitempty"` // known of voters only
	Voter        bool       `json:"voter"`
	Leader       bool       `json:"leader"`
	End          int64      `json:"endOffset"` // of its log; -1: unknown to the leader
	Lag          *int64     `json:"lag"`       // entries that only the leader has
	LastFetch    *time.Time `json:"lastFetch"`
	LastCaughtUp *time.Time `json:"lastCaughtUp"` // when it last had all entries of the leader

	directory [16]byte
}

const describeQuorumKey = 55

// maxQuorumQueries limits how many brokers are queried for the quorum. Each one forwards the request to the leader, or waits if there is
// none.
const maxQuorumQueries = 3

// describeQuorum queries a few brokers concurrently and returns the first successful response (DescribeQuorum, key 55). If all fail, it
// prefers a broker's error code to a timeout.
func describeQuorum(ctx context.Context, client *kgo.Client, brokers []int32) (*QuorumDescription, error) {
	type result struct {
		q   *QuorumDescription
		err error
	}
	brokers = brokers[:min(len(brokers), maxQuorumQueries)]
	results := make(chan result, len(brokers))
	for _, id := range brokers {
		go func() {
			q, err := describeQuorumBy(ctx, client, id)
			results <- result{q, err}
		}()
	}
	var failure error
	for range brokers {
		a := <-results
		if a.err == nil {
			return a.q, nil
		}
		var rejected *kerr.Error
		if failure == nil || errors.As(a.err, &rejected) {
			failure = a.err
		}
	}
	return nil, failure
}

func describeQuorumBy(ctx context.Context, client *kgo.Client, broker int32) (*QuorumDescription, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	t, p := kmsg.NewDescribeQuorumRequestTopic(), kmsg.NewDescribeQuorumRequestTopicPartition()
	t.Topic = kafkaproto.MetadataTopic
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	response, err := client.Broker(int(broker)).Request(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := response.(*kmsg.DescribeQuorumResponse)
	if err := kafkaError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, orMissing(nil)
	}
	partition := &resp.Topics[0].Partitions[0]
	if err := kafkaError(partition.ErrorCode, partition.ErrorMessage); err != nil {
		return nil, err
	}
	return quorumOf(partition, resp.Nodes), nil
}

func quorumOf(partition *kmsg.DescribeQuorumResponseTopicPartition, nodes []kmsg.DescribeQuorumResponseNode) *QuorumDescription {
	q := &QuorumDescription{Leader: partition.LeaderID, LeaderEpoch: partition.LeaderEpoch, HighWatermark: partition.HighWatermark}
	addresses := map[int32]string{}
	for _, n := range nodes {
		if len(n.Listeners) > 0 {
			l := n.Listeners[0]
			addresses[n.NodeID] = net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port)))
			q.listener = l.Name
		}
	}
	end := int64(-1)
	add := func(list []kmsg.DescribeQuorumResponseTopicPartitionReplicaState, voter bool) {
		for _, r := range list {
			m := QuorumMember{
				Node: r.ReplicaID, Address: addresses[r.ReplicaID], Voter: voter, Leader: voter && r.ReplicaID == partition.LeaderID, End: r.LogEndOffset,
				LastFetch: optionalTime(r.LastFetchTimestamp), LastCaughtUp: optionalTime(r.LastCaughtUpTimestamp), directory: r.ReplicaDirectoryID,
			}
			if r.ReplicaDirectoryID != [16]byte{} {
				m.Directory = topicID(r.ReplicaDirectoryID)
			}
			if m.Leader {
				end = m.End
			}
			q.Members = append(q.Members, m)
		}
	}
	add(partition.CurrentVoters, true)
	add(partition.Observers, false)
	for i := range q.Members {
		if m := &q.Members[i]; m.End >= 0 && end >= 0 {
			lag := max(0, end-m.End)
			m.Lag = &lag
		}
	}
	slices.SortStableFunc(q.Members, func(a, b QuorumMember) int {
		if a.Voter != b.Voter {
			if a.Voter {
				return -1
			}
			return 1
		}
		return cmp.Compare(a.Node, b.Node)
	})
	return q
}

// optionalTime returns nil for a negative time, which means none in Kafka's responses.
func optionalTime(ms int64) *time.Time {
	if ms < 0 {
		return nil
	}
	t := time.UnixMilli(ms)
	return &t
}
