package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// What the five tools that change a cluster print on three nodes is compared with testdata/elastictools.txt, which is recorded from Apache Kafka
// (COMPAT_BROKER=kafka, -record-transcripts).
//
// In the script, $server and $controller are the two ways to bootstrap. plan=t:0=1,2 stands for the file of a reassignment, with a directory behind
// a slash. A line with "?" changes nothing that lasts, and is repeated until it prints what is recorded: replicas need time to catch up.
const elasticScript = `
? ClusterTool cluster-id $server
? ClusterTool cluster-id $controller
? ClusterTool list-endpoints $server
? ClusterTool list-endpoints $controller
ClusterTool list-endpoints $controller --include-fenced-brokers
ClusterTool unregister $server --id 99
ClusterTool unregister $controller --id 99
ClusterTool unregister-controller $controller --id 99
? FeatureCommand $server describe
? FeatureCommand $controller describe
FeatureCommand $controller downgrade --feature transaction.version=1 --dry-run
FeatureCommand $controller downgrade --feature transaction.version=1
FeatureCommand $server upgrade --feature transaction.version=2 --feature group.version=9
FeatureCommand $server upgrade --feature nothing.version=1
FeatureCommand $server upgrade --feature transaction.version=0
FeatureCommand $server downgrade --feature metadata.version=7
FeatureCommand $server downgrade --feature metadata.version=7 --unsafe
FeatureCommand $server disable --feature kraft.version
FeatureCommand $server disable --feature streams.version
? FeatureCommand $server describe
FeatureCommand $server upgrade --release-version 4.4-IV2
? MetadataQuorumCommand $server describe --status
? MetadataQuorumCommand $controller describe --status
? MetadataQuorumCommand $controller describe --replication
MetadataQuorumCommand $controller remove-controller --controller-id 99 --controller-directory-id AQAAAAAAAAAAAAAAAAAAAA
MetadataQuorumCommand $controller --command-config $properties3 add-controller
MetadataQuorumCommand $controller remove-controller --controller-id 3 --controller-directory-id=$directory3
? MetadataQuorumCommand $server describe --replication
MetadataQuorumCommand $controller --command-config $properties3 add-controller
? MetadataQuorumCommand $server describe --replication
TopicCommand $server --create --topic t --replica-assignment 1:2,2:3
? $reassign --generate --topics-to-move-json-file $topics --broker-list 1,2,3
$reassign --generate --topics-to-move-json-file $topics --broker-list 1
$reassign --list
$reassign --execute plan=t:0=1,9
$reassign --execute plan=t:0=1,1
$reassign --execute plan=t:7=1,2
$reassign --execute plan=t:0=1,2,3 --disallow-replication-factor-change
$reassign --cancel plan=t:0=1,3
$reassign --execute plan=t:1=1,2 --throttle 1000000
? $reassign --verify plan=t:1=1,2 --preserve-throttles
$reassign --verify plan=t:1=1,2
$reassign --execute plan=t:1=1/b,2 --replica-alter-log-dirs-throttle 1000000
? $reassign --verify plan=t:1=1/b,2
$reassign --execute plan=t:1=1/a,2
? $reassign --verify plan=t:1=1/a,2
LeaderElectionCommand $server --election-type preferred --topic t --partition 0
LeaderElectionCommand $server --election-type preferred --topic t --partition 1
LeaderElectionCommand $server --election-type preferred --all-topic-partitions
LeaderElectionCommand $server --election-type unclean --topic t --partition 0
LeaderElectionCommand $server --election-type preferred --topic t --partition 7
LeaderElectionCommand $server --election-type preferred --topic nothing --partition 0
ConfigCommand $server --alter --broker 3 --add-config cordoned.log.dirs=*
? ConfigCommand $server --describe --broker 3
$reassign --execute plan=t:0=1,3
TopicCommand $server --create --topic wide --replication-factor 3
ConfigCommand $server --alter --broker 3 --delete-config cordoned.log.dirs
ConfigCommand $server --alter --broker 1 --add-config cordoned.log.dirs=$data1/b
? ConfigCommand $server --describe --broker 1
$reassign --execute plan=t:1=1/b,2
stop
? ClusterTool list-endpoints $server --include-fenced-brokers
$reassign --execute plan=t:0=3,1
move
? $reassign --list
? $reassignAtController --list
$reassign --verify plan=t:0=3,1
$reassign --execute plan=t:1=2,1
$reassign --execute plan=t:1=2,1 --additional
LeaderElectionCommand $server --election-type preferred --topic t --partition 0
$reassign --cancel plan=t:0=3,1 --preserve-throttles
? $reassign --list
ClusterTool unregister $controller --id 3
? ClusterTool list-endpoints $server --include-fenced-brokers
`

