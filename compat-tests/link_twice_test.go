package compat

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// securedRoundTrip is one Kafka broker and one node with SCRAM and ACLs. The user link is the link's, and the administrator is anonymous.
type securedRoundTrip struct {
	t          *testing.T
	site       *site
	kafka, bus *securedNodes
	profiles   string // flags
	passwords  map[string]string
	written    map[string]int // by topic
	processed  int            // the group has processed the records of orders below this number
}

// TestSecuredClusterMigratesTwice migrates, changes users, ACLs, topics and configs, returns, and migrates again, by the steps of
// docs/link-back.md. Kafka never shows a new record to a login that may not read it here, and a group gets each record once.
func TestSecuredClusterMigratesTwice(t *testing.T) {
	r := startSecuredRoundTrip(t)
	r.write(r.kafka, "orders")
	r.process(r.kafka)
	r.migrate("")
	r.process(r.bus)
	mustAt(t, r.bus, "link back kafka --copy")
	r.write(r.bus, "orders")
	r.awaitCopy("orders")

	// A DENY on a new topic, which holds up no other.
	r.bus.allow("topic:salaries User:analyst * read deny")
	createTopic(t, r.bus, "salaries", 1)
	r.write(r.bus, "salaries")
	r.write(r.bus, "orders")
	r.awaitCopy("orders")
	r.endWait("salaries", "--deny-principal User:analyst")
	r.process(r.bus)

	// A removed user, and a replaced password.
	mustAt(t, r.bus, "user remove leaver")
	r.write(r.bus, "salaries")
	r.write(r.bus, "orders")
	r.endWait("orders", "--entity-name leaver --delete-config")
	r.passwords["rotated"] = "replaced-secret"
	r.setPassword(r.bus, "rotated")
	r.write(r.bus, "salaries")
	r.write(r.bus, "orders")
	r.endWait("orders", "--entity-name rotated --add-config")
	r.process(r.bus)

	// The link makes the next changes itself.
	refusedAt(t, r.bus, "link alter kafka --apply-access", "--operation Alter --cluster")
	r.kafka.allow("cluster:kafka-cluster User:link * alter allow", "cluster:kafka-cluster User:link * alter_configs allow")
	eventuallySucceeds(t, func() error { return r.try("link alter kafka --apply-access") })
	r.bus.allow("topic:orders User:analyst * read deny")
	mustAt(t, r.bus, "user remove contractor")
	mustAt(t, r.bus, "quota set --user analyst producer_byte_rate=1000000")
	r.write(r.bus, "salaries")
	r.write(r.bus, "orders")
	r.awaitCopy("orders")
	mustAt(t, r.bus, "topic alter orders --config retention.ms=3600000")
	r.process(r.bus)
	r.write(r.bus, "orders")

	refusedAt(t, r.bus, "link back kafka --dry-run", "--operation Delete --group")
	r.kafka.allow("group:* User:link * delete allow")
	var out string
	eventuallySucceeds(t, func() (err error) {
		out, err = commandAt(r.bus, "link back kafka")
		return wrapOutput(err, out)
	})
	if n := r.runCommands(out); n != 1 || !strings.Contains(out, "only the source has the ACL") {
		t.Errorf("the return should print one command, for retention.ms, and name the link's ACLs:\n%s", out)
	}
	r.checkAccess()
	r.process(r.kafka)
	r.write(r.kafka, "orders")
	r.process(r.kafka)

	mustAt(t, r.bus, "link delete kafka")
	mustAt(t, r.bus, "topic delete orders salaries")
	r.migrate("--replace")
	for r.write(r.bus, "orders"); r.processed < r.written["orders"]; {
		r.process(r.bus)
	}
	for login, want := range map[[2]string]int{{"analyst", "orders"}: 0, {"analyst", "salaries"}: 0, {"leaver", "orders"}: 0, {"rotated", "orders"}: r.written["orders"]} {
		if got := r.readable(r.bus, login[0], r.passwords[login[0]], login[1]); got != want {
			t.Errorf("after the second migration, %s reads %d records of %s, want %d", login[0], got, login[1], want)
		}
	}
}

func startSecuredRoundTrip(t *testing.T) *securedRoundTrip {
	needJava(t)
	bus := startSecuredNodes(t, 1, "sasl.enabled.mechanisms=SCRAM-SHA-512", "group.initial.rebalance.delay.ms=0")
	r := &securedRoundTrip{
		t: t, site: newSites(t, kafka4, 1)[0], bus: bus, kafka: &securedNodes{dir: bus.dir, encrypted: freePorts(t, 1)},
		profiles: " --config-file " + bus.path("profiles.yaml"), passwords: map[string]string{}, written: map[string]int{},
	}
	s := r.site
	listeners := "listeners=PLAINTEXT://" + s.kafka.addr + ",SASL_SSL://" + r.kafka.encrypted[0]
	s.addProperties("advertised."+listeners, listeners+",CONTROLLER://"+s.bus.cluster, s.authorizer(), "super.users=User:ANONYMOUS", "group.initial.rebalance.delay.ms=0",
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"ssl.keystore.type=PEM", "ssl.keystore.location="+bus.path(nodeName(1)+".pem"),
		"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")
	r.kafka.cluster = startKafka(s)
	r.kafka.admin = kadm.NewClient(openClient(t, r.kafka))
	for _, user := range []string{"link", "analyst", "leaver", "rotated", "contractor"} {
		r.passwords[user] = passwordOf(user)
		r.setPassword(r.kafka, user)
		r.kafka.allow("topic:* User:" + user + " * read allow")
	}
	for resource, operations := range map[string]string{
		"topic:*": "write create delete describe_configs", "group:*": "read describe_configs", "transactional_id:*": "write", "cluster:kafka-cluster": "describe describe_configs",
	} {
		for operation := range strings.FieldsSeq(operations) {
			r.kafka.allow(resource + " User:link * " + operation + " allow")
		}
	}
	createTopic(t, r.kafka, "orders", 1)
	noError(t, os.WriteFile(bus.path("password"), []byte(passwordOf("link")), 0o600))
	mustAt(t, &broker{addr: r.kafka.encrypted[0]}, "profile add kafka --tls-ca "+bus.path("ca.pem")+
		" --sasl-mechanism SCRAM-SHA-512 --sasl-user link --sasl-password-file "+bus.path("password")+r.profiles)
	mustAt(t, bus, "profile add here"+r.profiles)
	return r
}

