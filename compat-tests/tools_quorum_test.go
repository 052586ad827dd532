package compat

import (
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestKafkaToolsChangeTheQuorum has kafka-metadata-quorum, kafka-cluster and kafka-features change three nodes that found their quorum by
// controller.quorum.bootstrap.servers: Apache Kafka changes the voters of such a quorum only.
func TestKafkaToolsChangeTheQuorum(t *testing.T) {
	parallel(t)
	needJava(t)
	c := startDynamicQuorum(t)
	x := startTools(t, c)
	tests := []struct {
		name string
		f    func(t *testing.T, x *toolbox, c *cluster)
	}{
		{"a voter goes and comes", toolsOfAVoter},
		{"the active controller goes and comes", toolsOfTheActiveController},
		{"what can't be removed", toolsThatRemoveNobody},
		{"features", toolsOfFeaturesOnThreeNodes},
		{"a broker that is gone", toolsOfADeadBroker},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) { test.f(t, x, c) })
	}
}

// startDynamicQuorum starts three nodes that are brokers and controllers, each from a server.properties. With folders, those are
// their data directories.
func startDynamicQuorum(t *testing.T, folders ...string) *cluster {
	t.Helper()
	c := &cluster{t: t}
	var servers, controllers []string
	for id := 1; id <= clusterNodes; id++ {
		b := prepareBroker(t, id)
		c.nodes = append(c.nodes, b)
		servers = append(servers, b.cluster)
		directory := make([]byte, 16)
		directory[0] = byte(id)
		controllers = append(controllers, fmt.Sprintf("%d@%s:%s", id, b.cluster, base64.RawURLEncoding.EncodeToString(directory)))
	}
	for _, b := range c.nodes {
		dirs := b.dir
		if len(folders) > 0 {
			dirs += "/" + strings.Join(folders, ","+b.dir+"/")
		}
		lines := []string{
			"process.roles=broker,controller", fmt.Sprintf("node.id=%d", b.id), "log.dirs=" + dirs, "auto.leader.rebalance.enable=false", "broker.session.timeout.ms=9000",
			"controller.quorum.bootstrap.servers=" + strings.Join(servers, ","), "controller.listener.names=CONTROLLER",
			"listeners=PLAINTEXT://" + b.addr + ",CONTROLLER://" + b.cluster, "advertised.listeners=PLAINTEXT://" + b.addr + ",CONTROLLER://" + b.cluster,
		}
		b.properties = filepath.Join(filepath.Dir(b.dir), "server.properties")
		if err := os.WriteFile(b.properties, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		if againstKafka {
			args := javaArgs(t, "256m", "kafka.tools.StorageTool", "format", "-t", "AAAAAAAAAAAAAAAAAAAAAQ", "-c", b.properties,
				"--initial-controllers", strings.Join(controllers, ","))
			if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
				t.Fatalf("formatting Apache Kafka's directory: %v\n%s", err, out)
			}
		}
	}
	c.start()
	return c
}

// directoryID is what remove-controller wants to know of a node.
func (b *broker) directoryID() string {
	b.t.Helper()
	text, err := os.ReadFile(filepath.Join(b.dir, "meta.properties"))
	if err != nil {
		b.t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if id, ok := strings.CutPrefix(strings.TrimSpace(line), "directory.id="); ok {
			return id
		}
	}
	b.t.Fatalf("no directory.id in\n%s", text)
	return ""
}

func removeController(b *broker, more ...string) []string {
	return tool(fmt.Sprintf("MetadataQuorumCommand remove-controller --controller-id %d --controller-directory-id %s", b.id, b.directoryID()), more...)
}

func addController(b *broker, more ...string) []string {
	return tool("MetadataQuorumCommand --command-config "+b.properties+" add-controller", more...)
}

// change is run. Apache Kafka's brokers answer some of these requests with NOT_LEADER_OR_FOLLOWER, and its tools don't repeat them.
func (x *toolbox) change(t *testing.T, args []string, lines ...string) {
	t.Helper()
	if againstKafka {
		x.soon(t, args, lines...)
		return
	}
	x.run(t, args, lines...)
}

// denied is refused, as change is run.
func (x *toolbox) denied(t *testing.T, args []string, why string) {
	t.Helper()
	for range 30 {
		if said := x.call(t, "", args[0], args[1:]...); !againstKafka || !strings.Contains(said.err, "NotLeaderOrFollowerException") {
			break
		}
	}
	x.refused(t, args, why)
}

