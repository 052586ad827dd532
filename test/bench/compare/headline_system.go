package main

// A system of the headline is a cluster with one node in each rack.

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/test/bench/internal/container"
)

// kafkaTuning lets the kernel size the socket buffers, as it does for StreamBus. Kafka's defaults are fixed at 100 KB or less. It also keeps an
// idle controller from writing to the shared volumes twice a second.
const kafkaTuning = "socket.send.buffer.bytes=-1\nsocket.receive.buffer.bytes=-1\nreplica.socket.receive.buffer.bytes=-1\nmetadata.max.idle.interval.ms=0\n"

// kafkaTuningOptions give the heap huge pages. The compiler threads stay, because their CPU time would vanish with them.
var kafkaTuningOptions = []string{"-XX:+UseTransparentHugePages", "-XX:-UseDynamicNumberOfCompilerThreads"}

// system is a column of the headline. The systems share the racks' disks, but not their containers.
type system struct {
	name, build     string
	settings        settings // with its binary and overrides
	kafkaProperties []string
	dirs            []string               // by rack
	containers      []*container.Container // by rack; each is nil without a limit
	node            *running               // the first one; nil until a load needs it, and after a failure
	topic           string                 // its only one, with the default configuration; empty between rounds
	topics          int                    // so far
}

func (h headlinePlan) newSystem(s settings, name string) (*system, error) {
	y := &system{name: name, build: kafkaVersion, kafkaProperties: h.kafka, dirs: h.nodeDirs, containers: make([]*container.Container, h.racks)}
	y.settings, _ = s.forSide(name)
	y.settings.dir = h.nodeDirs[0]
	if name != onKafka {
		binary, err := os.ReadFile(y.settings.streambus)
		if err != nil {
			return nil, err
		}
		y.build = fmt.Sprintf("%.6x", sha256.Sum256(binary))
	}
	for i := 0; i < h.racks && h.containerMiB > 0; i++ {
		var err error
		y.containers[i], err = container.New(h.containerMiB << 20)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("create a memory cgroup (run as root, or with -container=0): %w", err), y.remove())
		}
	}
	return y, nil
}

// remove stops the system for good.
func (y *system) remove() error {
	err := y.stop(false)
	for _, c := range y.containers {
		err = errors.Join(err, c.Remove())
	}
	return err
}

func (y *system) policy() string { return strings.TrimPrefix(y.name, earlier) }

// properties are the same for Kafka and StreamBus.
func (y *system) properties(p place) string {
	return fmt.Sprintf(`listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s,REPLICATION://%[3]s
advertised.listeners=PLAINTEXT://%[1]s,REPLICATION://%[3]s
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,REPLICATION:PLAINTEXT
inter.broker.listener.name=REPLICATION
broker.rack=rack-%[4]d
min.insync.replicas=%[5]d
offsets.topic.replication.factor=%[6]d
%[7]s
`, p.address(0), p.address(1), p.address(3), p.nodeID, len(y.dirs)/2+1, len(y.dirs), noJoinDelay)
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
	return y.containers[p.nodeID-1].Wrap(cmd)
}

func (y *system) start(ctx context.Context) (err error) {
	y.node, err = subject{prepare: y.writeProperties, command: y.command}.startCluster(ctx, y.settings, y.dirs...)
	return err
}

func (y *system) target() bench.Target { return y.node.target(y.topic, stockPartitions) }

// createTopic gives the system a topic with one record in each partition, and returns when the nodes are idle.
func (y *system) createTopic(ctx context.Context) error {
	y.topics++
	y.topic = fmt.Sprint("events-", y.topics)
	_, err := y.node.load(ctx, y.topic, stockPartitions, createTopic)
	if err != nil {
		return err
	}
	return y.awaitIdle(ctx)
}

// deleteTopic returns when the nodes have freed the space of the system's topic, if it has one, and are idle.
func (y *system) deleteTopic(ctx context.Context) error {
	const maxLeftBytes = 300 << 20 // StreamBus keeps its open WAL file and its reserve
	if y.topic == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, roundGrace)
	defer cancel()
	err := bench.DeleteTopic(ctx, y.target())
	for _, n := range y.node.nodes() {
		if err == nil {
			err = until(ctx, func() (bool, error) {
				kafkaDirs, _ := filepath.Glob(filepath.Join(n.place.dir, "data", y.topic+"-*")) // the pattern is valid
				left, err := diskBytes(n.place.dir)
				return left <= maxLeftBytes && len(kafkaDirs) == 0, err
			})
		}
	}
	if err != nil {
		return errors.Join(fmt.Errorf("delete the topic of %s: %w", y.name, err), y.stop(true))
	}
	y.topic = ""
	return y.awaitIdle(ctx)
}

// awaitIdle also lets Kafka's JIT compilers empty their queues.
func (y *system) awaitIdle(ctx context.Context) error {
	_, err := usageOf(ctx, y.node.pids(), settlePeriod, func() error { return nil })
	return err
}

// topicSize returns the records of the topic, and the bytes of their batches as the average node stores them.
func (y *system) topicSize(ctx context.Context) (records, stored float64, _ error) {
	admin, err := y.node.place.admin()
	if err != nil {
		return 0, 0, err
	}
	defer admin.Close()
	ends, endsErr := admin.ListEndOffsets(ctx, y.topic)
	ends.Each(func(o kadm.ListedOffset) { records += float64(o.Offset) })
	nodes, dirsErr := admin.DescribeAllLogDirs(ctx, nil)
	for _, dirs := range nodes {
		dirs.EachPartition(func(p kadm.DescribedLogDirPartition) {
			if p.Topic == y.topic {
				stored += float64(p.Size) / float64(len(y.dirs))
			}
		})
	}
	return records, stored, errors.Join(endsErr, ends.Error(), dirsErr)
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
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr(y.topic)}}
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
	y.node = nil
	y.topic = ""
	return err
}

func (r *running) isKafka() bool { return slices.Contains(r.Args(), "kafka.Kafka") }
