package compat

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// nodeSecurity is one way to secure the traffic between nodes.
type nodeSecurity struct {
	name                    string
	controller, interBroker string // security protocols
	secret                  bool
}

var (
	bySecret         = nodeSecurity{name: "secret", controller: "SSL", interBroker: "SASL_SSL", secret: true}
	byCertificates   = nodeSecurity{name: "certificates", controller: "SSL", interBroker: "SSL"}
	bySASL           = nodeSecurity{name: "SASL", controller: "SASL_PLAINTEXT", interBroker: "SASL_PLAINTEXT"}
	byPrivateNetwork = nodeSecurity{name: "private network", controller: "PLAINTEXT", interBroker: "SSL"}
)

const bothRoles = "broker,controller"

// prepareSecured writes a server.properties with an authorizer for each role. User:ANONYMOUS is a super user, so only authentication keeps
// a connection out.
func prepareSecured(t *testing.T, s nodeSecurity, clientProtocol string, roles ...string) (nodes []*broker) {
	t.Helper()
	dir := t.TempDir()
	runClient(t, "", program, "cert", "create-ca", "--dir", dir)
	runClient(t, "", program, "cert", "create", "node", "--dir", dir, "--host", "127.0.0.1")
	const login = `.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="p" user_node="p";`
	common := []string{
		"controller.listener.names=CONTROLLER", "inter.broker.listener.name=BROKER", "min.insync.replicas=2",
		fmt.Sprintf("listener.security.protocol.map=CLIENT:%s,BROKER:%s,CONTROLLER:%s", clientProtocol, s.interBroker, s.controller),
		"ssl.keystore.location=" + filepath.Join(dir, "node.pem"), "ssl.truststore.location=" + filepath.Join(dir, "ca.pem"), "ssl.client.auth=required",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.controller.protocol=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.client" + login, "listener.name.broker" + login, "listener.name.controller" + login, "connection.failed.authentication.delay.ms=0",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS;User:node;User:CN=node",
		"rest.listener=127.0.0.1:0",
	}
	if s.secret {
		common = append(common, "cluster.secret.file="+fileWith(t, aSecret(1)))
	}
	var voters []*broker
	for i, role := range roles {
		b := prepareBroker(t, i+1)
		b.dir = filepath.Join(memoryDir(t), "data")
		if nodes = append(nodes, b); role != "broker" {
			voters = append(voters, b)
		}
	}
	for i, b := range nodes {
		var listeners []string
		if roles[i] != "controller" {
			listeners = append(listeners, "CLIENT://"+b.addr, "BROKER://"+freePorts(t, 1)[0])
		}
		if roles[i] != "broker" {
			listeners = append(listeners, "CONTROLLER://"+b.cluster)
		}
		b.withProperties(slices.Concat(common, []string{
			"process.roles=" + roles[i], "controller.quorum.voters=" + votersOf(voters), "listeners=" + strings.Join(listeners, ","),
		})...)
	}
	return nodes
}

// startRoles starts nodes of any role, and waits for /readyz.
func startRoles(t *testing.T, nodes []*broker) {
	t.Helper()
	for _, b := range nodes {
		b.exec()
	}
	for _, b := range nodes {
		eventually(t, fmt.Sprintf("node %d is ready", b.id), func() bool { return b.saysReady() == nil })
	}
}

// TestSecuredClusterUpgradesUnderLoad upgrades the previous release, with each way to secure the traffic between nodes.
func TestSecuredClusterUpgradesUnderLoad(t *testing.T) {
	t.Parallel()
	before := programBefore(t)
	combined := []string{bothRoles, bothRoles, bothRoles}
	dedicated := []string{"broker", "broker", "broker", "controller"}
	optional := []string{"--set", "cluster.secret.optional=true"}
	secret := []string{"--set", "cluster.secret.file=" + fileWith(t, aSecret(2))}
	unchanged := [][]string{nil}
	addSecret := [][]string{slices.Concat(secret, optional), secret}
	brokerLogin := nodeSecurity{controller: "PLAINTEXT", interBroker: "SASL_SSL"}
	for i, row := range []struct {
		name     string
		security nodeSecurity
		roles    []string
		rolls    [][]string // the additional flags of each rolling restart
		reverse  bool       // begin with the last node
	}{
		{"secret", bySecret, combined, unchanged, false},
		{"adding a secret", byPrivateNetwork, combined, addSecret, false},
		{"dedicated controller", brokerLogin, dedicated, unchanged, false},
		{"certificates", byCertificates, combined, unchanged, false},
		{"SASL", bySASL, combined, unchanged, false},
		{"private network", byPrivateNetwork, combined, unchanged, false},
		{"replacing the broker login by a secret", brokerLogin, dedicated, addSecret, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			if i > 3 && !full || i > 0 && testing.Short() {
				t.Skip("make compat-full runs every setup")
			}
			nodes := prepareSecured(t, row.security, "PLAINTEXT", row.roles...)
			for _, b := range nodes {
				b.program = before
			}
			startRoles(t, nodes[clusterNodes:])
			c := &cluster{t: t, nodes: slices.Clone(nodes[:clusterNodes])}
			c.start()
			if row.reverse {
				slices.Reverse(nodes)
			}
			rollUnderLoad(t, c, nodes, row.rolls)
		})
	}
}

// rollUnderLoad restarts nodes with this release, and checks that no record is lost, duplicated or reordered.
func rollUnderLoad(t *testing.T, c *cluster, nodes []*broker, rolls [][]string) {
	const partitions = 3
	createTopic(t, c, "history", partitions)
	producer := startLoad(t, c, "franz-go", "producer", "history", partitions, 200, 0)
	for _, flags := range rolls {
		for _, b := range nodes {
			b.stop()
			b.program = program
			b.flags = flags
			startRoles(t, []*broker{b})
			c.whole()
			ends := endOffsetsOf(t, c, "history", partitions)
			eventually(t, "more records", func() bool { return !slices.Equal(ends, endOffsetsOf(t, c, "history", partitions)) })
		}
	}
	producer.stop()
	t.Log("end offsets:", checkTopic(t, c, "history", make([]int64, partitions), []*load{producer}))
}
