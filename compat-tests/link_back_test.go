package compat

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// backMigration is a liveMigration that returns to Kafka. Each record has a unique value.
type backMigration struct {
	*liveMigration
	profiles string // flags

	mu        sync.Mutex
	committed map[string]map[string]bool // the acknowledged values, by topic
	processed map[string]int             // by the group
}

const backPartitions = 6

// TestLinkBack moves a load from three secured Kafka brokers and back, by the steps of docs/link-back.md.
func TestLinkBack(t *testing.T) {
	m := startLiveClusters(t, false, "producer.id.expiration.check.interval.ms=4000")
	r := &backMigration{liveMigration: m, committed: map[string]map[string]bool{}, processed: map[string]int{}}
	createTopic(t, r.kafka, "orders", backPartitions, "max.message.bytes", "20000") // so that the copy has many rounds
	createTopic(t, r.kafka, "payments", backPartitions)
	createTopic(t, r.kafka, "audit", backPartitions, "message.timestamp.type", "LogAppendTime")
	createTopic(t, r.kafka, "state", backPartitions, "cleanup.policy", "compact", "segment.ms", "3000", "min.cleanable.dirty.ratio", "0.01", "delete.retention.ms", "20000")
	r.createForwardingLink()
	stop := r.startLoad()
	time.Sleep(10 * time.Second) // the load's duration
	spanning := r.client(r.bus, kgo.TransactionalID("spanning"), kgo.TransactionTimeout(15*time.Minute))
	noError(t, spanning.BeginTransaction())
	values := r.write(spanning, "payments", "first", 0, 60)
	r.repeatSwitch("")
	values = append(values, r.write(spanning, "payments", "second", 0, 60)...)
	noError(t, spanning.EndTransaction(t.Context(), kgo.TryCommit))
	r.acknowledge("payments", values)
	createTopic(t, r.bus, "new", backPartitions, "max.message.bytes", "20000")
	r.acknowledge("new", r.write(r.client(r.bus), "new", "new", 0, 40_000))
	r.startCopy()
	r.disturbCopy()
	stop()
	noError(t, spanning.BeginTransaction())
	r.write(spanning, "payments", "abandoned", 0, 60)
	shareStart := r.startShareGroup()

	r.goBack()
	for _, topic := range []string{"orders", "payments", "audit", "new"} {
		r.compareRecords(topic)
	}
	if here, there := r.latestValues(r.bus), r.latestValues(r.kafka); !maps.Equal(here, there) || len(here) == 0 {
		t.Errorf("the compacted topic has %d keys here, and %d or other values at Kafka", len(here), len(there))
	}
	r.checkShareGroup(shareStart)
	r.finishGroup()
}

func (r *backMigration) client(at *securedNodes, opts ...kgo.Opt) *kgo.Client {
	return openClient(r.t, at, append(opts, kgo.SeedBrokers(at.encrypted...), kgo.DialTLSConfig(r.bus.clientTLS()), kgo.ProducerBatchMaxBytes(16_000),
		kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)), kgo.SASL(scram.Auth{User: routineUser, Pass: passwordOf(routineUser)}.AsSha512Mechanism()))...)
}

func (r *backMigration) createForwardingLink() {
	t, file := r.t, " --config-file "+r.bus.path("profiles.yaml")
	r.kafka.allow("cluster:kafka-cluster User:" + routineUser + " * alter allow")
	for user, at := range map[string][]string{routineUser: r.bus.encrypted, "link": r.gated} {
		noError(t, os.WriteFile(r.bus.path(user+".password"), []byte(passwordOf(user)), 0o600))
		mustAt(t, &broker{addr: strings.Join(at, ",")}, "profile add "+user+" --tls-ca "+r.bus.path("ca.pem")+
			" --sasl-mechanism SCRAM-SHA-512 --sasl-user "+user+" --sasl-password-file "+r.bus.path(user+".password")+file)
	}
	mustAt(t, r.bus, "profile add here"+file)
	r.profiles = " --profile " + routineUser + file
	t.Log(mustAt(t, r.bus, "link create kafka --mode forwarding --from-profile link --profile here"+file))
	for _, address := range r.bus.encrypted { // each node learns Kafka's API versions for itself
		client := r.client(&securedNodes{cluster: r.bus.cluster, encrypted: []string{address}})
		eventuallySucceeds(t, func() error { return client.Ping(t.Context()) })
	}
}