func wrapOutput(err error, out string) error {
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func (r *securedRoundTrip) try(words string) error {
	out, err := commandAt(r.bus, words)
	return wrapOutput(err, out)
}

func (r *securedRoundTrip) setPassword(at *securedNodes, user string) {
	altered, err := at.admin.AlterUserSCRAMs(r.t.Context(), nil, []kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: r.passwords[user]}})
	noError(r.t, errors.Join(err, altered.Error()))
}

func (r *securedRoundTrip) migrate(usersFlag string) {
	for _, words := range []string{
		"link create kafka --mode forwarding --from-profile kafka --profile here" + r.profiles,
		"link users " + filepath.Join(r.site.dirs[0], "__cluster_metadata-0") + " " + usersFlag,
		"link switch kafka",
	} {
		eventuallySucceeds(r.t, func() error { return r.try(words) })
	}
}

// write appends ten numbered records. A transaction's marker makes this cluster's offsets differ from those of the copies.
func (r *securedRoundTrip) write(at *securedNodes, topic string) {
	client := openClient(r.t, at, append(backSoon, kgo.TransactionalID("writer"))...)
	defer client.Close()
	noError(r.t, client.BeginTransaction())
	for range 10 {
		client.Produce(r.t.Context(), &kgo.Record{Topic: topic, Value: fmt.Append(nil, r.written[topic])}, nil)
		r.written[topic]++
	}
	noError(r.t, client.Flush(r.t.Context()))
	noError(r.t, client.EndTransaction(r.t.Context(), kgo.TryCommit))
}

// process lets a member of a classic group read three records of orders, which must be the next ones.
func (r *securedRoundTrip) process(at *securedNodes) {
	member := openClient(r.t, at, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer member.Close()
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	defer cancel()
	for end := min(r.processed+3, r.written["orders"]); r.processed < end; {
		noError(r.t, ctx.Err())
		for _, record := range member.PollRecords(ctx, 1).Records() {
			if string(record.Value) != fmt.Sprint(r.processed) {
				r.t.Fatalf("the group gets record %s instead of %d", record.Value, r.processed)
			}
			r.processed++
			noError(r.t, member.CommitRecords(ctx, record))
		}
	}
}

// readable returns the number of a topic's records that a login can fetch.
func (r *securedRoundTrip) readable(at *securedNodes, user, password, topic string) (records int) {
	client := openClient(r.t, at, kgo.SeedBrokers(at.encrypted...), kgo.DialTLSConfig(r.bus.clientTLS()), kgo.RequestRetries(0),
		kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()))
	defer client.Close()
	topics, err := at.admin.ListTopics(kadm.WithAuthorizedOps(r.t.Context()), topic) // bypasses the metadata cache
	noError(r.t, err)
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 1 << 20
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: topics[topic].ID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	resp, err := req.RequestWith(r.t.Context(), client.SeedBrokers()[0])
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		return 0
	}
	noError(r.t, err)
	got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	return len(got.Records)
}

// checkAccess tries each user's first and current password. A login that may not read a topic here must not get its last record at Kafka,
// which is written after each change of the rules.
func (r *securedRoundTrip) checkAccess() {
	for user, current := range r.passwords {
		for _, password := range slices.Compact([]string{passwordOf(user), current}) {
			for topic, written := range r.written {
				if r.readable(r.kafka, user, password, topic) == written && r.readable(r.bus, user, password, topic) == 0 {
					r.t.Fatalf("only at Kafka, %s can read %s with the password %s", user, topic, password)
				}
			}
		}
	}
}

func (r *securedRoundTrip) awaitCopy(topic string) {
	eventually(r.t, "Kafka has all records of "+topic, func() bool { return r.readable(r.kafka, "link", passwordOf("link"), topic) == r.written[topic] })
	r.checkAccess()
}

// endWait runs the one command that health prints.
func (r *securedRoundTrip) endWait(topic, command string) {
	var out string
	eventually(r.t, "health prints "+command, func() bool {
		out, _ = commandAt(r.bus, "cluster health")
		return strings.Contains(out, command) && strings.Count(out, "$BOOTSTRAP") == 1
	})
	r.checkAccess()
	r.runCommands(out)
	r.awaitCopy(topic)
}

var printedCommand = regexp.MustCompile(`(kafka-\w+)\.sh( --bootstrap-server .*)`)

// runCommands runs the commands in an output with the built-in tools of the same names, and returns their number.
func (r *securedRoundTrip) runCommands(out string) int {
	commands := printedCommand.FindAllStringSubmatch(out, -1)
	for _, command := range commands {
		cmd := exec.CommandContext(r.t.Context(), "sh", "-c", `"$0" `+command[1]+command[2], program)
		cmd.Env = append(os.Environ(), "BOOTSTRAP="+r.site.kafka.addr, "SECRET="+r.passwords["rotated"])
		said, err := cmd.CombinedOutput()
		noError(r.t, wrapOutput(err, string(said)))
	}
	return len(commands)
}
