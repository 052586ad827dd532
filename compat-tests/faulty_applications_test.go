package compat

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// The applications of TestFaultyApplicationsAreNamed. Each name is a client id, a user and, for a consumer, a group.
const (
	javaHealthy      = "java-healthy"
	javaPoisoned     = "java-poisoned"
	javaBlocked      = "java-blocked"
	javaDenied       = "java-denied"
	rdkafkaHealthy   = "rdkafka-healthy"
	rdkafkaBlocked   = "rdkafka-blocked"
	rdkafkaOversized = "rdkafka-oversized"
	kgoHealthy       = "kgo-healthy"
	kgoSlow          = "kgo-slow"
	kgoThrottled     = "kgo-throttled"
	kgoFlooding      = "kgo-flooding"
	javaHung         = "java-hung"   // a static member
	javaDriver       = "java-driver" // joins, but another client reads
	streamsCrashing  = "streams-crashing"
	streamsDeployed  = "streams-deployed" // stops and starts cleanly
	kgoCrashing      = "kgo-crashing"     // on one of three partitions
	kgoShared        = "kgo-shared"       // two services, of which that of deadTopic dies
	kgoLimited       = "kgo-limited"      // by a quota
	kgoRetrying      = "kgo-retrying"
	kgoUncommitted   = "kgo-uncommitted"
	kgoUnjoined      = "kgo-unjoined"
	kgoScheduled     = "kgo-scheduled" // a static member
)

var healthyApplications = []string{javaHealthy, rdkafkaHealthy, kgoHealthy}

// applicationTopics has the topic of each application. The names differ, so that a message about a partition does not name an application.
var applicationTopics = map[string]string{
	javaHealthy: "orders", javaPoisoned: "payments", javaBlocked: "reports", javaDenied: "salaries",
	rdkafkaHealthy: "clicks", rdkafkaBlocked: "videos", rdkafkaOversized: "images",
	kgoHealthy: "shipments", kgoSlow: "emails", kgoThrottled: "exports", kgoFlooding: "traces",
	javaHung: "invoices", javaDriver: "events", streamsCrashing: "scores", streamsDeployed: "views",
	kgoCrashing: "tickets", kgoShared: "charges", kgoLimited: "audits", kgoRetrying: "retries", kgoUncommitted: "prices", kgoUnjoined: "sensors", kgoScheduled: "totals",
}

// defaultObjective replaces the brokers' default. It is far longer than the commit intervals of the healthy applications, and than a failover.
const defaultObjective = 45 * time.Second

// ownObjectives are for the groups whose records wait by design.
var ownObjectives = map[string]time.Duration{kgoRetrying: 10 * time.Minute, streamsDeployed: 2 * time.Minute}

// poisonedApplications fail on the record at poisonOffset of partition 0, which is not a number.
var poisonedApplications = []string{javaPoisoned, javaHung, streamsCrashing, kgoCrashing}

const (
	poisonOffset = 5
	floodHost    = "127.0.0.2"
	deadTopic    = "refunds"
)

// faultySite is three nodes with healthy and faulty applications, which run until the test ends.
type faultySite struct {
	*securedNodes
	java    *jvm
	running sync.WaitGroup
}

