package compat

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// liveMigration is three Kafka brokers and their forwarding standby, with TLS, SCRAM and ACLs.
type liveMigration struct {
	t          *testing.T
	kafka, bus *securedNodes
	loads      []*routineLoad
	moves      []func() // each restarts one application with the standby's addresses
	operation  atomic.Int32
	gate       sourceGate
	gated      []string                  // Kafka's addresses for the link
	pauses     map[string]*time.Duration // each application's longest write during the switch
}

// liveSwitching is the index of the switch among the operations.
const liveSwitching = 2

// TestLiveSwitch moves applications with default settings from Apache Kafka, one at a time, and then switches under their load.
func TestLiveSwitch(t *testing.T) {
	for _, source := range []string{"kraft", "zookeeper"} {
		t.Run(source+"/undisturbed", func(t *testing.T) { startLiveMigration(t, source == "zookeeper").run(false) })
		t.Run(source+"/kills", func(t *testing.T) { startLiveMigration(t, source == "zookeeper").run(true) })
	}
}

func startLiveMigration(t *testing.T, zooKeeper bool) *liveMigration {
	m := startLiveClusters(t, zooKeeper)
	if zooKeeper {
		m.addApplications("classic")
	} else {
		m.addApplications("streams")
	}
	return m
}

func startLiveClusters(t *testing.T, zooKeeper bool, kafkaProperties ...string) *liveMigration {
	needJava(t)
	bus := startSecuredNodes(t, clusterNodes, "sasl.enabled.mechanisms=SCRAM-SHA-512", "auto.leader.rebalance.enable=false")
	m := &liveMigration{t: t, bus: bus, kafka: &securedNodes{dir: bus.dir, encrypted: freePorts(t, clusterNodes)}, pauses: map[string]*time.Duration{}}
	prepare, version := newSites, kafka4
	if zooKeeper {
		prepare, version = newZooKeeperSites, kafka3
	}
	sites := prepare(t, version, clusterNodes)
	for i, s := range sites {
		listeners := "listeners=PLAINTEXT://" + s.kafka.addr + ",SASL_SSL://" + m.kafka.encrypted[i]
		forLink := freePorts(t, 1)[0]
		m.gated = append(m.gated, m.gate.listen(t, forLink))
		s.addProperties("advertised." + listeners + ",LINK://" + m.gated[i])
		listeners += ",LINK://" + forLink
		if !zooKeeper {
			listeners += ",CONTROLLER://" + s.bus.cluster
			s.addProperties("controller.quorum.fetch.timeout.ms=20000", "broker.session.timeout.ms=30000") // for a busy machine
		}
		s.addProperties(kafkaProperties...)
		s.addProperties(listeners, s.authorizer(), "super.users=User:ANONYMOUS", "default.replication.factor=3", "min.insync.replicas=2",
			"num.io.threads=2", "num.network.threads=1", "log.cleaner.backoff.ms=15000",
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,LINK:SASL_SSL", "sasl.enabled.mechanisms=SCRAM-SHA-512",
			"ssl.keystore.type=PEM", "ssl.keystore.location="+bus.path(nodeName(i+1)+".pem"),
			"listener.name.link.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
			"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")
	}
	m.kafka.cluster = startKafka(sites...)
	m.kafka.admin = kadm.NewClient(openClient(t, m.kafka))
	for _, user := range []string{routineUser, "link", "denied"} {
		m.kafka.addUser(user)
		bus.addUser(user)
	}
	for resource, operations := range map[string]string{ // as in docs/live-switch.md
		"topic:*": "read write create delete describe_configs", "group:*": "read describe_configs", "transactional_id:*": "write",
		"cluster:kafka-cluster": "describe describe_configs",
	} {
		for operation := range strings.FieldsSeq(operations) {
			m.kafka.allow(resource+" User:link * "+operation+" allow", resource+" User:"+routineUser+" * "+operation+" allow")
		}
	}
	m.kafka.allow("topic:* User:denied * all allow", "topic:lines User:denied * write deny", "topic:lines User:denied * read deny")
	return m
}

