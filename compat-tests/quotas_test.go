package compat

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// quotaLevels are the quotas of a broker, in bytes per second, and the clients that are measured with what they may use. Each client is held by another
// level of precedence; the quotas of lower levels, which are for it too, must not count.
var quotaLevels = []struct {
	quotas  []string
	clients map[string]float64 // USER/CLIENT
}{
	{[]string{
		"user=alice,client-id=app 60000", "user=alice,client-id=* 90000", "user=bob 130000", "user=*,client-id=app2 190000", "user=*,client-id=* 280000",
		"user=* 400000", "client-id=app 20000", "client-id=* 30000",
	}, map[string]float64{"alice/app": 60000, "alice/other": 90000, "bob/app": 130000, "carol/app2": 190000, "carol/app": 280000}},
	{[]string{"user=* 400000", "client-id=app 20000", "client-id=* 30000"}, map[string]float64{"carol/app": 400000}},
	{[]string{"client-id=app 200000", "client-id=* 100000"}, map[string]float64{"carol/app": 200000, "carol/other": 100000}},
}

// TestClientQuotasAreEnforced runs kafka-producer-perf-test and kafka-consumer-perf-test under quotas of each level. None may exceed its quota by more
// than a tenth, which a slow machine cannot cause. TestQuotaPrecedence shows that no lower quota applies.
func TestClientQuotasAreEnforced(t *testing.T) {
	parallel(t)
	// A client may use up the quota of ten windows of a second at once, and up to that of one more before the first window is forgotten, eleven
	// seconds after its last request. Then it goes on with as much again. So the twelfth second's share is let through after twelve seconds; eleven would be
	// let through at any time from the first second on. A JVM that has just started can be more than a second late, so one such round is too short.
	const seconds = 3 * 12
	needJava(t)
	var programs, names []string
	var limits []float64
	for _, level := range quotaLevels {
		users := []string{"alice", "bob", "carol"}
		b, sasl := startWithUsers(t, users, "super.users=User:ANONYMOUS;User:alice;User:bob;User:carol", "group.initial.rebalance.delay.ms=0")
		fillForQuotas(t, b, seconds)
		setQuotas(t, b, level.quotas)
		for client, limit := range level.clients {
			user, id, _ := strings.Cut(client, "/")
			config := filepath.Join(t.TempDir(), "client.properties")
			if err := os.WriteFile(config, []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+jaas("plain.PlainLoginModule", user, "p")), 0o600); err != nil {
				t.Fatal(err)
			}
			common := fmt.Sprintf("--bootstrap-server %s --command-config %s --num-records %d --command-property client.id=%s", sasl, config, int(limit)*seconds/quotaRecord, id)
			programs = append(programs, fmt.Sprintf("org.apache.kafka.tools.ProducerPerformance --topic written --record-size %d --throughput -1 --warmup-records 1 %s batch.size=4000", quotaRecord, common),
				fmt.Sprintf("org.apache.kafka.tools.ConsumerPerformance --topic filled --group %s-%s --hide-header --fetch-size 10000 --timeout 60000 %s", user, id, common))
			limits, names = append(limits, limit, limit), append(names, client+" writes", client+" reads")
		}
	}
	said := runTogether(t, programs)
	for i, name := range names {
		rate := rateOf(said[i+1])
		reportSpeed(t, rate >= 0.9*limits[i], "%s %.0f bytes/s, the quota is %.0f", name, rate, limits[i])
		if rate == 0 || rate > 1.1*limits[i] {
			t.Errorf("%s %.0f bytes/s, and may %.0f:\n%s", name, rate, limits[i], strings.Join(said[i+1], "\n"))
		}
	}
}

