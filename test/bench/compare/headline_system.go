package main

// A system of the headline is a cluster with one node in each rack.

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/test/bench/internal/container"
	"github.com/streambus/streambus/test/bench/internal/disk"
)

// kafkaTuning lets the kernel size the socket buffers, as it does for StreamBus. Kafka's defaults are fixed at 100 KB or less.
const kafkaTuning = "socket.send.buffer.bytes=-1\nsocket.receive.buffer.bytes=-1\nreplica.socket.receive.buffer.bytes=-1\n"

// kafkaTuningOptions give the heap huge pages. The compiler threads stay, because their CPU time would vanish with them.
var kafkaTuningOptions = []string{"-XX:+UseTransparentHugePages", "-XX:-UseDynamicNumberOfCompilerThreads"}

// rack has the disk and the memory of one node. The systems use it in turn.
type rack struct {
	dir       string
	container *container.Container // nil without a limit
}

// system is a column of the headline.
type system struct {
	name            string
	settings        settings // with its binary and overrides
	kafkaProperties []string
	racks           []rack
	volume          disk.Volume // zero unless the disks are simulated
	node            *running    // the first one; nil until a load needs it, and after a failure
	topic           roundTopic
	releasePages    func() // of keepPagesPresent; nil while the system is stopped
}

// roundTopic is the only topic of a system. It has the default configuration, so it keeps all records.
type roundTopic struct {
	number     int // 0 before the first
	partitions int32
	codec      string // set once a stream has filled it
	records    float64
}

func (t roundTopic) name() string { return fmt.Sprint("events-", t.number) }

// build identifies the program that the system runs.
func (y *system) build() (string, error) {
	if y.name == onKafka {
		return kafkaVersion, nil
	}
	binary, err := os.ReadFile(y.settings.streambus)
	return fmt.Sprintf("%x", sha256.Sum256(binary)), err
}

func (y *system) dirs() (dirs []string) {
	for _, r := range y.racks {
		dirs = append(dirs, r.dir)
	}
	return dirs
}

func (y *system) policy() string {
	return strings.TrimSuffix(strings.TrimPrefix(y.name, earlier), twinSuffix)
}

// properties are the same for Kafka and StreamBus.
func (y *system) properties(p place) string {
	return fmt.Sprintf(`listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s,REPLICATION://%[3]s
advertised.listeners=PLAINTEXT://%[1]s,REPLICATION://%[3]s
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,REPLICATION:PLAINTEXT
inter.broker.listener.name=REPLICATION
broker.rack=rack-%[4]d
min.insync.replicas=%[5]d
`, p.address(0), p.address(1), p.address(3), p.nodeID, len(y.racks)/2+1)
}

func (y *system) writeProperties(ctx context.Context, s settings, p place) error {
	if y.name != onKafka {
		return writeProperties(p, y.properties(p))
	}
	return formatKafka(y.properties(p)+promptDeletion+kafkaTuning+strings.Join(y.kafkaProperties, "\n"))(ctx, s, p)
}

// command starts a node in its rack's container, from which StreamBus derives its memory budget.
func (y *system) command(s settings, p place) *exec.Cmd {
	cmd := s.overrides.command(s.streambus, []string{
		"serve", "--config", properties(p), "--admin-listen", p.address(2), "--log-level", "warn", "--set", "log.flush.policy=" + y.policy(),
	})
	if y.name == onKafka {
		cmd = kafkaCommand(s, p)
		cmd.Args = slices.Insert(cmd.Args, 1, kafkaTuningOptions...)
	}
	return y.racks[p.nodeID-1].container.Wrap(cmd)
}

func (y *system) start(ctx context.Context) (err error) {
	y.node, err = subject{prepare: y.writeProperties, command: y.command}.startCluster(ctx, y.settings, y.dirs()...)
	return err
}

func (y *system) target() bench.Target { return y.node.target(y.topic.name(), y.topic.partitions) }

