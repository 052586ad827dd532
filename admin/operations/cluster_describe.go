package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/topicreplicas"
	"github.com/streambus/streambus/kafkaproto"
)

// ClusterDescription is the state of the whole cluster. A field is nil if no broker reported it.
type ClusterDescription struct {
	ID              string              `json:"clusterId"`
	Controller      int32               `json:"controller"`      // the active controller; -1: unknown
	ControllerEpoch int32               `json:"controllerEpoch"` // -1: unknown
	Quorum          *QuorumDescription  `json:"quorum"`          // nil: not reported, as by old versions of Kafka
	Nodes           []NodeDescription   `json:"nodes"`
	Totals          ClusterTotals       `json:"totals"`
	Troubled        []TroubledPartition `json:"troubledPartitions,omitempty"` // only if requested
	Moves           []WaitingMove       `json:"moves,omitempty"`

	Options DescribeClusterOptions `json:"-"`
	topics  Topics                 // nil: unknown
	target  Target
}

// NodeDescription is one node, sorted by id.
type NodeDescription struct {
	ID       int32    `json:"id"`
	Address  string   `json:"address,omitempty"` // of a broker's listener for clients, else of a controller's
	Rack     string   `json:"rack,omitempty"`
	Roles    []string `json:"roles"` // broker, controller; empty if only partitions name the node
	State    string   `json:"state"` // nodeUp, nodeFenced, nodeSilent, nodeMissing or nodeUnknown
	Leaders  int      `json:"leaders"`
	Replicas int      `json:"replicas"`
	Bytes    *int64   `json:"bytes"`           // of its replicas
	Error    string   `json:"error,omitempty"` // why the node did not respond

	// Set by ClusterDescription.AddDetails, where known.
	Version   string `json:"version,omitempty"`
	FreeBytes *int64 `json:"freeBytes,omitempty"` // the minimum over its log directories
	Disk      string `json:"disk,omitempty"`      // the worst state of its log directories
}

// The states of a node. A silent node is a broker that is registered and active, but did not respond. A missing node has
// replicas, but is not registered. Old clusters do not report fenced brokers, so there a fenced broker is missing, too.
const (
	NodeUp      = "up"
	NodeFenced  = "fenced"
	NodeSilent  = "silent"
	NodeMissing = "missing"
	NodeUnknown = "unknown" // a node that is only a controller, unless AddDetails finds it up
)

// ClusterTotals counts all partitions, those of internal topics included.
type ClusterTotals struct {
	Topics          int   `json:"topics"`
	Partitions      int   `json:"partitions"`
	Replicas        int   `json:"replicas"`
	UnderReplicated int   `json:"underReplicated"`
	UnderMinISR     int   `json:"underMinIsr"`
	Leaderless      int   `json:"withoutLeader"`
	NotPreferred    int   `json:"notLedByPreferred"` // of those that have a leader
	Bytes           int64 `json:"bytes"`             // of the nodes that responded
}

// TroubledPartition is a partition that needs attention.
type TroubledPartition struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	Leader    int32    `json:"leader"` // -1: none
	Replicas  []int32  `json:"replicas"`
	ISR       []int32  `json:"isr"`
	MinISR    int      `json:"minIsr,omitempty"` // min.insync.replicas; 0: not fetched, because all replicas are in sync
	Troubles  []string `json:"troubles"`         // of Troubles
}

// Troubles are the problems that a partition can have.
var Troubles = []string{withoutLeader, underMinISR, underReplicated, notPreferred}

const (
	withoutLeader   = "without leader"
	underMinISR     = "under min ISR"
	underReplicated = "under-replicated"
	notPreferred    = "not led by preferred replica"
)

// DescribeClusterOptions selects what is shown in addition to the totals.
type DescribeClusterOptions struct {
	Partitions bool // also list the unhealthy partitions
}

