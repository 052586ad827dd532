package compat

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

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
)

var healthyApplications = []string{javaHealthy, rdkafkaHealthy, kgoHealthy}

// applicationTopics has the topic of each application. The names differ, so that a message about a partition does not name an application.
var applicationTopics = map[string]string{
	javaHealthy: "orders", javaPoisoned: "payments", javaBlocked: "reports", javaDenied: "salaries",
	rdkafkaHealthy: "clicks", rdkafkaBlocked: "videos", rdkafkaOversized: "images",
	kgoHealthy: "shipments", kgoSlow: "emails", kgoThrottled: "exports", kgoFlooding: "traces",
}

const (
	poisonOffset = 5
	floodHost    = "127.0.0.2"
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
	s := &faultySite{securedNodes: startSecuredNodes(t, clusterNodes, "sasl.enabled.mechanisms=SCRAM-SHA-512")}
	t.Cleanup(s.running.Wait) // after the drivers have been killed, which ends their requests
	for name, topic := range applicationTopics {
		partitions := 1
		if slices.Contains(healthyApplications, name) {
			partitions = clusterNodes
		}
		createTopic(t, s, topic, partitions)
		if name == javaDenied {
			topic = "another-topic"
		}
		s.allow("topic:"+topic+" User:"+name+" * all allow", "group:"+name+" User:"+name+" * read allow")
	}
	setQuotas(t, s.nodes[0], []string{"user=" + kgoThrottled + " 1024"})
	for name := range applicationTopics {
		s.addUser(name) // last, so that a node that knows a user also knows the ACLs
	}
	s.startInput()
	s.startJava()
	s.startLibrdkafka()
	s.startFranzGo()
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

// startInput writes four numbers per second for each faulty consumer. One record of javaPoisoned is not a number.
func (s *faultySite) startInput() {
	client := openClient(s.t, s, kgo.ClientID("input"))
	var offset uint64
	s.repeat("input", time.Second, func(ctx context.Context) error {
		var batch []*kgo.Record
		for range 4 {
			for _, name := range []string{javaPoisoned, javaBlocked, rdkafkaBlocked, kgoSlow} {
				r := &kgo.Record{Topic: applicationTopics[name], Value: binary.BigEndian.AppendUint64(nil, offset)}
				if name == javaPoisoned && offset == poisonOffset {
					r.Value = []byte("not a number")
				}
				batch = append(batch, r)
			}
			offset++
		}
		return client.ProduceSync(ctx, batch...).FirstErr()
	})
}

func (s *faultySite) startJava() {
	role := func(role, name string) string {
		return strings.Join([]string{role, name, passwordOf(name), applicationTopics[name]}, ",")
	}
	command := javaArgs(s.t, "128m", "Applications", strings.Join(s.encrypted, ","), s.path("ca.pem"),
		role("produce", javaHealthy), role("consume", javaHealthy), role("consume", javaPoisoned), role("block", javaBlocked), role("produce", javaDenied))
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

func (s *faultySite) franzGo(name string, opts ...kgo.Opt) *kgo.Client {
	return openClient(s.t, s, append(opts, kgo.SeedBrokers(s.encrypted...), kgo.ClientID(name), kgo.DefaultProduceTopic(applicationTopics[name]),
		kgo.SASL(scram.Auth{User: name, Pass: passwordOf(name)}.AsSha512Mechanism()))...)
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