// replaceTopic gives the system an empty topic, and returns when the nodes are idle. With oneLeader, the first node leads all partitions.
func (y *system) replaceTopic(ctx context.Context, partitions int32, oneLeader bool) error {
	const idlePeriod = 500 * time.Millisecond
	_, err := usageOf(ctx, y.node.pids(), idlePeriod, func() (err error) {
		if y.topic.number > 0 {
			err = y.deleteTopic(ctx)
		}
		y.topic = roundTopic{number: y.topic.number + 1, partitions: partitions}
		if err == nil && oneLeader {
			err = y.createOnFirstNode(ctx)
		}
		if err != nil {
			return err
		}
		_, err = y.node.load(ctx, y.topic.name(), partitions, createTopic)
		return err
	})
	return err
}

// deleteTopic returns when the nodes have freed the topic's space.
func (y *system) deleteTopic(ctx context.Context) error {
	const maxLeftBytes = 300 << 20 // StreamBus keeps its open WAL file and its reserve
	err := bench.DeleteTopic(ctx, y.target())
	for _, n := range y.node.nodes() {
		if err != nil {
			return err
		}
		err = until(ctx, func() (bool, error) {
			kafkaDirs, _ := filepath.Glob(filepath.Join(n.place.dir, "data", y.topic.name()+"-*")) // the pattern is valid
			left, err := diskBytes(n.place.dir)
			return left <= maxLeftBytes && len(kafkaDirs) == 0, err
		})
	}
	return err
}

// createOnFirstNode creates the topic so that the first node leads all its partitions.
func (y *system) createOnFirstNode(ctx context.Context) error {
	client, err := y.node.place.client()
	if err != nil {
		return err
	}
	defer client.Close()
	var replicas []int32
	for _, n := range y.node.nodes() {
		replicas = append(replicas, int32(n.place.nodeID))
	}
	t := kmsg.CreateTopicsRequestTopic{Topic: y.topic.name(), NumPartitions: -1, ReplicationFactor: -1}
	for p := range y.topic.partitions {
		t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: replicas})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// restart restarts one node after the other, and returns when the preferred replicas lead again and nothing is left to sort.
func (y *system) restart(ctx context.Context) error {
	for _, n := range y.node.nodes() {
		err := n.Stop(ctx, syscall.SIGTERM)
		if err != nil {
			return err
		}
		cmd := y.command(y.settings, n.place)
		cmd.Args = append(cmd.Args, "--set", "log.scrub.bytes.per.second=0") // a start begins a scrub, which would fill the page cache
		err = n.exec(ctx, cmd)
		if err != nil {
			return err
		}
		err = y.awaitPreferredLeaders(ctx, n)
		if err != nil {
			return err
		}
	}
	return y.awaitSorting(ctx)
}

// awaitPreferredLeaders holds elections until a node reports full ISRs with their preferred leaders.
func (y *system) awaitPreferredLeaders(ctx context.Context, n *running) error {
	client, err := n.place.client()
	if err != nil {
		return err
	}
	defer client.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr(y.topic.name())}}
	return until(ctx, func() (bool, error) {
		_, _ = kadm.NewClient(client).ElectLeaders(ctx, kadm.ElectPreferredReplica, nil) // the metadata shows the result
		resp, err := req.RequestWith(ctx, client.SeedBrokers()[0])
		if err != nil || len(resp.Topics[0].Partitions) == 0 {
			return false, nil // the node is still starting
		}
		return !slices.ContainsFunc(resp.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader != p.Replicas[0] || len(p.ISR) < len(p.Replicas)
		}), nil
	})
}

func (y *system) stop(failed bool) (err error) {
	if y.node != nil {
		err = y.node.stop(failed)
	}
	if y.releasePages != nil {
		y.releasePages()
	}
	y.node = nil
	y.releasePages = nil
	y.topic = roundTopic{}
	return err
}

func (r *running) isKafka() bool { return slices.Contains(r.Args(), "kafka.Kafka") }