// The throttle time of a client's first request is a function of its size and the quota, so it shows which quota applies.
func TestQuotaPrecedence(t *testing.T) {
	parallel(t)
	const window, excess = 10, 20 // seconds' worth of the quota
	for _, level := range quotaLevels {
		b, sasl := startWithUsers(t, []string{"alice", "bob", "carol"}, "super.users=User:ANONYMOUS;User:alice;User:bob;User:carol")
		createTopic(t, b, "written", 1, "max.message.bytes", "20000000")
		setQuotas(t, b, level.quotas)
		for client, limit := range level.clients {
			user, id, _ := strings.Cut(client, "/")
			throttles := make(throttleTimes, 1)
			producer := openClient(t, b, kgo.SeedBrokers(sasl), kgo.ClientID(id), kgo.SASL(plain.Auth{User: user, Pass: "p"}.AsMechanism()),
				kgo.ProducerBatchMaxBytes(20_000_000), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.WithHooks(throttles))
			record := &kgo.Record{Topic: "written", Value: make([]byte, int(limit)*(window+excess))}
			if err := producer.ProduceSync(t.Context(), record).FirstErr(); err != nil {
				t.Fatal(err)
			}
			if got := throttles.await(t); math.Abs(got.Seconds()/excess-1) > 0.1 {
				t.Errorf("%s is throttled for %v, want %d s under a quota of %.0f", client, got, excess, limit)
			}
		}
	}
}

// throttleTimes receives the throttle times of a client's responses, as far as it has room.
type throttleTimes chan time.Duration

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (c throttleTimes) OnBrokerThrottle(_ kgo.BrokerMetadata, throttle time.Duration, _ bool) {
	select {
	case c <- throttle:
	default:
	}
}

func (c throttleTimes) await(t *testing.T) time.Duration {
	t.Helper()
	select {
	case throttle := <-c:
		return throttle
	case <-time.After(waitTimeout):
		t.Fatal("the client was not throttled")
		return 0
	}
}

const quotaRecord = 1000 // bytes

// fillForQuotas writes the topic that is read, in batches that no quota is too small for.
func fillForQuotas(t *testing.T, b *broker, seconds int) {
	t.Helper()
	createTopic(t, b, "written", 1)
	createTopic(t, b, "filled", 1)
	client := openClient(t, b, kgo.ProducerBatchMaxBytes(4000), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DefaultProduceTopic("filled"), kgo.MaxBufferedRecords(100_000))
	value := make([]byte, quotaRecord)
	for range 400_000 * seconds / quotaRecord {
		client.Produce(t.Context(), &kgo.Record{Value: value}, nil)
	}
	if err := client.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// setQuotas reads "ENTITY LIMIT", or "ENTITY" for no limit any more.
func setQuotas(t testing.TB, b *broker, quotas []string) {
	t.Helper()
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Version = 1
	for _, quota := range quotas {
		entity, limit, set := strings.Cut(quota, " ")
		line := entity
		for _, key := range []string{"producer_byte_rate", "consumer_byte_rate"} {
			if line += " " + key; set {
				line += "=" + limit
			}
		}
		req.Entries = append(req.Entries, quotaOf(line))
	}
	for _, e := range openWire(t, b.addr).must(t, req).(*kmsg.AlterClientQuotasResponse).Entries {
		if e.ErrorCode != 0 {
			t.Fatalf("%+v", e)
		}
	}
	pauseForKafka(time.Second)
}

// runTogether runs programs at the same time in one JVM, and returns what the nth has printed, from 1 on.
func runTogether(t *testing.T, programs []string) map[int][]string {
	t.Helper()
	source, err := filepath.Abs("java/Together.java")
	if err != nil {
		t.Fatal(err)
	}
	in := filepath.Join(t.TempDir(), "programs")
	if err := os.WriteFile(in, []byte(strings.Join(programs, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	said := map[int][]string{}
	for line := range strings.Lines(string(runClient(t, in, javaArgs(t, "768m", source)...))) {
		number, text, _ := strings.Cut(strings.TrimSpace(line), "\t")
		n, err := strconv.Atoi(number)
		if err != nil {
			t.Fatalf("%q", line)
		}
		said[n] = append(said[n], text)
	}
	return said
}

// rateOf reads a tool's summary, which is its last line.
func rateOf(lines []string) float64 {
	if len(lines) == 0 {
		return 0
	}
	last := lines[len(lines)-1]
	var records, rate float64
	if n, _ := fmt.Sscanf(last, "%f steady state records sent, %f records/sec", &records, &rate); n < 2 { // without the time that connecting took
		f := strings.Split(last, ", ") // ten numbers; the last one leaves out the time that joining the group took
		rate, _ = strconv.ParseFloat(f[len(f)-1], 64)
	}
	return rate * quotaRecord
}