func TestClusterToolOutputMatchesKafka(t *testing.T) {
	needJava(t)
	const file = "testdata/elastictools.txt"
	recorded, _ := os.ReadFile(file) // compareRecorded misses it
	want := strings.SplitAfter(string(recorded), "\n.\n")
	c := startDynamicQuorum(t, "a", "b")
	x := startTools(t, c)
	var answers []string
	for line := range strings.Lines(elasticScript[1:]) {
		switch line {
		case "stop\n":
			c.node(3).stop()
		case "move\n":
			moveToADeadNode(t, c)
		default:
			awaitMetadata(c)
			answers = append(answers, answerOf(t, x, c, line, want[min(len(answers), len(want)-1)]))
		}
	}
	compareRecorded(t, file, strings.Join(answers, ""), compareAnswers)
}

// awaitMetadata returns when the nodes that run know all that was decided: a node answers a request to the controller only then.
func awaitMetadata(c *cluster) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.ValidateOnly = 5, true
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "never", NumPartitions: 1, ReplicationFactor: 1}}
	for _, b := range c.nodes {
		_, _ = askOnce(b.addr, req, waitTimeout)
	}
}

func answerOf(t *testing.T, x *toolbox, c *cluster, line, want string) string {
	command, repeat := strings.CutPrefix(line, "? ")
	args := elasticArguments(t, c, command)
	if *recordTranscripts && repeat {
		time.Sleep(5 * time.Second) // a recording has no expected output to wait for
	}
	for end := time.Now().Add(waitTimeout); ; time.Sleep(200 * time.Millisecond) {
		said := x.callExactly(t, "", args[0], args[1:]...)
		said.out, said.err = withoutChance(said.out), withoutChance(said.err)
		got := "> " + command + plainOutput(said, c.node(1).dir, c.node(2).dir, c.node(3).dir) + ".\n"
		if !repeat || *recordTranscripts || got == want || time.Now().After(end) {
			return got
		}
	}
}

// moveToADeadNode asks for what kafka-reassign-partitions refuses by itself.
func moveToADeadNode(t *testing.T, c *cluster) {
	var move kadm.AlterPartitionAssignmentsReq
	move.Assign("t", 0, []int32{3, 1})
	if answers, err := kadm.NewClient(openClient(t, c.node(1))).AlterPartitionAssignments(t.Context(), move); err != nil || answers.Error() != nil {
		t.Fatal(err, answers)
	}
	if !againstKafka {
		commandSays(t, c.node(1), "cluster describe", "t:0 3,1 node 3, which is fenced")
	}
}

func elasticArguments(t *testing.T, c *cluster, command string) (args []string) {
	const reassign = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand "
	server, controller := "--bootstrap-server "+c.node(1).addr, "--bootstrap-controller "+c.node(1).cluster
	for word := range strings.FieldsSeq(strings.NewReplacer(
		"$server", server, "$controller", controller, "$reassignAtController", reassign+controller, "$reassign", reassign+server,
		"$properties3", c.node(3).properties, "$directory3", (&broker{t: t, dir: c.node(3).dir + "/a"}).directoryID(), "$data1", c.node(1).dir,
	).Replace(command)) {
		if plan, ok := strings.CutPrefix(word, "plan=t:"); ok {
			args = append(args, "--reassignment-json-file", fileWith(t, planText(c, plan)))
		} else if word == "$topics" {
			args = append(args, fileWith(t, `{"version":1,"topics":[{"topic":"t"}]}`))
		} else {
			args = append(args, word)
		}
	}
	return args
}

// planText makes the JSON of a plan such as 0=1/b,2. Directories are those of node 1.
func planText(c *cluster, plan string) string {
	partition, replicas, _ := strings.Cut(plan, "=")
	var ids, dirs []string
	for replica := range strings.SplitSeq(replicas, ",") {
		id, dir, named := strings.Cut(replica, "/")
		if dir = filepath.Join(c.node(1).dir, dir); !named {
			dir = "any"
		}
		ids, dirs = append(ids, id), append(dirs, dir)
	}
	list, _ := json.Marshal(dirs)
	return fmt.Sprintf(`{"version":1,"partitions":[{"topic":"t","partition":%s,"replicas":[%s],"log_dirs":%s}]}`, partition, strings.Join(ids, ","), list)
}

