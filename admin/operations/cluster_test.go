package operations

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestANodeIsNotRemovedWithoutTheQuorum(t *testing.T) {
	if changed, err := RemoveNode(t.Context(), fake(t), 0); changed != nil || !errors.Is(err, kerr.BrokerNotAvailable) {
		t.Errorf("%+v, %v", changed, err)
	}
}

func TestDescribeClusterNamesFailedBrokers(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.SeedTopics(2, "a"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.DescribeLogDirs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if c.CurrentNode() == 1 {
			return nil, errors.New("hangs up"), true
		}
		resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		return resp, nil, true
	})
	d, err := DescribeCluster(t.Context(), Target{Bootstrap: c.ListenAddrs()}, DescribeClusterOptions{})
	if !errors.Is(err, kerr.ClusterAuthorizationFailed) || !strings.Contains(err.Error(), "node 1 at 127.0.0.1:") {
		t.Errorf("got %v", err)
	}
	if len(d.Nodes) != 2 || d.Nodes[0].State != NodeUp || d.Nodes[1].State != NodeSilent || d.Nodes[0].Bytes != nil || d.Nodes[0].Error == "" {
		t.Errorf("%+v", d.Nodes)
	}
}

// quorumResponse describes a quorum in which one voter has never contacted the leader.
func quorumResponse() *kmsg.DescribeQuorumResponse {
	member := func(id int32, end, heard int64) kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
		m := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		m.ReplicaID, m.LogEndOffset, m.LastFetchTimestamp, m.LastCaughtUpTimestamp = id, end, heard, heard
		return m
	}
	p := kmsg.NewDescribeQuorumResponseTopicPartition()
	p.LeaderID, p.LeaderEpoch, p.HighWatermark = 1, 7, 40
	p.CurrentVoters = append(p.CurrentVoters, member(2, -1, -1), member(1, 42, 1000))
	p.Observers = append(p.Observers, member(0, 30, 500))
	t := kmsg.NewDescribeQuorumResponseTopic()
	t.Topic, t.Partitions = "__cluster_metadata", append(t.Partitions, p)
	node, l := kmsg.NewDescribeQuorumResponseNode(), kmsg.NewDescribeQuorumResponseNodeListener()
	node.NodeID, l.Name, l.Host, l.Port = 2, "CONTROLLER", "::1", 9093
	node.Listeners = append(node.Listeners, l)
	resp := kmsg.NewPtrDescribeQuorumResponse()
	resp.Topics, resp.Nodes = append(resp.Topics, t), append(resp.Nodes, node)
	return resp
}

// serveQuorum makes c serve DescribeQuorum. respond fills in each response.
func serveQuorum(c *kfake.Cluster, respond func(*kmsg.DescribeQuorumResponse)) {
	c.ControlKey(int16(kmsg.ApiVersions), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
		for _, k := range []int16{1, 2, 3, 18, 32, 35, 55, 60} {
			resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: k, MaxVersion: min(kmsg.RequestForKey(k).MaxVersion(), 4)})
		}
		return resp, nil, true
	})
	c.ControlKey(int16(kmsg.DescribeQuorum), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
		respond(resp)
		return resp, nil, true
	})
}

func TestTheControllerIsTheQuorumsLeader(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.SeedTopics(1, "a"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	lost := false
	serveQuorum(c, func(resp *kmsg.DescribeQuorumResponse) {
		quorum := quorumResponse()
		resp.Topics, resp.Nodes = quorum.Topics, quorum.Nodes
		if lost {
			resp.Topics[0].Partitions[0].ErrorCode = kerr.NotLeaderForPartition.Code
		}
	})
	target := Target{Bootstrap: c.ListenAddrs()}
	d, err := DescribeCluster(t.Context(), target, DescribeClusterOptions{})
	if err != nil || d.Controller != 1 || d.ControllerEpoch != 7 || len(d.Quorum.Members) != 3 {
		t.Errorf("%+v, %v", d, err)
	}
	lost = true
	d, err = DescribeCluster(t.Context(), target, DescribeClusterOptions{})
	if !errors.Is(err, kerr.NotLeaderForPartition) || d == nil || d.Controller != -1 || d.Quorum != nil || len(d.Nodes) != 2 {
		t.Errorf("without a leader: %+v, %v", d, err)
	}
}