// statusOf waits until the tool shows a node as Follower, Leader or Observer.
func (x *toolbox) statusOf(t *testing.T, b *broker, status string) {
	t.Helper()
	out := ""
	for range 30 {
		out = x.run(t, tool("MetadataQuorumCommand describe --replication"))
		for line := range strings.Lines(out) {
			if words := strings.Fields(line); len(words) == 7 && words[0] == fmt.Sprint(b.id) && words[1] == b.directoryID() && words[6] == status {
				return
			}
		}
	}
	t.Errorf("node %d is no %s:\n%s", b.id, status, out)
}

// follower is a node that is not the active controller.
func (x *toolbox) follower(t *testing.T, c *cluster) *broker {
	t.Helper()
	return c.node(int32(x.activeController(t)%clusterNodes + 1))
}

func toolsOfAVoter(t *testing.T, x *toolbox, c *cluster) {
	b := x.follower(t, c)
	about := fmt.Sprintf("controller %d with directory id %s", b.id, b.directoryID())
	x.run(t, removeController(b, "--dry-run"), "DRY RUN of removing KRaft "+about)
	x.statusOf(t, b, "Follower")
	x.change(t, removeController(b), "Removed KRaft "+about)
	x.statusOf(t, b, "Observer")
	x.denied(t, removeController(b), fmt.Sprintf("Cannot remove voter ReplicaKey(id=%d, directoryId=%s) from the set of voters [ReplicaKey(id=", b.id, b.directoryID()))
	x.run(t, tool("TopicCommand --create --if-not-exists --topic meanwhile --partitions 3 --replication-factor 3"))
	x.run(t, addController(b, "--dry-run"), "DRY RUN of adding "+about+" and endpoints: CONTROLLER://"+b.cluster)
	x.change(t, addController(b), "Added "+about+" and endpoints: CONTROLLER://"+b.cluster)
	x.statusOf(t, b, "Follower")
	x.denied(t, addController(b), fmt.Sprintf("The voter id for ReplicaKey(id=%d, directoryId=%s) is already part of the set of voters [ReplicaKey(id=", b.id, b.directoryID()))
}

func toolsOfTheActiveController(t *testing.T, x *toolbox, c *cluster) {
	b := c.node(int32(x.activeController(t)))
	x.refused(t, tool(fmt.Sprintf("ClusterTool unregister-controller --id %d", b.id)), "Controller cannot unregister itself while it is active.")
	x.change(t, removeController(b), fmt.Sprintf("Removed KRaft controller %d with directory id %s", b.id, b.directoryID()))
	x.statusOf(t, b, "Observer")
	x.run(t, tool(fmt.Sprintf("ClusterTool unregister-controller --id %d", b.id)), fmt.Sprintf("Controller %d is no longer registered.", b.id))
	x.run(t, tool("TopicCommand --create --if-not-exists --topic afterwards --partitions 3 --replication-factor 3"))
	x.change(t, addController(b))
	x.statusOf(t, b, "Follower")
}

func toolsThatRemoveNobody(t *testing.T, x *toolbox, _ *cluster) {
	x.refused(t, tool("ClusterTool unregister --id 99"), "Broker ID 99 is not currently registered")
	x.refused(t, tool("ClusterTool unregister-controller --id 99"), "Controller ID 99 is not currently registered.")
	x.denied(t, tool("MetadataQuorumCommand remove-controller --controller-id 99 --controller-directory-id AQAAAAAAAAAAAAAAAAAAAA"),
		"Cannot remove voter ReplicaKey(id=99, directoryId=AQAAAAAAAAAAAAAAAAAAAA) from the set of voters [ReplicaKey(id=")
	x.denied(t, tool("MetadataQuorumCommand remove-controller --controller-id 1 --controller-directory-id AAAAAAAAAAAAAAAAAAAAAA"),
		"Remove voter request didn't include a valid voter")
	x.run(t, tool("MetadataQuorumCommand remove-controller --controller-id 9 --controller-directory-id=-O2bUcZ95jZXetMrummpYQ --dry-run"),
		"DRY RUN of removing KRaft controller 9 with directory id -O2bUcZ95jZXetMrummpYQ")
}