func fileWith(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// byChance is what differs between two runs on the same kind of cluster, and the feature that only StreamBus has.
var byChance = []struct {
	pattern *regexp.Regexp
	by      string
}{
	{regexp.MustCompile(`[ \t]+`), " "},
	{regexp.MustCompile(`(?m)(Id=|[Ii][Dd]:? |Id": "|^\d )[\w-]{22}([^\w-]|$)`), "${1}ID$2"},
	{regexp.MustCompile(`(Epoch:|LeaderId:|HighWatermark:|MaxFollowerLag:|MaxFollowerLagTimeMs:|127\.0\.0\.1|Local controller) \d+`), "$1 N"},
	{regexp.MustCompile(`ID \d+ \d+ \d+ \d+ `), "ID END LAG TIME TIME "},
	{regexp.MustCompile(`TIME (Leader|Follower)`), "TIME Leader or Follower"},
	{regexp.MustCompile(`(Proposed partition reassignment configuration\n).*`), "${1}PLAN"},
	{regexp.MustCompile(`adminclient-\d+`), "adminclient"},
	{regexp.MustCompile(`/[ab]"`), `/DIRECTORY"`},
	{regexp.MustCompile(`Feature: streambus\.version .*`), ""},
}

var setOfVoters = regexp.MustCompile(`\[ReplicaKey.*\)\]`)

func withoutChance(text string) string {
	for _, c := range byChance {
		text = c.pattern.ReplaceAllString(text, c.by)
	}
	return setOfVoters.ReplaceAllStringFunc(text, func(set string) string {
		return strings.Join(slices.Sorted(strings.SplitSeq(set[1:len(set)-2], "), ")), "), ") + ")"
	})
}

// The node is a controller alone, and a broker joins it over the same port with the nodes' own TLS.
func TestToolsLogInToAController(t *testing.T) {
	notKafka(t)
	s := &securedNodes{cluster: &cluster{t: t}, dir: t.TempDir()}
	runClient(t, "", program, "cert", "create-ca", "--dir", s.dir)
	s.newCertificate(1)
	secret := "cluster.secret.file=" + fileWith(t, aSecret(1))
	const module = "org.apache.kafka.common.security.plain.PlainLoginModule required "
	b := prepareBroker(t, 1)
	start := func(protocol string) {
		b.withProperties("process.roles=controller", "listeners=CONTROLLER://"+b.cluster, "listener.security.protocol.map=CONTROLLER:"+protocol, secret,
			"ssl.keystore.type=PEM", "ssl.keystore.location="+s.path("node1.pem"), "sasl.enabled.mechanisms=PLAIN", "audit.file="+s.path("audit"),
			"listener.name.controller.plain.sasl.jaas.config="+module+`user_admin="a" user_guest="g";`,
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin")
		b.exec()
		eventually(t, "the controller is ready", func() bool { return b.saysReady() == nil })
		if _, err := askOnce(b.cluster, kmsg.NewPtrDescribeQuorumRequest(), waitTimeout); err == nil {
			t.Errorf("%s: a client is answered that has proved nothing", protocol)
		}
	}
	start("PLAINTEXT")
	b.stop()
	start("SASL_SSL")
	prepareBroker(t, 2, "--node-id", "2", "--join", b.cluster, "--set", "process.roles=broker", "--set", secret).start()
	x := startTools(t, b)
	for login, want := range map[string]string{
		`username="admin" password="a"`: "transaction.version was downgraded to 1", `username="guest" password="g"`: "uthorization failed",
		`username="admin" password="g"`: "Authentication failed",
	} {
		settings := fileWith(t, "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.truststore.type=PEM\nssl.truststore.location="+s.path("ca.pem")+
			"\nsasl.jaas.config="+module+login+";")
		said := x.callExactly(t, "", "FeatureCommand", "--bootstrap-controller", b.cluster, "--command-config", settings, "downgrade", "--feature", "transaction.version=1")
		if !strings.Contains(said.out+said.err, want) {
			t.Errorf("%s: %+v", login, said)
		}
	}
	b.stop()
	if log := tail(s.path("audit"), 100); !strings.Contains(log, "UpdateFeatures") {
		t.Errorf("the audit log lacks the change:\n%s", log)
	}
}