// write produces numbered records, and returns their values. In the compacted topic, some are tombstones.
func (r *backMigration) write(client *kgo.Client, topic, prefix string, from, n int) (values []string) {
	var records []*kgo.Record
	for i := from; i < from+n; i++ {
		value := fmt.Sprintf("%s-%08d-%s", prefix, i, strings.Repeat("x", 80))
		record := &kgo.Record{Topic: topic, Key: fmt.Append(nil, i%199), Value: []byte(value), Headers: []kgo.RecordHeader{{Key: "n", Value: fmt.Append(nil, i)}}}
		if topic == "state" && i%7 == 0 {
			record.Value = nil
		}
		if topic == "new" { // so that Kafka expires the state of the copy's producer
			record.Timestamp = time.Now().Add(-48 * time.Hour)
		}
		records = append(records, record)
		values = append(values, value)
	}
	if err := client.ProduceSync(r.t.Context(), records...).FirstErr(); err != nil {
		r.t.Errorf("produce to %s: %v", topic, err)
	}
	return values
}

func (r *backMigration) acknowledge(topic string, values []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.committed[topic] == nil {
		r.committed[topic] = map[string]bool{}
	}
	for _, value := range values {
		r.committed[topic][value] = true
	}
}

// startLoad runs four producers, and a group that falls behind.
func (r *backMigration) startLoad() (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	began := time.Now()
	pace := func(perSecond int, write func(from, n int)) {
		running.Go(func() {
			for written := 0; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
				n := int(time.Since(began).Seconds()*float64(perSecond)) - written + 1
				write(written, n)
				written += n
			}
		})
	}
	for topic, perSecond := range map[string]int{"orders": 2200, "audit": 100, "state": 300} {
		client := r.client(r.bus)
		pace(perSecond, func(from, n int) { r.acknowledge(topic, r.write(client, topic, topic, from, n)) })
	}
	payer, transactions := r.client(r.bus, kgo.TransactionalID("payer")), 0
	pace(400, func(from, n int) {
		transactions++
		commit := transactions%4 != 0
		err := payer.BeginTransaction()
		values := r.write(payer, "payments", "payer", from, n)
		if err := errors.Join(err, payer.EndTransaction(r.t.Context(), kgo.TransactionEndTry(commit))); err != nil {
			r.t.Errorf("transaction: %v", err)
		} else if commit {
			r.acknowledge("payments", values)
		}
	})
	member := r.join(r.bus)
	running.Go(func() {
		defer member.Close()
		for ; ctx.Err() == nil; time.Sleep(250 * time.Millisecond) { // slower than the producers
			r.process(ctx, member, 450)
		}
	})
	stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		r.t.Logf("%.0f orders per second for %v", float64(len(r.committed["orders"]))/time.Since(began).Seconds(), time.Since(began).Round(time.Second))
	})
	r.t.Cleanup(stop)
	return stop
}

func (r *backMigration) join(at *securedNodes) *kgo.Client {
	return r.client(at, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders", "payments"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.DisableAutoCommit(), kgo.SessionTimeout(20*time.Second), kgo.FetchMaxWait(500*time.Millisecond))
}

// process counts records once their offsets are committed.
func (r *backMigration) process(ctx context.Context, member *kgo.Client, limit int) {
	records := member.PollRecords(ctx, limit).Records()
	eventuallySucceeds(r.t, func() error { return member.CommitRecords(r.t.Context(), records...) })
	for _, record := range records {
		r.processed[string(record.Value)]++
	}
}

func (r *backMigration) backCommand(flags string) *exec.Cmd {
	return exec.CommandContext(r.t.Context(), program, strings.Fields("link back kafka "+flags+r.profiles)...)
}

// startCopy runs `link back --copy`, under a quota of 1 MB/s.
func (r *backMigration) startCopy() {
	t := r.t
	out, err := r.backCommand("--copy").CombinedOutput()
	t.Logf("without ACLs: %s", out)
	if err == nil || !strings.Contains(string(out), "--operation AlterConfigs --topic audit") {
		t.Errorf("the command does not name the missing ACL: %v", err)
	}
	r.kafka.allow("topic:* User:link * alter allow", "topic:* User:link * alter_configs allow", "group:* User:link * delete allow")
	_, err = r.kafka.admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("link")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6}, {Key: "consumer_byte_rate", Value: 1e6}},
	}})
	noError(t, err)
	eventuallySucceeds(t, func() error {
		out, err = r.backCommand("--copy").CombinedOutput()
		return err
	})
	t.Logf("%s", out)
}

func (r *backMigration) awaitCopiedOrders() {
	copied := func() (offsets int64) {
		for _, end := range endOffsets(r.t, r.kafka, "orders", backPartitions) {
			offsets += end
		}
		return offsets
	}
	before := copied()
	eventually(r.t, "the copy advances", func() bool { return copied() > before })
}

