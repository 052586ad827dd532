package compat

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	routineUser = "alice"
	// spareBroker is no voter, and gives three replicas somewhere to move.
	spareBroker = clusterNodes + 1
)

// routineCluster is four nodes of StreamBus or Apache Kafka with default timeouts, and the operations of TestRoutineOperations.
type routineCluster struct{ *securedNodes }

func startRoutineCluster(t *testing.T) routineCluster {
	if program == "" {
		t.Skip("set STREAMBUS_BIN, which creates the certificates")
	}
	s := &securedNodes{cluster: &cluster{t: t}, dir: t.TempDir(), encrypted: freePorts(t, spareBroker), looks: map[string]int{}}
	runClient(t, "", program, "cert", "create-ca", "--dir", s.dir)
	writeSecrets(t, s.path("secret"), aSecret(1))
	var nodes []*broker
	for id := 1; id <= spareBroker; id++ {
		b := prepareBroker(t, id)
		b.dir = filepath.Join(memoryDir(t), "data")
		nodes = append(nodes, b)
		s.newCertificate(id)
	}
	for i, b := range nodes {
		roles := "broker"
		listeners := fmt.Sprintf("PLAINTEXT://%s,SASL_SSL://%s", b.addr, s.encrypted[i])
		if b.id == spareBroker {
			b.flags = []string{"--cluster-listen", b.cluster}
		} else {
			roles += ",controller"
			listeners += ",CONTROLLER://" + b.cluster
		}
		b.withProperties("process.roles="+roles, "listeners="+listeners, "controller.quorum.voters="+votersOf(nodes[:clusterNodes]),
			"controller.listener.names=CONTROLLER", "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL",
			"cluster.secret.file="+s.path("secret"), "ssl.keystore.type=PEM", "ssl.keystore.location="+s.path(nodeName(b.id)+".pem"),
			"sasl.enabled.mechanisms=SCRAM-SHA-512",
			"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
			"default.replication.factor=3", "min.insync.replicas=2", "offsets.topic.num.partitions=4", "transaction.state.log.num.partitions=4",
			"auto.leader.rebalance.enable=false") // so that each change of leader belongs to the current operation
	}
	s.nodes = nodes
	for _, b := range nodes {
		b.exec()
	}
	for _, b := range nodes {
		b.waitReady(waitTimeout)
	}
	s.admin = kadm.NewClient(openClient(t, s, kgo.MetadataMinAge(50*time.Millisecond), kgo.AlwaysRetryEOF()))
	s.whole()
	s.addUser(routineUser)
	return routineCluster{s}
}

// partitions returns the partitions of all topics, including the internal ones.
func (c routineCluster) partitions() (all []kadm.PartitionDetail) {
	m, err := metadataOf(c.nodes[0].addr)
	noError(c.t, err)
	for _, topic := range m.Topics {
		for _, p := range topic.Partitions {
			all = append(all, kadm.PartitionDetail{Topic: *topic.Topic, Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas})
		}
	}
	return all
}

// leaderEpochs returns the sum of all leader epochs.
func (c routineCluster) leaderEpochs() (sum int) {
	for _, p := range c.partitions() {
		sum += int(p.LeaderEpoch)
	}
	return sum
}

func (c routineCluster) electPreferredLeaders() {
	eventually(c.t, "the preferred replicas lead", func() bool {
		others := kadm.TopicsSet{}
		for _, p := range c.partitions() {
			if p.Leader != p.Replicas[0] {
				others.Add(p.Topic, p.Partition)
			}
		}
		if len(others) > 0 {
			_, err := c.admin.ElectLeaders(c.t.Context(), kadm.ElectPreferredReplica, others)
			noError(c.t, err)
		}
		return len(others) == 0
	})
}

// moveReplicas moves one replica of each partition to the broker that has none. from chooses it.
func (c routineCluster) moveReplicas(from func(kadm.PartitionDetail) int32) {
	var req kadm.AlterPartitionAssignmentsReq
	for _, p := range c.partitions() {
		i := slices.Index(p.Replicas, from(p))
		unused := slices.IndexFunc(c.nodes, func(b *broker) bool { return !slices.Contains(p.Replicas, int32(b.id)) })
		if i >= 0 {
			p.Replicas[i] = int32(c.nodes[unused].id)
		}
		req.Assign(p.Topic, p.Partition, p.Replicas)
	}
	resp, err := c.admin.AlterPartitionAssignments(c.t.Context(), req)
	noError(c.t, err)
	noError(c.t, resp.Error())
	eventually(c.t, "the reassignment completes", func() bool {
		return !slices.ContainsFunc(c.partitions(), func(p kadm.PartitionDetail) bool { return !slices.Equal(p.Replicas, req[p.Topic][p.Partition]) })
	})
}

func (c routineCluster) reassignLeaders() {
	c.moveReplicas(func(p kadm.PartitionDetail) int32 { return p.Leader })
}

func (c routineCluster) drain() {
	if againstKafka {
		c.moveReplicas(func(kadm.PartitionDetail) int32 { return spareBroker })
		return
	}
	runClient(c.t, "", program, "cluster", "drain", fmt.Sprint(spareBroker), "-b", c.bootstrap())
}

func (c routineCluster) reloadCertificates() {
	old := map[string]string{}
	for i, b := range c.nodes {
		old[c.encrypted[i]] = c.serial(c.encrypted[i])
		c.newCertificate(b.id)
		if againstKafka { // which does not watch the file
			location := kadm.AlterConfig{Name: "listener.name.sasl_ssl.ssl.keystore.location", Value: new(c.path(nodeName(b.id) + ".pem"))}
			resp, err := c.admin.AlterBrokerConfigs(c.t.Context(), []kadm.AlterConfig{location}, int32(b.id))
			noError(c.t, err)
			noError(c.t, resp[0].Err)
		}
	}
	eventually(c.t, "all nodes serve their new certificates", func() bool {
		maps.DeleteFunc(old, func(addr, serial string) bool { return c.serial(addr) != serial })
		return len(old) == 0
	})
}

// pause stops all nodes at once, while the clients keep running.
func (c routineCluster) pause(length time.Duration) {
	for _, b := range c.nodes {
		c.signal(int32(b.id), syscall.SIGSTOP)
	}
	time.Sleep(length)
	for _, b := range c.nodes {
		c.signal(int32(b.id), syscall.SIGCONT)
	}
}