func startFaultySite(t *testing.T) *faultySite {
	needLinux(t) // for floodHost
	needJava(t)
	s := &faultySite{securedNodes: startSecuredNodes(t, clusterNodes, "sasl.enabled.mechanisms=SCRAM-SHA-512",
		fmt.Sprint("group.lag.objective.ms=", defaultObjective.Milliseconds()))}
	t.Cleanup(s.running.Wait) // after the drivers have been killed, which ends their requests
	for name, topic := range applicationTopics {
		partitions := 1
		if slices.Contains(healthyApplications, name) || name == kgoCrashing {
			partitions = clusterNodes
		}
		createTopic(t, s, topic, partitions)
		if name == javaDenied {
			topic = "another-topic"
		}
		s.allow("topic:"+topic+" User:"+name+" * all allow", "group:"+name+" User:"+name+" * read allow")
	}
	setQuotas(t, s.nodes[0], []string{"user=" + kgoThrottled + " 1024"})
	quotas, err := s.admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new(kgoLimited)}}, Ops: []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: 40}},
	}})
	noError(t, err)
	noError(t, quotas[0].Err)
	createTopic(t, s, deadTopic, 1)
	s.allow("topic:" + deadTopic + " User:" + kgoShared + " * all allow")
	for name, objective := range ownObjectives {
		_, err := commandAt(s, fmt.Sprintf("config set group %s lag.objective.ms=%d", name, objective.Milliseconds()))
		noError(t, err)
	}
	for _, name := range []string{streamsCrashing, javaBlocked, rdkafkaBlocked} { // they fail before they can commit
		var earlierRun kadm.Offsets
		earlierRun.AddOffset(applicationTopics[name], 0, poisonOffset, -1)
		eventuallySucceeds(t, func() error { return s.admin.CommitAllOffsets(t.Context(), name, earlierRun) })
	}
	for name := range applicationTopics {
		s.addUser(name) // last, so that a node that knows a user also knows the ACLs
	}
	s.startInput()
	s.startJava()
	s.startLibrdkafka()
	s.startFranzGo()
	s.startFaultyServices()
	s.startUnusualConsumers()
	return s
}

// repeat calls step with a pause after each call. Like a real application, it continues after an error.
func (s *faultySite) repeat(name string, pause time.Duration, step func(context.Context) error) {
	ctx := s.t.Context()
	s.running.Go(func() {
		for logged := ""; ctx.Err() == nil; {
			err := step(ctx)
			if err != nil && ctx.Err() == nil && err.Error() != logged {
				logged = err.Error()
				s.t.Logf("%s: %v", name, err)
			}
			select {
			case <-ctx.Done():
			case <-time.After(pause):
			}
		}
	})
}