// disturbCopy kills brokers of both clusters under load.
func (r *backMigration) disturbCopy() {
	for _, victim := range []*broker{r.bus.node(1), r.kafka.node(2), r.bus.node(2), r.bus.node(3)} {
		r.awaitCopiedOrders()
		victim.kill9()
		victim.start()
		r.bus.whole()
	}
	r.awaitCopiedOrders()
}

// goBack kills the command once it rejects writes, and then a node while it runs again.
func (r *backMigration) goBack() {
	t := r.t
	var out []byte
	eventuallySucceeds(t, func() (err error) { // until the group's members have expired at Kafka
		out, err = r.backCommand("--dry-run").CombinedOutput()
		return err
	})
	t.Logf("dry run: %s", out)
	cmd := r.backCommand("")
	cmd.Stderr = t.Output()
	noError(t, cmd.Start())
	eventually(t, "health shows the rejection of writes", func() bool {
		out, _ := commandAt(r.bus, "cluster health")
		return strings.Contains(out, "link_going_back")
	})
	cmd.Process.Kill()
	t.Logf("the killed command: %v", cmd.Wait())
	cmd = r.backCommand("")
	cmd.Stdout = t.Output()
	cmd.Stderr = t.Output()
	r.bus.node(1).kill9()
	noError(t, cmd.Run())
	r.bus.node(1).start()
	r.bus.whole()
}

// compareRecords compares Kafka's records with the acknowledged ones, and each producer's with their order and contents here.
func (r *backMigration) compareRecords(topic string) {
	read := func(at *securedNodes) (streams map[string][]string, values []string) {
		streams = map[string][]string{}
		for record := range committed(r.t, at, topic, backPartitions) {
			stream := fmt.Sprint(record.Partition, strings.HasPrefix(string(record.Value), "payer"))
			streams[stream] = append(streams[stream], fmt.Sprintf("%s %s %s %d", record.Key, record.Value, record.Headers, record.Timestamp.UnixMilli()))
			values = append(values, string(record.Value))
		}
		return streams, values
	}
	here, _ := read(r.bus)
	there, values := read(r.kafka)
	if !slices.Equal(slices.Sorted(slices.Values(values)), slices.Sorted(maps.Keys(r.committed[topic]))) {
		r.t.Errorf("Kafka has %d records of %s, which are not the %d committed ones", len(values), topic, len(r.committed[topic]))
	}
	if !maps.EqualFunc(here, there, slices.Equal) {
		r.t.Errorf("the records of %s have another order or contents at Kafka", topic)
	}
	r.t.Logf("%s: %d records", topic, len(values))
}

func (r *backMigration) latestValues(at *securedNodes) map[string]string {
	latest := map[string]string{}
	for record := range committed(r.t, at, "state", backPartitions) {
		latest[string(record.Key)] = string(record.Value)
	}
	maps.DeleteFunc(latest, func(_, value string) bool { return value == "" })
	return latest
}

// startShareGroup gives a share group the last ten records of a partition, whose offsets do not change.
func (r *backMigration) startShareGroup() int64 {
	start := endOffsets(r.t, r.bus, "audit", backPartitions)[0] - 10
	client := openClient(r.t, r.bus)
	eventuallySucceeds(r.t, func() error {
		resp, err := (&kmsg.AlterShareGroupOffsetsRequest{GroupID: "queue", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
			{Topic: "audit", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: start}}},
		}}).RequestWith(r.t.Context(), client)
		if err != nil || resp.ErrorCode != 0 {
			return fmt.Errorf("%+v: %v", resp, err)
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	return start
}

func (r *backMigration) checkShareGroup(want int64) {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "queue"}}}
	resp, err := req.RequestWith(r.t.Context(), openClient(r.t, r.kafka))
	noError(r.t, err)
	if topics := resp.Groups[0].Topics; len(topics) != 1 || topics[0].Partitions[0].StartOffset != want {
		r.t.Errorf("the share group has %+v, want %d", topics, want)
	}
}

// finishGroup restarts the group at Kafka, where it must get exactly the records that it has not processed.
func (r *backMigration) finishGroup() {
	before, total := len(r.processed), len(r.committed["orders"])+len(r.committed["payments"])
	member := r.join(r.kafka)
	eventually(r.t, "the group has processed every record", func() bool {
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
		defer cancel()
		r.process(ctx, member, 0)
		return len(r.processed) >= total
	})
	repeated := 0
	for value, times := range r.processed {
		repeated += times - 1
		if !r.committed["orders"][value] && !r.committed["payments"][value] {
			r.t.Fatalf("the group has processed %.30s, which was not committed", value)
		}
	}
	r.t.Logf("the group has processed %d records here and %d at Kafka, and repeated %d", before, total-before, repeated)
	if before == 0 || before == total || repeated > 60 { // the first part of the spanning transaction may be repeated
		r.t.Error("the group has not resumed at its offsets")
	}
}
