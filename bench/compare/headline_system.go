package main

// A system of the headline is a cluster with one node in each rack. The nodes of a rack share its disk, but only one system works at a time.

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/bench"
)

// nodeMemory equals Kafka's heap. The default budget assumes that a node has the machine to itself.
const nodeMemory = "node.memory.bytes=1073741824"

// system is a column of the headline.
type system struct {
	name     string
	settings settings // with its binary and overrides
	disks    []string // a directory for each rack
	node     *running // the first one; nil until a load needs it, and after a failure
	topic    retainedTopic
	warm     bool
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
%[6]s
`, p.address(0), p.address(1), p.address(3), p.nodeID, len(y.disks)/2+1, promptRetention)
}

func (y *system) subject() subject {
	if y.name == onKafka {
		return subject{command: kafkaCommand, prepare: func(ctx context.Context, s settings, p place) error {
			return formatKafka(y.properties(p)+promptDeletion)(ctx, s, p)
		}}
	}
	return subject{
		prepare: func(_ context.Context, _ settings, p place) error {
			return writeProperties(p, y.properties(p)+nodeMemory)
		},
		command: func(s settings, p place) *exec.Cmd {
			return s.overrides.command(s.streambus, []string{
				"serve", "--config", properties(p), "--admin-listen", p.address(2), "--log-level", "warn", "--set", "log.flush.policy=" + y.policy(),
			})
		},
	}
}

func (y *system) target() bench.Target { return y.node.target(y.topic.name, y.topic.partitions) }

// prepare starts the cluster if necessary, and replaces its topic unless that is the given one.
func (y *system) prepare(ctx context.Context, topic retainedTopic) (err error) {
	if y.node == nil {
		y.node, err = y.subject().startCluster(ctx, y.settings, y.disks...)
	}
	if err != nil || topic == y.topic {
		return err
	}
	if y.topic.name != "" {
		err = bench.DeleteTopic(ctx, y.target())
	}
	y.topic = topic
	if err == nil && topic.oneLeader {
		err = y.createOnFirstNode(ctx)
	}
	if err != nil {
		return err
	}
	_, err = y.node.load(ctx, topic.name, topic.partitions, topic.fill)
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
	t := kmsg.CreateTopicsRequestTopic{Topic: y.topic.name, NumPartitions: -1, ReplicationFactor: -1}
	for p := range y.topic.partitions {
		t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: replicas})
	}
	for name, value := range retentionConfigs(y.topic.retained) {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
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
		cmd := y.subject().command(y.settings, n.place)
		cmd.Args = append(cmd.Args, "--set", "log.scrub.bytes.per.second=0") // a start begins a scrub, which would share the disks with other systems
		err = n.exec(ctx, cmd)
		if err != nil {
			return err
		}
		err = y.awaitPreferredLeaders(ctx, n)
		if err != nil {
			return err
		}
	}
	return y.node.andSorting(ctx, func() error { return nil })()
}

// awaitPreferredLeaders holds elections until a node reports full ISRs with their preferred leaders.
func (y *system) awaitPreferredLeaders(ctx context.Context, n *running) error {
	client, err := n.place.client()
	if err != nil {
		return err
	}
	defer client.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &y.topic.name}}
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
	*y = system{name: y.name, settings: y.settings, disks: y.disks}
	return err
}

// tailCommand returns the command that traces the system's slowest requests.
func (y *system) tailCommand() string {
	var ports, admins []string
	for _, n := range y.node.nodes() {
		_, port, _ := strings.Cut(n.place.address(0), ":")
		ports = append(ports, port)
		admins = append(admins, n.place.address(2))
	}
	command := "bin/tail -ports " + strings.Join(ports, ",")
	if y.name == onKafka {
		return command
	}
	if y.policy() == onAlways {
		command += " -syncs"
	}
	return command + " -admin " + strings.Join(admins, ",")
}

// meanResidentMB returns the resident memory of a node.
func (y *system) meanResidentMB() (mean float64, err error) {
	for _, pid := range y.node.pids() {
		memory, memoryErr := bench.Memory(pid)
		err = errors.Join(err, memoryErr)
		mean += mb(memory.RSS) / float64(len(y.disks))
	}
	return mean, err
}
