package compat

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// startRacks starts nodes 1 and 2 in the rack west, and node 3 in the rack east. Followers wait long for records, so one that did not ask
// for the high watermark would show each record that much later.
func startRacks(t *testing.T) *cluster {
	notKafka(t)
	c := newCluster(t, nil, "--set", "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
		"--set", fmt.Sprintf("replica.fetch.wait.max.ms=%d", followersWait.Milliseconds()), "--set", "broker.session.timeout.ms=20000")
	for i, rack := range []string{"west", "west", "east"} {
		c.nodes[i].flags = slices.Concat(c.nodes[i].flags, []string{"--set", "broker.rack=" + rack})
	}
	c.start()
	return c
}

const followersWait = 10 * time.Second

// sentByRack returns how many bytes of a topic consumers were sent.
func sentByRack(t *testing.T, c *cluster, topic string) (west, east float64) {
	name := fmt.Sprintf("streambus_topic_bytes_out_total{topic=%q}", topic)
	return metric(t, c.node(1), name) + metric(t, c.node(2), name), metric(t, c.node(3), name)
}

func TestConsumersReadFromTheirOwnRack(t *testing.T) {
	parallel(t)
	needJava(t)
	needTool(t, "kcat")
	c := startRacks(t)
	const topic, each = "near", 2000
	c.createTopic(topic, 1, 2, 3)
	c.healthy(topic)
	var batch []*kgo.Record
	var want []string
	for i := range 3 * each {
		want = append(want, fmt.Sprintf("%0100d", i))
		batch = append(batch, &kgo.Record{Topic: topic, Partition: int32(i % 3), Value: []byte(want[i])})
	}
	if err := openClient(t, c, kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(t.Context(), batch...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	printed := func(args ...string) []string { return strings.Fields(string(runClient(t, "", args...))) }
	for name, read := range map[string]func() []string{
		"librdkafka": func() []string {
			return printed("kcat", "-C", "-q", "-b", c.bootstrap(), "-t", topic, "-c", fmt.Sprint(len(want)), "-X", "client.rack=east")
		},
		"Java": func() []string {
			return printed(javaArgs(t, "256m", "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", c.bootstrap(), "--topic", topic,
				"--from-beginning", "--max-messages", fmt.Sprint(len(want)), "--timeout-ms", "120000", "--command-property", "client.rack=east")...)
		},
		"franz-go": func() (values []string) {
			for r := range recordsFrom(t, c, topic, make([]int64, 3), []int64{each, each, each}, kgo.Rack("east"), kgo.FetchMaxWait(200*time.Millisecond)) {
				values = append(values, string(r.Value))
			}
			return values
		},
	} {
		westBefore, eastBefore := sentByRack(t, c, topic)
		began := time.Now()
		got := read()
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s read %d records, not the %d that were written", name, len(got), len(want))
		}
		west, east := sentByRack(t, c, topic)
		west, east = west-westBefore, east-eastBefore
		t.Logf("%s: %.0f bytes from its own rack, %.0f from the other, in %v", name, east, west, time.Since(began))
		if east <= 99*west {
			t.Errorf("%s got less than 99%% from its own rack", name)
		}
	}
}

// arrivals consumes the only partition of a topic in a rack. The result waits for the next record, and returns when it came.
func arrivals(t *testing.T, c *cluster, topic, rack string) func() time.Time {
	client := openClient(t, c, kgo.ConsumeTopics(topic), kgo.Rack(rack), kgo.FetchMaxWait(followersWait), kgo.MetadataMinAge(100*time.Millisecond))
	ctx, cancel := context.WithCancel(t.Context())
	times := make(chan time.Time, 16)
	t.Cleanup(func() {
		cancel()
		for range times {
		}
	})
	go func() {
		defer close(times)
		for next := int64(0); ctx.Err() == nil; {
			client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				if r.Offset != next {
					t.Errorf("rack %s: offset %d, want %d", rack, r.Offset, next)
				}
				next++
				times <- time.Now()
			})
		}
	}()
	return func() (at time.Time) {
		t.Helper()
		select {
		case at = <-times:
		case <-time.After(waitTimeout):
			t.Fatalf("no record arrives in rack %s", rack)
		}
		return at
	}
}

// Each record is produced after the previous one is consumed, so no later record propagates the high watermark to the follower.
func TestFetchFromFollowerLatency(t *testing.T) {
	parallel(t)
	c := startRacks(t)
	const topic = "soon"
	c.createTopic(topic, 1)
	c.healthy(topic)
	producer := openClient(t, c, kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0))
	atLeader, atFollower := arrivals(t, c, topic, "west"), arrivals(t, c, topic, "east")
	delay := func() time.Duration {
		t.Helper()
		if err := producer.ProduceSync(t.Context(), kgo.StringRecord("a record")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		return atFollower().Sub(atLeader())
	}
	fromFollower := func() bool {
		_, before := sentByRack(t, c, topic)
		delay()
		_, after := sentByRack(t, c, topic)
		return after > before
	}
	eventually(t, "the consumer reads from its rack", fromFollower)
	count := 50
	if full {
		count = 1000
	}
	var delays []time.Duration
	// If each record waited for the follower's fetch to expire, the loop would take many times this deadline.
	deadline := time.Now().Add(time.Duration(count) * followersWait / 8)
	for range count {
		if time.Now().After(deadline) {
			t.Fatal("the follower learns the high watermark only when its fetch expires")
		}
		time.Sleep(10 * time.Millisecond)
		delays = append(delays, delay())
	}
	slices.Sort(delays)
	t.Logf("later than from the leader: median %v, p99 %v, at most %v", delays[count/2], delays[count*99/100], delays[count-1])
	reportLatency(t, "longest delay behind the leader", delays[count-1], 20*time.Millisecond)
	if !fromFollower() {
		t.Error("the consumer no longer reads from the follower")
	}

	c.node(1).kill9() // the leader
	delay()
	c.node(1).start()
	c.healthy(topic)
	eventually(t, "the consumer reads from its rack under a new leader", fromFollower)
	c.node(3).kill9() // the only replica in the rack
	delay()
}
