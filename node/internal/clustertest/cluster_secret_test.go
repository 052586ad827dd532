package clustertest

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	oldSecret = "9b1c3a5e7f2d4b6a8c0e1f3d5b7a9c2e"
	newSecret = "2e9c7a5b3d1f0e8c6a4b2d7f5e3a1c9b"
)

// diskWith is a disk with a file that holds secrets.
func diskWith(t *testing.T, secrets ...string) *env.MemFS {
	t.Helper()
	d := env.NewMem()
	setSecret(t, d, secrets...)
	return d
}

func setSecret(t *testing.T, d *env.MemFS, secrets ...string) {
	t.Helper()
	if err := d.WriteFileAtomic("secret", []byte(strings.Join(secrets, "\n")+"\n")); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyNodesWithTheSecretJoin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const file = "cluster.secret.file=secret"
		first := startNode(t, diskWith(t, oldSecret), "node.id=1", file)
		join := "controller.quorum.bootstrap.servers=" + clusterAddr(t, first)
		startNode(t, diskWith(t, newSecret, oldSecret), "node.id=2", file, join)
		for _, outsider := range []struct {
			settings []string
			disk     *env.MemFS
			wantText string
		}{
			{[]string{"node.id=3", join}, env.NewMem(), "cluster.secret.file"},
			{[]string{"node.id=3", join, file}, diskWith(t, newSecret), "cluster.secret.file"},
			{[]string{"node.id=3", join, file}, env.NewMem(), "cluster.secret.file"},
			{[]string{"node.id=3", join, file}, diskWith(t, "short"), "characters"},
		} {
			n, err := tryNode(t, outsider.disk, outsider.settings...)
			if err == nil {
				stopNode(t, n)
			}
			if err == nil || !strings.Contains(err.Error(), outsider.wantText) {
				t.Errorf("%v: %v", outsider.settings, err)
			}
		}
	})
}

// A secret is introduced in two rolling restarts: it is first optional, and then required.
func TestClusterSecretIsIntroducedByRollingRestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := diskWith(t, oldSecret)
		first := startNode(t, env.NewMem(), "node.id=1")
		join := "controller.quorum.bootstrap.servers=" + clusterAddr(t, first)
		second := startNode(t, disk, "node.id=2", "cluster.secret.file=secret", "cluster.secret.optional=true", join)
		startNode(t, env.NewMem(), "node.id=3", "controller.quorum.bootstrap.servers="+clusterAddr(t, second))
	})
}

// Brokers replicate and write markers to each other, and a client that only claims to be a broker is rejected.
func TestOnlyNodesWithTheSecretActAsBrokers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const file = "cluster.secret.file=secret"
		var disks [4]env.FS
		for id := 1; id <= 3; id++ {
			disks[id] = diskWith(t, oldSecret)
		}
		nodes, _ := startThreeOn(t, disks, file)
		c := client(t, nodes[1], kgo.SeedBrokers(nodes[1].Addr(), nodes[2].Addr(), nodes[3].Addr()))
		ordersOnThree(t, c, nodes)
		produce(t, c, "orders", "one", "two")

		fetch := kmsg.NewPtrFetchRequest()
		fetch.ReplicaID, fetch.ReplicaState.ID = 2, 2
		fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "orders", TopicID: topicID(t, nodes[1], "orders"), Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1 << 20}}}}
		leader := partitionOf(nodes[1].Quorum().Image(), "orders").Leader
		resp, err := c.Broker(int(leader)).RetriableRequest(t.Context(), fetch)
		if err != nil {
			t.Fatal(err)
		}
		if p := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]; p.ErrorCode != kafkaproto.ErrTopicAuthorizationFailed.Num || len(p.RecordBatches) > 0 {
			t.Errorf("a client that calls itself replica 2 gets %+v", p)
		}
		markers := kmsg.NewPtrAddPartitionsToTxnRequest()
		markers.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{{TransactionalID: "x"}}
		resp, err = c.Broker(int(leader)).RetriableRequest(t.Context(), markers)
		if err != nil || resp.(*kmsg.AddPartitionsToTxnResponse).ErrorCode != kafkaproto.ErrClusterAuthorizationFailed.Num {
			t.Errorf("a request that only nodes send: %+v, %v", resp, err)
		}
	})
}