// DescribeCluster describes the whole cluster. It sends Metadata and DescribeLogDirs, and then, to brokers that have responded,
// DescribeCluster, DescribeQuorum and, if replicas are not in sync, DescribeConfigs and ListPartitionReassignments. Each step has its own
// part of the timeout. The result has the data of all successful requests even if the error is not nil. The error joins those of all
// requests that failed.
func DescribeCluster(ctx context.Context, t Target, o DescribeClusterOptions) (*ClusterDescription, error) {
	c := &ClusterDescription{Controller: -1, ControllerEpoch: -1, Options: o, target: t}
	client, done, err := t.open(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	steps := []func(context.Context, *kgo.Client) error{c.fetchMetadata, c.fetchBrokerSizes, c.fetchFencedBrokers,
		c.fetchQuorum, c.checkPartitions, c.fetchReassignments}
	var errs []error
	for _, fetch := range steps {
		step, cancel := context.WithTimeout(ctx, t.timeout()/time.Duration(len(steps)))
		err := fetch(step, client)
		cancel()
		if c.topics == nil {
			return nil, err
		}
		errs = append(errs, err)
	}
	if !o.Partitions {
		c.Troubled = nil
	}
	return c, errors.Join(errs...)
}

// fetchMetadata fetches the brokers and the topics.
func (c *ClusterDescription) fetchMetadata(ctx context.Context, client *kgo.Client) error {
	meta, topics, err := c.target.metadata(ctx, client)
	if err != nil {
		return prefixed("describe cluster", err)
	}
	if meta.ControllerID == kafkaproto.GatewayID {
		return prefixed("describe cluster", errGateway)
	}
	c.ID, c.Controller, c.topics = value(meta.ClusterID), meta.ControllerID, topics
	for _, b := range meta.Brokers {
		c.addBroker(b.NodeID, b.Host, b.Port, b.Rack, NodeUp)
	}
	return nil
}

func (c *ClusterDescription) addBroker(id int32, host string, port int32, rack *string, state string) {
	if c.node(id) < 0 {
		c.insert(NodeDescription{
			ID: id, Address: net.JoinHostPort(host, strconv.Itoa(int(port))), Rack: value(rack), Roles: []string{"broker"}, State: state,
		})
	}
}

// liveBrokers returns the IDs of the brokers whose state is up.
func (c *ClusterDescription) liveBrokers() []int32 {
	var ids []int32
	for _, n := range c.Nodes {
		if n.State == NodeUp {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// fetchFencedBrokers adds the brokers that Metadata leaves out (KIP-1073, from version 2 on). Old clusters do not report them.
func (c *ClusterDescription) fetchFencedBrokers(ctx context.Context, client *kgo.Client) error {
	ids := c.liveBrokers()
	if len(ids) == 0 {
		return nil
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	response, err := client.Broker(int(ids[0])).Request(ctx, req)
	if err != nil {
		return nil
	}
	for _, b := range response.(*kmsg.DescribeClusterResponse).Brokers {
		state := NodeUp
		if b.IsFenced {
			state = NodeFenced
		}
		c.addBroker(b.NodeID, b.Host, b.Port, b.Rack, state)
	}
	return nil
}

// fetchQuorum adds the quorum and its members.
func (c *ClusterDescription) fetchQuorum(ctx context.Context, client *kgo.Client) error {
	ids := c.liveBrokers()
	if len(ids) == 0 || !brokerSupportsAPI(ctx, client, ids[0], describeQuorumKey) {
		return nil
	}
	c.Controller = -1 // Metadata names any broker as the controller; only the quorum knows the active one
	var err error
	if c.Quorum, err = describeQuorum(ctx, client, ids); err != nil {
		return fmt.Errorf("describe cluster: metadata quorum: %w", err)
	}
	c.Controller, c.ControllerEpoch = c.Quorum.Leader, c.Quorum.LeaderEpoch
	c.addControllers()
	return nil
}

// checkPartitions counts the partitions. It reads min.insync.replicas of topics that have replicas out of sync.
func (c *ClusterDescription) checkPartitions(ctx context.Context, client *kgo.Client) error {
	for t := range c.topics {
		for i := range t.Partitions {
			c.count(value(t.Topic), &t.Partitions[i])
		}
		c.Totals.Topics++
	}
	minISR, err := c.minISRs(ctx, client)
	var replication map[string]topicreplicas.Topic
	if ids := c.liveBrokers(); err == nil && len(minISR) > 0 && brokerSupportsAPI(ctx, client, ids[0], int16(extension.DescribeReplication.API)) {
		replication, err = describeReplication(ctx, client.Broker(int(ids[0])))
	}
	c.classifyUnhealthy(minISR, replication)
	if err != nil {
		return fmt.Errorf("describe cluster: %s: %w", minISRKey, err)
	}
	return nil
}

// classifyUnhealthy sets the problems of each unhealthy partition, and adds them to the totals. A partition's effective minimum takes
// precedence over its topic's config.
func (c *ClusterDescription) classifyUnhealthy(minISR map[string]int, replication map[string]topicreplicas.Topic) {
	for i := range c.Troubled {
		p := &c.Troubled[i]
		p.MinISR = minISR[p.Topic]
		if effective := replication[p.Topic].MinISR; p.MinISR > 0 && int(p.Partition) < len(effective) {
			p.MinISR = effective[p.Partition]
		}
		p.Troubles = p.problems()
		for _, t := range p.Troubles {
			*c.Totals.Counter(t)++
		}
	}
}

// addControllers adds the members of the quorum that are not brokers, and gives the others the role of a controller.
func (c *ClusterDescription) addControllers() {
	for _, m := range c.Quorum.Members {
		i := c.node(m.Node)
		switch {
		case i < 0:
			c.insert(NodeDescription{ID: m.Node, Address: m.Address, Roles: []string{"controller"}, State: NodeUnknown})
		case m.Voter:
			c.Nodes[i].Roles = append(c.Nodes[i].Roles, "controller")
		}
	}
}

// node returns the index of a node, or -1.
func (c *ClusterDescription) node(id int32) int {
	if i := int(id) - 1; i >= 0 && i < len(c.Nodes) && c.Nodes[i].ID == id { // node IDs usually start at 1
		return i
	}
	i, ok := sort.Find(len(c.Nodes), func(i int) int { return cmp.Compare(id, c.Nodes[i].ID) })
	if !ok {
		return -1
	}
	return i
}

func (c *ClusterDescription) insert(n NodeDescription) {
	i, _ := slices.BinarySearchFunc(c.Nodes, n.ID, func(n NodeDescription, id int32) int { return cmp.Compare(n.ID, id) })
	c.Nodes = slices.Insert(c.Nodes, i, n)
}

// count adds a partition to the totals and, if it is unhealthy, to Troubled.
func (c *ClusterDescription) count(topic string, p *kmsg.MetadataResponseTopicPartition) {
	for _, id := range p.Replicas {
		i := c.node(id)
		if i < 0 {
			c.insert(NodeDescription{ID: id, Roles: []string{}, State: NodeMissing})
			i = c.node(id)
		}
		if c.Nodes[i].Replicas++; id == p.Leader {
			c.Nodes[i].Leaders++
		}
	}
	c.Totals.Partitions++
	c.Totals.Replicas += len(p.Replicas)
	unhealthy := TroubledPartition{Topic: topic, Partition: p.Partition, Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR}
	if len(unhealthy.problems()) > 0 {
		c.Troubled = append(c.Troubled, unhealthy)
	}
}

func (t *ClusterTotals) Counter(problem string) *int {
	switch problem {
	case withoutLeader:
		return &t.Leaderless
	case underMinISR:
		return &t.UnderMinISR
	case underReplicated:
		return &t.UnderReplicated
	}
	return &t.NotPreferred
}

// problems lists the problems of a partition. If min.insync.replicas is above the number of replicas, all of them are enough, as in Kafka.
func (p *TroubledPartition) problems() []string {
	var list []string
	if p.Leader < 0 {
		list = append(list, withoutLeader)
	}
	if len(p.ISR) < min(p.MinISR, len(p.Replicas)) {
		list = append(list, underMinISR)
	}
	if len(p.ISR) < len(p.Replicas) {
		list = append(list, underReplicated)
	}
	if p.Leader >= 0 && len(p.Replicas) > 0 && p.Leader != p.Replicas[0] {
		list = append(list, notPreferred)
	}
	return list
}

const minISRKey = "min.insync.replicas"

// minISRs reads min.insync.replicas of the topics that have replicas out of sync. The others don't need it.
func (c *ClusterDescription) minISRs(ctx context.Context, client *kgo.Client) (map[string]int, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for i := range c.Troubled {
		p := &c.Troubled[i]
		if n := len(req.Resources); len(p.ISR) < len(p.Replicas) && (n == 0 || req.Resources[n-1].ResourceName != p.Topic) {
			r := kmsg.NewDescribeConfigsRequestResource()
			r.ResourceType, r.ResourceName, r.ConfigNames = kmsg.ConfigResourceTypeTopic, p.Topic, []string{minISRKey}
			req.Resources = append(req.Resources, r)
		}
	}
	ids := c.liveBrokers()
	if len(req.Resources) == 0 || len(ids) == 0 || !brokerSupportsAPI(ctx, client, ids[0], describeConfigsKey) {
		return nil, nil
	}
	response, err := client.Broker(int(ids[0])).Request(ctx, req)
	if err != nil {
		return nil, err
	}
	list := map[string]int{}
	for _, r := range response.(*kmsg.DescribeConfigsResponse).Resources {
		if failed := kafkaError(r.ErrorCode, r.ErrorMessage); failed != nil && err == nil {
			err = failed
		}
		for _, entry := range r.Configs {
			if n, bad := strconv.Atoi(value(entry.Value)); entry.Name == minISRKey && bad == nil {
				list[r.ResourceName] = n
			}
		}
	}
	return list, err
}

// fetchBrokerSizes queries each broker for the total size of its replicas. This doubles as a liveness check: a broker that rejects the
// request, for example as unauthorized, counts as alive.
func (c *ClusterDescription) fetchBrokerSizes(ctx context.Context, client *kgo.Client) error {
	bytes, failures := queryEachBroker(c.liveBrokers(), func(id int32) (int64, error) { return fetchBrokerSize(ctx, client, id) })
	var errs []error
	for i := range c.Nodes {
		n := &c.Nodes[i]
		err := failures[n.ID]
		if err == nil {
			if size, queried := bytes[n.ID]; queried {
				n.Bytes = &size
				c.Totals.Bytes += size
			}
			continue
		}
		n.Error = oneLine(err.Error())
		var rejected *kerr.Error
		if !errors.As(err, &rejected) {
			n.State = NodeSilent
		}
		errs = append(errs, fmt.Errorf("describe cluster: node %d at %s: %w", n.ID, n.Address, err))
	}
	return errors.Join(errs...)
}
