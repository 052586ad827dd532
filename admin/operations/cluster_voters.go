package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// NodeChange is the result of a change to a node's membership.
type NodeChange struct {
	Node      int32  `json:"node"`
	Directory string `json:"directoryId,omitempty"` // its current or former ID in the metadata quorum
	Result    string `json:"result"`                // nodeVoter, nodeObserver or nodeRemoved
}

// The results of changes of nodes.
const (
	nodeVoter    = "voter"
	nodeObserver = "observer"
	nodeRemoved  = "removed"
)

// AddVoter promotes a node to a voter of the metadata quorum (AddRaftVoter, key 80).
func AddVoter(ctx context.Context, t Target, node int32) (*NodeChange, error) {
	return t.changeNode(ctx, "add voter", func(ctx context.Context, client *kgo.Client, q *QuorumDescription) (*NodeChange, error) {
		m := q.member(node)
		if m == nil {
			return nil, fmt.Errorf("node %d has not joined the cluster: start it first", node)
		}
		req := kmsg.NewPtrAddRaftVoterRequest()
		req.TimeoutMillis, req.VoterID, req.VoterDirectoryID = int32(t.timeout().Milliseconds()), node, m.directory
		l := kmsg.NewAddRaftVoterRequestListener()
		l.Name = q.listener // its address is that at which the node joined
		req.Listeners = append(req.Listeners, l)
		resp, err := req.RequestWith(ctx, client)
		if err == nil {
			err = kafkaError(resp.ErrorCode, resp.ErrorMessage)
		}
		return &NodeChange{node, m.Directory, nodeVoter}, err
	})
}

// RemoveVoter demotes a voter of the metadata quorum to an observer (RemoveRaftVoter, key 81).
func RemoveVoter(ctx context.Context, t Target, node int32) (*NodeChange, error) {
	return t.changeNode(ctx, "remove voter", func(ctx context.Context, client *kgo.Client, q *QuorumDescription) (*NodeChange, error) {
		m := q.member(node)
		if m == nil {
			return nil, &brokerError{kerr.VoterNotFound, fmt.Sprintf("node %d is not in the cluster", node)}
		}
		return &NodeChange{node, m.Directory, nodeObserver}, removeVoter(ctx, client, m)
	})
}

func removeVoter(ctx context.Context, client *kgo.Client, m *QuorumMember) error {
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = m.Node, m.directory
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kafkaError(resp.ErrorCode, resp.ErrorMessage)
}

