package compat

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// forwardingSession is the lifetime of Kafka's SASL sessions.
const forwardingSession = 8 * time.Second

// forwardingComparison is one secured Kafka and its forwarding standby. The standby has one node, so that one connection carries all of a
// client's partitions.
type forwardingComparison struct {
	t          *testing.T
	kafka, bus *securedNodes
	apps       []*comparedApp // each client library twice: direct, then forwarded
}

// comparedApp is a stock client with topics and a group of its own.
type comparedApp struct {
	*driver
	of   client
	name string
	at   *securedNodes
}

func (a *comparedApp) topic(kind string) string { return a.name + "-" + kind }

// TestForwardedClientsSeeWhatDirectOnesSee runs the same clients directly and through a forwarding link, while Kafka changes and fails.
// Where docs/live-switch.md says that a change takes some seconds to apply, the test waits for it.
func TestForwardedClientsSeeWhatDirectOnesSee(t *testing.T) {
	c := startForwardingComparison(t)
	c.expireSessions()
	c.extendTopics()
	c.recreateTopics()
	c.deleteSubscribedTopics()
	c.changeACLs()
	c.failBroker()
	c.deleteUser()
}

func startForwardingComparison(t *testing.T) *forwardingComparison {
	needJava(t)
	const brokers = 2
	bus := startSecuredNodes(t, 1, "sasl.enabled.mechanisms=SCRAM-SHA-512")
	c := &forwardingComparison{t: t, bus: bus, kafka: &securedNodes{dir: bus.dir, encrypted: freePorts(t, brokers)}}
	sites := newSites(t, kafka4, brokers)
	for i, s := range sites {
		listeners := "listeners=PLAINTEXT://" + s.kafka.addr + ",SASL_SSL://" + c.kafka.encrypted[i]
		s.addProperties("advertised."+listeners, listeners+",CONTROLLER://"+s.bus.cluster, s.authorizer(), "super.users=User:ANONYMOUS",
			"controller.quorum.fetch.timeout.ms=20000", "broker.session.timeout.ms=60000", // Kafka does not fence the broker that hangs
			"num.io.threads=2", "num.network.threads=1", "log.cleaner.backoff.ms=15000", fmt.Sprint("connections.max.reauth.ms=", forwardingSession.Milliseconds()),
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL", "sasl.enabled.mechanisms=SCRAM-SHA-512",
			"ssl.keystore.type=PEM", "ssl.keystore.location="+bus.path(nodeName(1)+".pem"),
			"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")
	}
	c.kafka.cluster = startKafka(sites...)
	c.kafka.admin = kadm.NewClient(openClient(t, c.kafka))
	for _, user := range []string{routineUser, "link", "leaving"} {
		c.kafka.addUser(user)
		bus.addUser(user)
	}
	for _, resource := range []string{"topic:*", "group:*", "transactional_id:*", "cluster:kafka-cluster"} {
		c.kafka.allow(resource+" User:link * all allow", resource+" User:"+routineUser+" * all allow", resource+" User:leaving * all allow")
	}
	for _, of := range allClients(t) {
		if slices.Contains(gateClients, of.Name) {
			c.apps = append(c.apps, &comparedApp{of: of, name: of.Name + "-direct", at: c.kafka})
			c.apps = append(c.apps, &comparedApp{of: of, name: of.Name + "-forwarded", at: bus})
		}
	}
	for _, kind := range []string{"sessions", "extended", "recreated", "kept", "retired", "guarded"} {
		c.createTopics(kind, 1)
	}
	c.createTopics("failing", 1, 2)

	profiles := " --config-file " + bus.path("profiles.yaml")
	noError(t, os.WriteFile(bus.path("password"), []byte(passwordOf("link")), 0o600))
	mustAt(t, &broker{addr: strings.Join(c.kafka.encrypted, ",")}, "profile add kafka --tls-ca "+bus.path("ca.pem")+
		" --sasl-mechanism SCRAM-SHA-512 --sasl-user link --sasl-password-file "+bus.path("password")+profiles)
	mustAt(t, bus, "profile add here"+profiles)
	eventuallySucceeds(t, func() error {
		out, err := commandAt(bus, "link create kafka --mode forwarding --from-profile kafka --profile here"+profiles)
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	for _, a := range c.apps {
		a.driver = launchDriver(t, t, a.at, a.of)
	}
	c.awaitForwarded("leaving", c.apps[1].topic("guarded"), nil)
	for _, a := range c.apps {
		a.waitReady()
		a.must("log_in", fields{"bootstrap": strings.Join(a.at.encrypted, ","), "properties": a.at.properties(routineUser)}, nil)
	}
	return c
}

// createTopics gives each application a topic at Kafka, with one partition on each of the brokers.
func (c *forwardingComparison) createTopics(kind string, brokers ...int32) {
	req := kmsg.NewPtrCreateTopicsRequest()
	for _, a := range c.apps {
		topic := kmsg.CreateTopicsRequestTopic{Topic: a.topic(kind), NumPartitions: -1, ReplicationFactor: -1}
		for p, id := range brokers {
			topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: []int32{id}})
		}
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(c.t.Context(), openClient(c.t, c.kafka))
	noError(c.t, err)
	for _, topic := range resp.Topics {
		noError(c.t, kerr.ErrorForCode(topic.ErrorCode))
		settle(c.t, c.kafka, topic.Topic)
	}
}

func (c *forwardingComparison) topics(kind string) (names []string) {
	for _, a := range c.apps {
		names = append(names, a.topic(kind))
	}
	return names
}

// compare runs an action in all applications at once. The forwarded outcomes must equal the direct ones, and those must be as expected.
func (c *forwardingComparison) compare(step, want string, action func(*comparedApp) (string, error)) {
	c.t.Helper()
	outcomes := make([]string, len(c.apps))
	var running sync.WaitGroup
	for i, a := range c.apps {
		running.Go(func() {
			outcome, err := action(a)
			if err != nil {
				outcome = "error: " + err.Error()
			}
			outcomes[i] = outcome
		})
	}
	running.Wait()
	for i := 0; i < len(c.apps); i += 2 {
		if direct, forwarded := outcomes[i], outcomes[i+1]; direct != want || forwarded != direct {
			c.t.Errorf("%s, %s:\n     want %s\n   direct %s\nforwarded %s", step, c.apps[i].client.Name, want, direct, forwarded)
		}
	}
	c.t.Logf("%s compared at %s", step, time.Now().Format(time.TimeOnly))
}

// write uses a new producer, which has no metadata yet.
func (a *comparedApp) write(kind string, partition int32, words string) error {
	records := wordRecords(strings.Fields(words))
	for i := range records {
		records[i].Partition = &partition
	}
	return a.ask("produce", fields{"topic": a.topic(kind), "codec": "none", "records": records}, nil)
}

// readFromStart returns the first count records of a partition.
func (a *comparedApp) readFromStart(kind string, partition int32, count int) (string, error) {
	var opened struct{ Reader int }
	if err := a.ask("open_reader", fields{"topic": a.topic(kind), "partition": partition, "from": "start"}, &opened); err != nil {
		return "", err
	}
	var got struct{ Records []sentRecord }
	err := a.ask("read", fields{"reader": opened.Reader, "max": count, "timeout_ms": 45_000}, &got)
	var words []string
	for _, r := range got.Records {
		words = append(words, string(r.Value))
	}
	return strings.Join(words, " "), errors.Join(err, a.ask("close_reader", fields{"reader": opened.Reader}, nil))
}

// expireSessions writes with each library's defaults for two lifetimes of a session.
func (c *forwardingComparison) expireSessions() {
	var words []string
	for i := range 40 {
		words = append(words, fmt.Sprint(i))
	}
	c.compare("sessions expire", strings.Join(words, " "), func(a *comparedApp) (string, error) {
		for _, word := range words {
			if err := a.ask("send", fields{"topic": a.topic("sessions"), "records": wordRecords([]string{word})}, nil); err != nil {
				return "", err
			}
			time.Sleep(2 * forwardingSession / time.Duration(len(words)))
		}
		return a.readFromStart("sessions", 0, len(words))
	})

	// A retry hides a closed connection, but a record with acks=0 would be lost.
	c.compare("sessions expire with acks=0", strings.Join(words, " "), func(a *comparedApp) (string, error) {
		producer := c.connect(a.at, routineUser, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
		defer producer.Close()
		for _, word := range words {
			if err := producer.ProduceSync(c.t.Context(), &kgo.Record{Topic: a.topic("extended"), Value: []byte(word)}).FirstErr(); err != nil {
				return "", err
			}
			time.Sleep(forwardingSession * 3 / 2 / time.Duration(len(words)))
		}
		return a.readFromStart("extended", 0, len(words))
	})
}

func (c *forwardingComparison) connect(at *securedNodes, user string, opts ...kgo.Opt) *kgo.Client {
	return openClient(c.t, at, append(opts, kgo.SeedBrokers(at.encrypted...), kgo.DialTLSConfig(at.clientTLS()),
		kgo.SASL(scram.Auth{User: user, Pass: passwordOf(user)}.AsSha512Mechanism()))...)
}

func (c *forwardingComparison) extendTopics() {
	extended, err := c.kafka.admin.UpdatePartitions(c.t.Context(), 2, c.topics("extended")...)
	noError(c.t, errors.Join(err, extended.Error()))
	for _, topic := range c.topics("extended") {
		c.awaitMetadata(topic, func(t kmsg.MetadataResponseTopic) bool { return len(t.Partitions) == 2 })
	}
	c.compare("a topic is extended", "a b", func(a *comparedApp) (string, error) {
		if err := a.write("extended", 1, "a b"); err != nil {
			return "", err
		}
		return a.readFromStart("extended", 1, 2)
	})
}

// awaitMetadata waits until all brokers of both clusters have a change.
func (c *forwardingComparison) awaitMetadata(topic string, has func(kmsg.MetadataResponseTopic) bool) {
	for _, b := range slices.Concat(c.kafka.nodes, c.bus.nodes) {
		w := openWire(c.t, b.addr)
		eventually(c.t, b.addr+" has the change of "+topic, func() bool {
			req := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
			return has(w.must(c.t, req).(*kmsg.MetadataResponse).Topics[0])
		})
		w.close()
	}
}

func (c *forwardingComparison) deleteTopics(kind string) {
	deleted, err := c.kafka.admin.DeleteTopics(c.t.Context(), c.topics(kind)...)
	noError(c.t, errors.Join(err, deleted.Error()))
	for _, topic := range c.topics(kind) {
		c.awaitMetadata(topic, func(t kmsg.MetadataResponseTopic) bool { return t.ErrorCode == kerr.UnknownTopicOrPartition.Code })
	}
}

func (c *forwardingComparison) recreateTopics() {
	for _, topic := range c.topics("recreated") {
		writeWords(c.t, c.kafka, topic, 1, "old", 5)
	}
	awaitCopied(c.t, c.bus)
	c.deleteTopics("recreated")
	c.createTopics("recreated", 1)
	for _, topic := range c.topics("recreated") {
		c.awaitMetadata(topic, func(t kmsg.MetadataResponseTopic) bool { return t.ErrorCode == 0 })
	}
	c.compare("a topic is recreated", "new newer", func(a *comparedApp) (string, error) {
		if err := a.write("recreated", 0, "new newer"); err != nil {
			return "", err
		}
		return a.readFromStart("recreated", 0, 2)
	})
	if saved := slices.Collect(committed(c.t, c.bus, c.apps[1].topic("recreated")+".lost", 1)); len(saved) != 5 {
		c.t.Errorf("%d of the old topic's 5 records are saved", len(saved))
	}
}

// deleteSubscribedTopics deletes one of a member's two topics. Its commits for the other must still be stored.
func (c *forwardingComparison) deleteSubscribedTopics() {
	consume := func(a *comparedApp, count int, offset int64) (string, error) {
		var words []string
		var stored struct{ Offsets []*int64 }
		var err error
		done := pollUntil(waitTimeout, func() bool {
			var got struct{ Records []sentRecord }
			err = a.ask("member", nil, &got)
			for _, r := range got.Records {
				words = append(words, string(r.Value))
			}
			if len(words) < count {
				return false
			}
			_ = a.ask("member_commit", nil, nil) // it also fails at Kafka while the deleted topic is assigned
			err = a.ask("committed", fields{"group": a.name, "topic": a.topic("kept"), "partitions": []int{0}}, &stored)
			return err == nil && stored.Offsets[0] != nil && *stored.Offsets[0] == offset
		})
		slices.Sort(words)
		return fmt.Sprint(slices.Compact(words), " committed=", done), err
	}
	c.compare("a member reads two topics", "[a b] committed=true", func(a *comparedApp) (string, error) {
		join := fields{"group": a.name, "topics": []string{a.topic("kept"), a.topic("retired")}, "session_timeout_ms": 45_000}
		if err := errors.Join(a.write("kept", 0, "a"), a.write("retired", 0, "b"), a.ask("join", join, nil)); err != nil {
			return "", err
		}
		return consume(a, 2, 1)
	})
	c.deleteTopics("retired")
	c.compare("a subscribed topic is deleted", "[c] committed=true", func(a *comparedApp) (string, error) {
		if err := a.write("kept", 0, "c"); err != nil {
			return "", err
		}
		outcome, err := consume(a, 1, 2)
		return outcome, errors.Join(err, a.ask("leave", nil, nil))
	})
}

// awaitForwarded waits until a user's write through the standby has a result.
func (c *forwardingComparison) awaitForwarded(user, topic string, want error) {
	eventuallySucceeds(c.t, func() error {
		if err := c.writeAs(c.bus, user, topic); !errors.Is(err, want) {
			return fmt.Errorf("got %v, want %v", err, want)
		}
		return nil
	})
}

func (c *forwardingComparison) writeAs(at *securedNodes, user, topic string) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
	defer cancel()
	producer := c.connect(at, user)
	defer producer.Close()
	if err := producer.Ping(ctx); err != nil {
		return err
	}
	return producer.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr()
}

func (c *forwardingComparison) changeACLs() {
	write := func(a *comparedApp) (string, error) {
		err := a.write("guarded", 0, "a")
		if err != nil && strings.Contains(strings.ToLower(err.Error()), "authoriz") {
			return "denied", nil
		}
		return "written", err
	}
	last := c.apps[len(c.apps)-1].topic("guarded")
	deny := kadm.NewACLs().Deny("User:" + routineUser).DenyHosts("*").Topics(c.topics("guarded")...).Operations(kadm.OpWrite).ResourcePatternType(kadm.ACLPatternLiteral)
	_, err := c.kafka.admin.CreateACLs(c.t.Context(), deny)
	noError(c.t, err)
	c.awaitForwarded(routineUser, last, kerr.TopicAuthorizationFailed)
	c.compare("a DENY is added", "denied", write)
	_, err = c.kafka.admin.DeleteACLs(c.t.Context(), deny)
	noError(c.t, err)
	for _, topic := range c.topics("guarded") {
		c.awaitForwarded(routineUser, topic, nil)
	}
	c.compare("the DENY is removed", "written", write)
}

// failBroker hangs and then restarts the broker of partition 1, while an idempotent producer writes to partitions 0 and 1.
func (c *forwardingComparison) failBroker() {
	const detection, hang = 6 * time.Second, 15 * time.Second
	dir := c.t.TempDir()
	for _, a := range c.apps {
		a.must("load", fields{"name": a.name, "topic": a.topic("failing"), "partitions": 2, "rate": 10, "path": filepath.Join(dir, a.name)}, nil)
	}
	awaitWrites := func() {
		for _, topic := range c.topics("failing") {
			before := endOffsets(c.t, c.kafka, topic, 2)
			eventually(c.t, "both partitions of "+topic+" grow", func() bool {
				now := endOffsets(c.t, c.kafka, topic, 2)
				return now[0] > before[0] && now[1] > before[1]
			})
		}
	}
	awaitWrites()
	c.kafka.signal(2, syscall.SIGSTOP)
	hungAt := time.Now()
	time.Sleep(hang)
	c.kafka.signal(2, syscall.SIGCONT)
	awaitWrites()
	c.kafka.node(2).stop()
	c.kafka.node(2).exec()
	c.kafka.node(2).waitReady(kafkaWithin)
	c.kafka.whole()
	awaitWrites()

	sent := map[*comparedApp]int{}
	for _, a := range c.apps {
		var stopped struct{ Sent int }
		a.must("load_stop", nil, &stopped)
		sent[a] = stopped.Sent
	}
	stored := map[*comparedApp]int{}
	for _, a := range c.apps {
		stored[a] = len(slices.Collect(committed(c.t, c.kafka, a.topic("failing"), 2)))
	}
	const outcome = "failed=%d extra=%d healthy partition written during the hang=%v"
	c.compare("a broker hangs and restarts", fmt.Sprintf(outcome, 0, 0, true), func(a *comparedApp) (string, error) {
		results, err := os.ReadFile(filepath.Join(dir, a.name))
		failed, during := 0, false
		for line := range strings.Lines(string(results)) {
			var n, partition, offset, micros int64
			_, _ = fmt.Sscan(line, &n, &partition, &offset, &micros)
			if offset == -1 {
				failed++
			}
			since := time.UnixMicro(micros).Sub(hungAt)
			during = during || offset != -1 && partition == 0 && since > detection && since < hang
		}
		return fmt.Sprintf(outcome, failed, stored[a]-sent[a], during), err
	})
}

func (c *forwardingComparison) deleteUser() {
	write := func(a *comparedApp) (string, error) {
		err := c.writeAs(a.at, "leaving", a.topic("guarded"))
		if errors.Is(err, kerr.SaslAuthenticationFailed) {
			return "rejected", nil
		}
		return "written", err
	}
	c.compare("a user exists", "written", write)
	deleted, err := c.kafka.admin.AlterUserSCRAMs(c.t.Context(), []kadm.DeleteSCRAM{{User: "leaving", Mechanism: kadm.ScramSha512}}, nil)
	noError(c.t, errors.Join(err, deleted.Error()))
	c.awaitForwarded("leaving", c.apps[1].topic("guarded"), kerr.SaslAuthenticationFailed)
	c.compare("the user is deleted", "rejected", write)
}
