package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

const (
	maxStarting     = 20 // processes that start at once
	maxNodesPerCore = 20
	metadataPoll    = 250 * time.Millisecond
)

// nodeCluster is a cluster in racks. Its first nodes are the voters, and the others only brokers.
type nodeCluster struct {
	s        settings
	nodes    []*running
	stopped  map[*running]bool // nodes that are not expected to run
	warnings map[string]int    // by message, from the logs of processes that have ended
}

func rackOf(node *running) int { return (node.place.nodeID - 1) % rackCount }

func (c *nodeCluster) rack(rack int) []*running {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(node *running) bool { return rackOf(node) != rack })
}

// outside returns a voter in another rack than the given nodes, which share one.
func (c *nodeCluster) outside(nodes []*running) *running {
	return c.nodes[(rackOf(nodes[0])+1)%voterCount]
}

// place gives each of n nodes a directory and ports.
func (c *nodeCluster) place(n int) error {
	c.stopped, c.warnings = map[*running]bool{}, map[string]int{}
	var voters []string
	for id := 1; id <= n; id++ {
		p, err := newPlace(c.s.dir)
		if err != nil {
			return err
		}
		p.nodeID = id
		if id <= voterCount {
			voters = append(voters, fmt.Sprintf("%d@%s", id, p.address(1)))
		}
		node := &running{place: p}
		c.nodes = append(c.nodes, node)
		c.stopped[node] = true
	}
	for _, node := range c.nodes[:voterCount] {
		node.place.voters = strings.Join(voters, ",")
	}
	return nil
}

// crowded reports whether the nodes saturate the machine when several of them start. They then wait for a processor for seconds, and
// with the default timeouts, the resulting fencing and fetches would keep the machine saturated.
func (c *nodeCluster) crowded() bool { return len(c.nodes) > maxNodesPerCore*runtime.NumCPU() }

// start starts nodes, and returns when their ports are open.
func (c *nodeCluster) start(ctx context.Context, nodes []*running) error {
	var group errgroup.Group
	group.SetLimit(maxStarting)
	for _, node := range nodes {
		args := []string{"--set", fmt.Sprint("broker.rack=rack-", rackOf(node)), "--set", "node.memory.bytes=536870912", "--set", "log.wal.file.bytes=16777216"}
		if c.crowded() {
			args = append(args, "--set", "broker.session.timeout.ms=30000", "--set", "replica.fetch.wait.max.ms=2500", "--set", "log.dir.slow.sync.ms=0")
		}
		if node.place.voters == "" {
			args = append(args, "--node-id", fmt.Sprint(node.place.nodeID), "--set", "process.roles=broker")
			for _, voter := range c.nodes[:voterCount] {
				args = append(args, "--join", voter.place.address(1))
			}
		}
		delete(c.stopped, node)
		group.Go(func() error {
			cmd := streambusCommand(args...)(c.s, node.place)
			if c.crowded() && node.place.voters == "" { // so that the voters get more than their share
				cmd = exec.Command("nice", cmd.Args...)
			}
			if err := node.exec(ctx, cmd); err != nil {
				return fmt.Errorf("node %d: %w", node.place.nodeID, err)
			}
			return nil
		})
	}
	return group.Wait()
}

// stop signals nodes of one rack, and returns when they have exited and other nodes lead all partitions.
func (c *nodeCluster) stop(ctx context.Context, nodes []*running, signal syscall.Signal) error {
	for _, node := range nodes {
		c.stopped[node] = true
		if err := node.Signal(signal); err != nil {
			return fmt.Errorf("node %d: %w", node.place.nodeID, err)
		}
	}
	for _, node := range nodes {
		select {
		case <-node.Exited():
		case <-ctx.Done():
			return fmt.Errorf("node %d does not exit: %w", node.place.nodeID, ctx.Err())
		}
		if signal == syscall.SIGTERM && node.Wait() != nil {
			return fmt.Errorf("shutdown of node %d: %w: %s", node.place.nodeID, node.Wait(), node.LogTail())
		}
	}
	return c.await(ctx, c.outside(nodes), hasReplaced(nodes))
}

// restart starts the nodes that stop has stopped, and returns when all ISRs are full.
func (c *nodeCluster) restart(ctx context.Context, nodes []*running) error {
	c.countWarnings(nodes) // a start replaces the log
	if err := c.start(ctx, nodes); err != nil {
		return err
	}
	return c.await(ctx, c.outside(nodes), hasBrokers(len(c.nodes)), hasFullISRs)
}