// changeNode describes the quorum and then changes it. The result is nil if there is an error.
func (t Target) changeNode(ctx context.Context, what string, change func(context.Context, *kgo.Client, *QuorumDescription) (*NodeChange, error)) (*NodeChange, error) {
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	q, err := currentQuorum(ctx, client)
	var changed *NodeChange
	if err == nil {
		changed, err = change(ctx, client, q)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return changed, nil
}

// currentQuorum describes the quorum through the brokers in the metadata.
func currentQuorum(ctx context.Context, client *kgo.Client) (*QuorumDescription, error) {
	meta, err := firstMetadata(ctx, client, kmsg.NewPtrMetadataRequest())
	if err != nil {
		return nil, err
	}
	var ids []int32
	for _, b := range meta.Brokers {
		ids = append(ids, b.NodeID)
	}
	q, err := describeQuorum(ctx, client, ids)
	if err == nil && q == nil {
		err = kerr.BrokerNotAvailable
	}
	return q, err
}

// RemoveNode removes a stopped node that has no replicas: its voter status, its broker registration, and its quorum membership. If it was
// only demoted to an observer, RemoveNode returns that change together with the error.
func RemoveNode(ctx context.Context, t Target, node int32) (*NodeChange, error) {
	d, err := describeAfterStop(ctx, t, node)
	if err == nil && d.Quorum == nil {
		err = fmt.Errorf("remove node: %w", &brokerError{kerr.BrokerNotAvailable, "no broker returned the state of the metadata quorum"})
	}
	if d == nil || d.Quorum == nil {
		return nil, err
	}
	i := d.node(node)
	if i < 0 {
		return nil, fmt.Errorf("remove node: %w", &brokerError{kerr.BrokerIDNotRegistered, fmt.Sprintf("node %d is not in the cluster", node)})
	}
	switch n := d.Nodes[i]; {
	case n.State == NodeSilent:
		return nil, fmt.Errorf("remove node: node %d does not respond, but is not fenced yet: if it has stopped, repeat the command after broker.session.timeout.ms", node)
	case n.State == NodeUp || d.Quorum.isAlive(node):
		return nil, fmt.Errorf("remove node: node %d is alive: stop it first", node)
	case n.Replicas > 0:
		return nil, fmt.Errorf("remove node: node %d still has replicas (%d): move them to other nodes first", node, n.Replicas)
	}
	broker := slices.Contains(d.Nodes[i].Roles, "broker")
	var demoted *NodeChange
	removed, err := t.changeNode(ctx, "remove node", func(ctx context.Context, client *kgo.Client, q *QuorumDescription) (*NodeChange, error) {
		change := &NodeChange{Node: node, Result: nodeRemoved}
		if m := q.member(node); m != nil {
			change.Directory = m.Directory
			if m.Voter {
				if err := removeVoter(ctx, client, m); err != nil {
					return nil, err
				}
				demoted = &NodeChange{node, m.Directory, nodeObserver}
			}
		}
		if err := unregister(ctx, client, node, broker); err != nil || !broker {
			return change, err
		}
		return change, removeObserver(ctx, client, node)
	})
	if err != nil {
		return demoted, err
	}
	return removed, nil
}

// describeAfterStop describes the cluster. A node that has just stopped still counts as alive, so in that case it waits for livenessTimeout
// and describes the cluster again.
func describeAfterStop(ctx context.Context, t Target, node int32) (*ClusterDescription, error) {
	d, err := DescribeCluster(ctx, t, DescribeClusterOptions{})
	if d == nil || d.Quorum == nil || !d.Quorum.isAlive(node) {
		return d, err
	}
	select {
	case <-time.After(livenessTimeout):
		return DescribeCluster(ctx, t, DescribeClusterOptions{})
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// removePause is the time between two attempts to remove an observer.
const removePause = time.Second

// removeObserver returns when an unregistered broker has left the metadata quorum too. The controller normally does both at once. It keeps
// a member that responds, and up to release 0.4.0 also one that has been silent for less than 30 seconds.
func removeObserver(ctx context.Context, client *kgo.Client, node int32) error {
	for {
		q, err := currentQuorum(ctx, client)
		if err == nil && q.member(node) == nil {
			return nil
		}
		if err == nil {
			if versions, _ := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, client); versions != nil && !canUnregisterControllers(versions) {
				return nil // older releases of Kafka drop a silent observer by themselves
			}
			err = unregister(ctx, client, node, false)
		}
		if err == nil || errors.Is(err, kerr.ControllerIDNotRegistered) {
			return nil
		}
		if errors.Is(err, kerr.InvalidRequest) {
			select {
			case <-time.After(removePause):
				continue
			case <-ctx.Done():
			}
		}
		return fmt.Errorf("broker %d is unregistered, but may still be an observer of the metadata quorum; repeat the command: %w", node, err)
	}
}

func canUnregisterControllers(versions *kmsg.ApiVersionsResponse) bool {
	key := kmsg.NewPtrUnregisterControllerRequest().Key()
	return slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key })
}

// unregister removes the registration of a broker (UnregisterBroker, key 64) or a dedicated controller (UnregisterController, key 94).
func unregister(ctx context.Context, client *kgo.Client, node int32, broker bool) error {
	if broker {
		req := kmsg.NewPtrUnregisterBrokerRequest()
		req.BrokerID = node
		resp, err := req.RequestWith(ctx, client)
		if err != nil {
			return err
		}
		return kafkaError(resp.ErrorCode, resp.ErrorMessage)
	}
	req := kmsg.NewPtrUnregisterControllerRequest()
	req.ControllerID = node
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kafkaError(resp.ErrorCode, resp.ErrorMessage)
}

// livenessTimeout is how long a member counts as alive after its last response to the leader.
const livenessTimeout = 3 * time.Second

// isAlive reports whether a member has responded to the leader within livenessTimeout. Both timestamps are from the leader's clock.
func (q *QuorumDescription) isAlive(node int32) bool {
	m, leader := q.member(node), q.member(q.Leader)
	return m != nil && leader != nil && m.LastFetch != nil && leader.LastFetch != nil &&
		leader.LastFetch.Sub(*m.LastFetch) < livenessTimeout
}

// member finds a member of the quorum, nil if there is none.
func (q *QuorumDescription) member(node int32) *QuorumMember {
	i := slices.IndexFunc(q.Members, func(m QuorumMember) bool { return m.Node == node })
	if i < 0 {
		return nil
	}
	return &q.Members[i]
}