// startInput writes four numbers per second to each partition whose consumer does not write its own.
func (s *faultySite) startInput() {
	client := openClient(s.t, s, kgo.ClientID("input"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	names := slices.Concat(slices.Collect(maps.Keys(faultyGroups)), slices.Collect(maps.Keys(unusualGroups)))
	var offset uint64
	write := func(ctx context.Context) error {
		var batch []*kgo.Record
		for range 4 {
			number := binary.BigEndian.AppendUint64(nil, offset)
			for _, name := range names {
				r := &kgo.Record{Topic: applicationTopics[name], Value: number}
				if slices.Contains(poisonedApplications, name) && offset == poisonOffset {
					r.Value = []byte("not a number")
				}
				batch = append(batch, r)
			}
			batch = append(batch, &kgo.Record{Topic: deadTopic, Value: number}, &kgo.Record{Topic: applicationTopics[kgoCrashing], Partition: 1, Value: number})
			offset++
		}
		return client.ProduceSync(ctx, batch...).FirstErr()
	}
	for offset <= poisonOffset { // before any consumer starts there
		noError(s.t, write(s.t.Context()))
	}
	s.repeat("input", time.Second, write)
}

func (s *faultySite) startJava() {
	role := func(role, name string) string {
		return strings.Join([]string{role, name, passwordOf(name), applicationTopics[name]}, ",")
	}
	command := javaArgs(s.t, "192m", "Applications", strings.Join(s.encrypted, ","), s.path("ca.pem"),
		role("produce", javaHealthy), role("consume", javaHealthy), role("consume", javaPoisoned), role("block", javaBlocked), role("produce", javaDenied),
		role("hang", javaHung), role("drive", javaDriver), role("stream", streamsCrashing), role("deploy", streamsDeployed))
	s.java = newJVM(s.t, "the Java applications", withSource(s.t, "Applications.java", command))
	s.java.start()
}

// librdkafka starts a driver for an application, with further properties as keys and values.
func (s *faultySite) librdkafka(name string, more ...string) *driver {
	properties := s.properties(name)
	properties["client.id"] = name
	for pair := range slices.Chunk(more, 2) {
		properties[pair[0]] = pair[1]
	}
	d := startDriver(s.t, s, clientNamed(s.t, "confluent-kafka"))
	d.must("log_in", fields{"bootstrap": strings.Join(s.encrypted, ","), "properties": properties}, nil)
	return d
}

// consumeWith joins the application's group, and calls step every second with the number of new records.
func (s *faultySite) consumeWith(d *driver, name string, step func(records int) error) {
	d.must("join", fields{"group": name, "client_id": name, "topics": []string{applicationTopics[name]}}, nil)
	s.repeat(name, time.Second, func(context.Context) error {
		var got struct{ Records []sentRecord }
		if err := d.ask("member", nil, &got); err != nil {
			return err
		}
		return step(len(got.Records))
	})
}

func (s *faultySite) startLibrdkafka() {
	healthy := s.librdkafka(rdkafkaHealthy)
	s.consumeWith(healthy, rdkafkaHealthy, func(int) error {
		if err := healthy.ask("member_commit", nil, nil); err != nil {
			return err
		}
		return healthy.ask("send", fields{"topic": applicationTopics[rdkafkaHealthy], "records": wordRecords([]string{rand.Text()})}, nil)
	})

	// librdkafka rejects a session timeout above max.poll.interval.ms.
	blocked := s.librdkafka(rdkafkaBlocked, "max.poll.interval.ms", "10000", "session.timeout.ms", "10000")
	s.consumeWith(blocked, rdkafkaBlocked, func(records int) error {
		if records == 0 {
			return nil
		}
		return blocked.ask("member_block", fields{"ms": 13_000}, nil)
	})

	oversized := s.librdkafka(rdkafkaOversized, "message.max.bytes", "10000000")
	image := fields{"topic": applicationTopics[rdkafkaOversized], "records": []sentRecord{{Value: make([]byte, 1_200_000)}}}
	s.repeat(rdkafkaOversized, 15*time.Second, func(context.Context) error { return oversized.ask("send", image, nil) })
}

func (s *faultySite) franzGoOptions(name string, opts ...kgo.Opt) []kgo.Opt {
	return append(opts, kgo.SeedBrokers(s.encrypted...), kgo.ClientID(name), kgo.DefaultProduceTopic(applicationTopics[name]),
		kgo.SASL(scram.Auth{User: name, Pass: passwordOf(name)}.AsSha512Mechanism()))
}

func (s *faultySite) franzGo(name string, opts ...kgo.Opt) *kgo.Client {
	return openClient(s.t, s, s.franzGoOptions(name, opts...)...)
}

// supervise starts a consumer again whenever run has returned, after a pause.
func (s *faultySite) supervise(name string, pause time.Duration, run func(context.Context, *kgo.Client) error, opts ...kgo.Opt) {
	opts = s.franzGoOptions(name, slices.Concat([]kgo.Opt{kgo.DialTLSConfig(s.clientTLS()), kgo.ConsumeTopics(applicationTopics[name])}, opts)...)
	s.repeat(name, pause, func(ctx context.Context) error {
		client, err := kgo.NewClient(opts...)
		if err != nil {
			return err
		}
		defer client.Close()
		return run(ctx, client)
	})
}

// commitOnce commits the records of one poll.
func commitOnce(ctx context.Context, client *kgo.Client) error {
	return client.CommitRecords(ctx, client.PollFetches(ctx).Records()...)
}

// pollForever commits automatically, unless that is disabled.
func pollForever(ctx context.Context, client *kgo.Client) error {
	for ctx.Err() == nil {
		client.PollFetches(ctx)
	}
	return nil
}

func (s *faultySite) startFaultyServices() {
	s.supervise(kgoCrashing, 3*time.Second, func(ctx context.Context, client *kgo.Client) error {
		for failed := false; !failed && ctx.Err() == nil; {
			var done []*kgo.Record
			for _, r := range client.PollFetches(ctx).Records() {
				failed = failed || len(r.Value) != 8
				if !failed || r.Partition != 0 {
					done = append(done, r)
				}
			}
			if err := client.CommitRecords(ctx, done...); err != nil {
				return err
			}
		}
		return nil
	}, kgo.ConsumerGroup(kgoCrashing), kgo.DisableAutoCommit())

	s.supervise(kgoShared, 0, pollForever, kgo.ConsumerGroup(kgoShared))
	s.supervise(kgoShared, time.Hour, func(ctx context.Context, client *kgo.Client) error {
		for commitOnce(ctx, client) != nil && ctx.Err() == nil { // the other service may cause a rebalance
		}
		return nil
	}, kgo.ConsumerGroup(kgoShared), kgo.ConsumeTopics(deadTopic), kgo.DisableAutoCommit())

	s.supervise(kgoLimited, 0, pollForever, kgo.ConsumerGroup(kgoLimited), kgo.FetchMaxPartitionBytes(1))
}

// startUnusualConsumers starts healthy applications that do not commit each record at once as a permanent member.
func (s *faultySite) startUnusualConsumers() {
	s.supervise(kgoRetrying, 0, func(ctx context.Context, client *kgo.Client) error {
		if err := commitOnce(ctx, client); err != nil {
			return err
		}
		client.PauseFetchTopics(applicationTopics[kgoRetrying]) // the next record is due after the test
		<-ctx.Done()
		return nil
	}, kgo.ConsumerGroup(kgoRetrying), kgo.DisableAutoCommit())

	s.supervise(kgoUncommitted, 0, pollForever, kgo.ConsumerGroup(kgoUncommitted), kgo.DisableAutoCommit())

	s.supervise(kgoScheduled, 8*time.Second, commitOnce,
		kgo.ConsumerGroup(kgoScheduled), kgo.DisableAutoCommit(), kgo.InstanceID(kgoScheduled), kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(time.Second))

	unjoined := s.franzGo(kgoUnjoined, kgo.DialTLSConfig(s.clientTLS()), kgo.ConsumeTopics(applicationTopics[kgoUnjoined]))
	s.repeat(kgoUnjoined, 10*time.Second, func(ctx context.Context) error {
		return kadm.NewClient(unjoined).CommitAllOffsets(ctx, kgoUnjoined, kadm.OffsetsFromFetches(unjoined.PollFetches(ctx)))
	})
}

// produceWith writes incompressible records of a size.
func (s *faultySite) produceWith(client *kgo.Client, name string, size int, pause time.Duration) {
	value := make([]byte, size)
	rand.Read(value)
	s.repeat(name, pause, func(ctx context.Context) error { return client.ProduceSync(ctx, kgo.SliceRecord(value)).FirstErr() })
}

func (s *faultySite) startFranzGo() {
	encrypted := kgo.DialTLSConfig(s.clientTLS())
	consumer := func(name string) *kgo.Client {
		return s.franzGo(name, encrypted, kgo.ConsumerGroup(name), kgo.ConsumeTopics(applicationTopics[name]))
	}
	healthy := consumer(kgoHealthy)
	s.produceWith(healthy, kgoHealthy, 100, time.Second)
	s.repeat(kgoHealthy, 0, func(ctx context.Context) error { return healthy.PollFetches(ctx).Err() })

	slow := consumer(kgoSlow)
	s.repeat(kgoSlow, 2*time.Second, func(ctx context.Context) error { return slow.PollRecords(ctx, 1).Err() })

	s.produceWith(s.franzGo(kgoThrottled, encrypted), kgoThrottled, 4<<10, time.Second)

	// The flood is small, to save CPU, but many times the traffic of all other clients.
	dialer := &tls.Dialer{Config: s.clientTLS(), NetDialer: &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(floodHost)}}}
	s.produceWith(s.franzGo(kgoFlooding, kgo.Dialer(dialer.DialContext)), kgoFlooding, 8<<10, 50*time.Millisecond)
}