func toolsOfFeaturesOnThreeNodes(t *testing.T, x *toolbox, _ *cluster) {
	x.run(t, tool("FeatureCommand downgrade --feature transaction.version=1"), "transaction.version was downgraded to 1.")
	x.soon(t, tool("FeatureCommand describe"), "Feature: transaction.version SupportedMinVersion: 0 SupportedMaxVersion: 2 FinalizedVersionLevel: 1 Epoch: ...",
		"Feature: "+kafkasFeatures[2]+" Epoch: ...")
	x.run(t, tool("FeatureCommand upgrade --release-version 4.4-IV2"), "transaction.version was upgraded to 2.")
	x.run(t, tool("FeatureCommand disable --feature eligible.leader.replicas.version"), "eligible.leader.replicas.version was disabled.")
	x.run(t, tool("FeatureCommand upgrade --feature eligible.leader.replicas.version=1"), "eligible.leader.replicas.version was upgraded to 1.")
	x.refused(t, tool("FeatureCommand downgrade --feature kraft.version=0"), "Invalid update version 0 for feature kraft.version. Can't downgrade the version of this feature.")
}

func toolsOfADeadBroker(t *testing.T, x *toolbox, c *cluster) {
	b := x.follower(t, c)
	b.stop()
	host, port, _ := strings.Cut(b.addr, ":")
	listed := fmt.Sprintf("%d %s %s null fenced broker", b.id, host, port)
	x.soon(t, tool("ClusterTool list-endpoints --include-fenced-brokers"), listed)
	x.run(t, tool(fmt.Sprintf("ClusterTool unregister --id %d", b.id)), fmt.Sprintf("Broker %d is no longer registered.", b.id))
	if out := x.run(t, tool("ClusterTool list-endpoints --include-fenced-brokers")); strings.Contains(out, port) && !againstKafka {
		t.Errorf("it is still listed:\n%s", out)
	}
	b.start()
	x.soon(t, tool("ClusterTool list-endpoints"), fmt.Sprintf("%d %s %s null unfenced broker", b.id, host, port))
}

// TestClusterMembershipCommands has streambus cluster change voters and remove a node.
func TestClusterMembershipCommands(t *testing.T) {
	parallel(t)
	if againstKafka {
		t.Skip("it is about nodes of StreamBus")
	}
	c := startThree(t)
	commands := newCommands(t, c)
	step := func(command, want, refusal string) {
		t.Helper()
		out, err := commands.run("cluster " + command)
		if refusal == "" && (err != nil || !hasLine(out, want)) {
			t.Errorf("%s: no line %q in\n%s%v", command, want, out, err)
		}
		if refusal != "" && (err == nil || !strings.Contains(err.Error(), refusal)) {
			t.Errorf("%s: not refused with %q, but %v and\n%s", command, refusal, err, out)
		}
	}
	step("add-voter 2", "", "DUPLICATE_VOTER: The voter id for ReplicaKey(id=2, ")
	step("add-voter 9", "", "node 9 has not joined the cluster: start it first")
	step("remove-voter 9", "", "VOTER_NOT_FOUND: node 9 is not in the cluster")
	step("remove-voter two", "", `"two" is not a node id`)
	step("remove-voter 2", "2 observer "+c.node(2).directoryID(), "")
	c.node(2).stop()
	c.node(2).start()
	step("remove-voter 2", "", "VOTER_NOT_FOUND: Cannot remove voter ReplicaKey(id=2, ")
	step("add-voter 2", "2 voter "+c.node(2).directoryID(), "")
	step("remove 3", "", "node 3 is alive: stop it first")
	step("remove 9", "", "BROKER_ID_NOT_REGISTERED: node 9 is not in the cluster")

	out, err := commands.run("topic create kept --partitions 1 --replication-factor 3")
	if err != nil {
		t.Fatal(err, out)
	}
	awaitMetadata(c)
	c.node(3).stop()
	eventuallySucceeds(t, func() error { // a stopped node counts as alive for a few seconds
		out, err := commands.run("cluster remove 3")
		if err == nil {
			t.Fatalf("a node with replicas was removed:\n%s", out)
		}
		if strings.Contains(err.Error(), "node 3 still has replicas (1): move them to other nodes first") {
			return nil
		}
		return err
	})
	step("remove-voter 2", "", "the others would have no majority, because only 1 of 2 are reachable. Unreachable: [ReplicaKey(id=3, ")
	if out, err := commands.run("topic delete kept"); err != nil {
		t.Fatal(err, out)
	}
	awaitMetadata(c)
	step("remove 3", "3 removed "+c.node(3).directoryID(), "")
	awaitMetadata(c)
	if out, err := commands.run("cluster describe"); err != nil || strings.Contains(out, c.node(3).directoryID()) || strings.Contains(out, "fenced") {
		t.Errorf("node 3 is still there: %v\n%s", err, out)
	}
	c.node(3).start()
	c.whole()
}