func topicID(t *testing.T, n *Node, name string) [16]byte {
	t.Helper()
	topic, ok := n.Quorum().Image().Topic(name)
	if !ok {
		t.Fatalf("no topic %s", name)
	}
	return topic.ID
}

// brokersLogin are the settings of brokers that log in to each other as in Apache Kafka.
func brokersLogin(password string) []string {
	return []string{
		"listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
		"sasl.mechanism.inter.broker.protocol=PLAIN", "listener.name.sasl_plaintext.plain.sasl.jaas.config=" + brokersJAAS(password),
	}
}

func brokersJAAS(password string) string {
	return `org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="` + password + `" user_admin="` + password + `";`
}

// Configured as for Apache Kafka, brokers log in to each other with a user and a password.
func TestInterBrokerPasswordServesAsSecret(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first := startNode(t, env.NewMem(), append(brokersLogin("admin-secret"), "node.id=1")...)
		join := "controller.quorum.bootstrap.servers=" + clusterAddr(t, first)
		second := startNode(t, env.NewMem(), append(brokersLogin("admin-secret"), "node.id=2", join)...)
		c := client(t, second, kgo.SASL(plain.Auth{User: "admin", Pass: "admin-secret"}.AsMechanism()))
		if _, err := kadm.NewClient(c).CreateTopic(t.Context(), 1, 2, nil, "orders"); err != nil {
			t.Fatal(err)
		}
		if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("x")}).FirstErr(); err != nil {
			t.Error(err)
		}
		if n, err := tryNode(t, env.NewMem(), append(brokersLogin("another"), "node.id=3", join)...); err == nil {
			stopNode(t, n)
			t.Error("a node with another password joins")
		}
	})
}

// Controllers without authentication do not know the brokers' inter-broker password.
func TestAuthenticatingBrokersJoinOpenControllers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		controller := startNode(t, env.NewMem(), "node.id=100", "process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0")
		join := "controller.quorum.bootstrap.servers=" + clusterAddr(t, controller)
		startNode(t, env.NewMem(), append(brokersLogin("admin-secret"), "node.id=1", "process.roles=broker", join)...)
	})
}

// If the controller listener uses SASL, its password is the cluster secret.
func TestControllerPasswordServesAsSecret(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		settings := func(role, password string) []string {
			return []string{
				"process.roles=" + role, "controller.listener.names=QUORUM", "listener.security.protocol.map=QUORUM:SASL_SSL,PLAINTEXT:PLAINTEXT", "sasl.mechanism.controller.protocol=PLAIN",
				"listener.name.quorum.plain.sasl.jaas.config=" + brokersJAAS(password),
			}
		}
		controller := startNode(t, env.NewMem(), append(settings("controller", "admin-secret"), "node.id=100", "listeners=QUORUM://127.0.0.1:0")...)
		join := "controller.quorum.bootstrap.servers=" + clusterAddr(t, controller)
		startNode(t, env.NewMem(), append(settings("broker", "admin-secret"), "node.id=1", join)...)
		if n, err := tryNode(t, env.NewMem(), append(settings("broker", "another"), "node.id=2", join)...); err == nil {
			stopNode(t, n)
			t.Error("a node with another password joins")
		}
	})
}

func TestMissingClusterSecretErrorNamesRemedy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, err := tryNode(t, env.NewMem(), "node.id=2", "listener.security.protocol.map=CONTROLLER:SSL,PLAINTEXT:PLAINTEXT", "controller.quorum.bootstrap.servers=127.0.0.1:1")
		if err == nil || !strings.Contains(err.Error(), "set cluster.secret.file") {
			t.Error(err)
		}
	})
}