func (m *liveMigration) addApplications(streamsProtocol string) {
	m.add(func(c routineCluster) routineApplication {
		return c.streamsApplication(m.t, func() []string {
			args := []string{
				streamsProtocol, "bootstrap.servers=" + strings.Join(c.encrypted, ","), "security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512",
				"ssl.truststore.type=PEM", "ssl.truststore.location=" + c.path("ca.pem"),
				fmt.Sprintf("sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;", routineUser, passwordOf(routineUser)),
			}
			if streamsProtocol == "classic" {
				args = append(args, "consumer.session.timeout.ms=20000")
			}
			return args
		})
	})
	for _, of := range allClients(m.t) {
		if slices.Contains(gateClients, of.Name) || of.Name == "sarama" {
			m.add(func(c routineCluster) routineApplication { return c.defaultApplication(of) })
			m.add(func(c routineCluster) routineApplication { return c.transactionalApplication(of) })
		}
	}
}

// add starts an application at Kafka. Its own goroutine later restarts it, between two writes.
func (m *liveMigration) add(start func(routineCluster) routineApplication) {
	addresses := *m.kafka
	a := start(routineCluster{&addresses})
	a.interval = 700 * time.Millisecond // so that six brokers and nine applications fit on two cores
	write := a.write
	var moving atomic.Bool
	var pause time.Duration
	m.pauses[a.name] = &pause
	a.write = func(words []string) error {
		if moving.Load() {
			addresses = *m.bus
			a.restart()
			moving.Store(false)
		}
		began := time.Now()
		err := write(words)
		if m.operation.Load() == liveSwitching {
			pause = max(pause, time.Since(began))
		}
		return err
	}
	m.loads = append(m.loads, &routineLoad{routineApplication: a, current: &m.operation, words: map[string]*routineWord{}})
	m.moves = append(m.moves, func() {
		moving.Store(true)
		eventually(m.t, a.name+" has restarted", func() bool { return !moving.Load() })
	})
}