// close kills all nodes, removes their data, and prints how often they have logged each warning or error.
func (c *nodeCluster) close() (err error) {
	c.countWarnings(c.nodes)
	for _, node := range c.nodes {
		if node.Running() {
			_ = node.Signal(os.Kill) // all at once, so that the others do not take over; it may have exited
		}
	}
	for _, node := range c.nodes {
		node.Kill()
		err = errors.Join(err, os.RemoveAll(node.place.dir))
	}
	for _, message := range slices.Sorted(maps.Keys(c.warnings)) {
		fmt.Fprintf(c.s.log, "%6d times %s\n", c.warnings[message], message)
	}
	return err
}

var logMessage = regexp.MustCompile(`level=(WARN|ERROR) msg=("[^"]*"|\S+)`)

func (c *nodeCluster) countWarnings(nodes []*running) {
	for _, node := range nodes {
		for _, message := range logMessage.FindAllString(logOf(node), -1) {
			c.warnings[message]++
		}
	}
}

func logOf(node *running) string {
	text, _ := os.ReadFile(node.place.logFile()) // missing if the node never started
	return string(text)
}

// request sends a request to one node. It uses a new client, which has no stale connection.
func request(ctx context.Context, to *running, req kmsg.Request) (kmsg.Response, error) {
	client, err := to.place.client()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	return client.SeedBrokers()[0].Request(ctx, req)
}

func (c *nodeCluster) activeController(ctx context.Context) (*running, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	resp, err := request(ctx, c.nodes[0], req)
	if err != nil {
		return nil, err
	}
	quorum := resp.(*kmsg.DescribeQuorumResponse)
	for _, t := range quorum.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 && p.LeaderID >= 1 && p.LeaderID <= voterCount {
				return c.nodes[p.LeaderID-1], nil
			}
		}
	}
	return nil, errors.Join(errors.New("no active controller"), kerr.ErrorForCode(quorum.ErrorCode))
}

// condition returns an error that says what the metadata still lacks.
type condition func(*kmsg.MetadataResponse) error

// await waits until one node's metadata meets the conditions. It fails as soon as any node exits unexpectedly.
func (c *nodeCluster) await(ctx context.Context, witness *running, conditions ...condition) error {
	var unmet error
	for {
		for _, node := range c.nodes {
			if !c.stopped[node] && !node.Running() {
				return fmt.Errorf("node %d has exited: %s", node.place.nodeID, node.LogTail())
			}
		}
		resp, err := request(ctx, witness, kmsg.NewPtrMetadataRequest())
		for i := 0; err == nil && i < len(conditions); i++ {
			err = conditions[i](resp.(*kmsg.MetadataResponse))
		}
		if err == nil {
			return nil
		}
		if ctx.Err() == nil {
			unmet = err
		}
		if err := pause(ctx, metadataPoll); err != nil {
			return errors.Join(err, unmet)
		}
	}
}

func hasBrokers(n int) condition {
	return func(m *kmsg.MetadataResponse) error {
		if len(m.Brokers) != n {
			return fmt.Errorf("%d of %d brokers are active", len(m.Brokers), n)
		}
		return nil
	}
}

func allPartitions(holds func(*kmsg.MetadataResponseTopicPartition) bool) condition {
	return func(m *kmsg.MetadataResponse) error {
		for _, t := range m.Topics {
			for i := range t.Partitions {
				if p := &t.Partitions[i]; !holds(p) {
					return fmt.Errorf("%s-%d has leader %d, replicas %v and ISR %v", *t.Topic, p.Partition, p.Leader, p.Replicas, p.ISR)
				}
			}
		}
		return nil
	}
}

var hasFullISRs = allPartitions(func(p *kmsg.MetadataResponseTopicPartition) bool {
	return p.Leader >= 0 && len(p.ISR) == replicationFactor && len(p.Replicas) == replicationFactor
})

func hasReplaced(nodes []*running) condition {
	return allPartitions(func(p *kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader >= 0 && !slices.ContainsFunc(nodes, func(node *running) bool { return slices.Contains(p.ISR, int32(node.place.nodeID)) })
	})
}

func hasNoReplicas(node *running) condition {
	return allPartitions(func(p *kmsg.MetadataResponseTopicPartition) bool {
		return !slices.Contains(p.Replicas, int32(node.place.nodeID))
	})
}

// leadAsPreferred holds once the nodes lead all partitions whose first replica they have.
func leadAsPreferred(nodes []*running) condition {
	return allPartitions(func(p *kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader == p.Replicas[0] || !slices.ContainsFunc(nodes, func(node *running) bool { return int32(node.place.nodeID) == p.Replicas[0] })
	})
}