func (m *liveMigration) run(kills bool) {
	t := m.t
	var generations map[string]int32
	switching := routineOperation{name: "Switch", killsNodes: kills}
	if kills {
		switching.steps = m.kills()
		switching.unanswered = len(switching.steps) // a kill repeats writes without idempotence
	}
	switching.steps = append(switching.steps, func() { m.repeatSwitch("") })
	operations := []routineOperation{
		{name: "Address change", steps: []func(){func() {}, m.createLink, m.moveApplications}},
		{name: "Forwarding", steps: []func(){m.checkDenied, func() {
			m.repeatSwitch("--dry-run")
			generations = m.generations()
		}}},
		switching,
		{name: "Without Kafka", steps: []func(){m.retireKafka, m.checkDenied, func() {
			for group, now := range m.generations() {
				t.Logf("%s rebalanced %d times", group, now-generations[group])
				if !kills && now > generations[group]+1 {
					t.Errorf("%s rebalanced more than once", group)
				}
			}
		}}},
		{name: "Feature upgrade", steps: []func(){func() { mustAt(t, m.bus, "feature upgrade transaction.version=2") }, func() {}}},
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for _, l := range m.loads {
		l.counts = make([]routineCounts, len(operations))
		running.Go(func() { l.run(ctx) })
	}
	for i, o := range operations {
		m.operation.Store(int32(i))
		for _, step := range o.steps {
			step()
			awaitRoutineProgress(m.loads)
		}
		t.Logf("%s ended at %s", o.name, time.Now().Format(time.TimeOnly))
	}
	cancel()
	running.Wait()
	for _, l := range m.loads {
		l.countRecords()
		n := l.counts[liveSwitching]
		t.Logf("%s during the switch: longest write %v, longest stall %v", l.name, m.pauses[l.name].Round(time.Millisecond), n.stall.Round(time.Millisecond))
		if !kills && len(n.writeErrors) > 0 {
			t.Errorf("%s: writes failed during the switch: %q", l.name, n.writeErrors)
		}
	}
	reportRoutine(t, operations, make([]int, len(operations)), m.loads)
}

func (m *liveMigration) createLink() {
	t, profiles := m.t, " --config-file "+m.bus.path("profiles.yaml")
	noError(t, os.WriteFile(m.bus.path("password"), []byte(passwordOf("link")), 0o600))
	mustAt(t, m.bus, "profile add here"+profiles)
	mustAt(t, &broker{addr: strings.Join(m.gated, ",")}, "profile add kafka --tls-ca "+m.bus.path("ca.pem")+
		" --sasl-mechanism SCRAM-SHA-512 --sasl-user link --sasl-password-file "+m.bus.path("password")+profiles)
	t.Log(mustAt(t, m.bus, "link create kafka --mode forwarding --from-profile kafka"+profiles))
	awaitSaid(t, m.bus, "link describe kafka", "use the source directly", true)
	refusedAt(t, m.bus, "link switch kafka", "did not forward")
}

func (m *liveMigration) moveApplications() {
	for _, move := range m.moves {
		move()
	}
}

func (m *liveMigration) hasSwitched() bool {
	out, err := commandAt(m.bus, "link describe kafka")
	return err == nil && strings.Contains(out, "leading")
}

// repeatSwitch waits for direct writes and the sessions of restarted members to expire.
func (m *liveMigration) repeatSwitch(flags string) {
	eventually(m.t, "the switch is accepted", func() bool {
		out, err := commandAt(m.bus, "link switch kafka "+flags)
		m.t.Logf("link switch %s: %.600s", flags, out)
		if err == nil || m.hasSwitched() {
			return true
		}
		time.Sleep(5 * time.Second)
		return false
	})
}

func (m *liveMigration) retireKafka() {
	eventually(m.t, "the link is deleted", func() bool {
		out, err := commandAt(m.bus, "link delete kafka") // rejected if Kafka has records that this cluster lacks
		m.t.Log(out)
		time.Sleep(time.Second)
		return err == nil
	})
	for _, b := range m.kafka.nodes {
		b.kill9()
	}
}

// generations returns the last stored generation of each classic group.
func (m *liveMigration) generations() map[string]int32 {
	const topic = "__consumer_offsets"
	topics, err := kadm.NewClient(openClient(m.t, m.bus)).ListTopicsWithInternal(m.t.Context(), topic)
	noError(m.t, err)
	generations := map[string]int32{}
	for r := range committed(m.t, m.bus, topic, len(topics[topic].Partitions)) {
		var key kmsg.GroupMetadataKey
		var value kmsg.GroupMetadataValue
		if key.ReadFrom(r.Key) == nil && key.Version == 2 && value.ReadFrom(r.Value) == nil {
			generations[key.Group] = value.Generation
		}
	}
	if len(generations) == 0 {
		m.t.Error("no group has a generation")
	}
	return generations
}

func (m *liveMigration) checkDenied() {
	ctx, cancel := context.WithTimeout(m.t.Context(), waitTimeout)
	defer cancel()
	client := openClient(m.t, m.bus, kgo.SeedBrokers(m.bus.encrypted...), kgo.DialTLSConfig(m.bus.clientTLS()), kgo.ConsumeTopics("lines"),
		kgo.SASL(scram.Auth{User: "denied", Pass: passwordOf("denied")}.AsSha512Mechanism()))
	defer client.Close()
	for _, err := range []error{client.ProduceSync(ctx, &kgo.Record{Topic: "lines"}).FirstErr(), client.PollFetches(ctx).Err()} {
		if !errors.Is(err, kerr.TopicAuthorizationFailed) {
			m.t.Errorf("the denied user got %v", err)
		}
	}
}
