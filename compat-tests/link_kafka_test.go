package compat

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// startSourceKafka starts Apache Kafka beside the brokers under test.
func startSourceKafka(t *testing.T) *broker {
	t.Helper()
	notKafka(t)
	b := prepareBroker(t, 1, "--set", "log.cleaner.backoff.ms=100", "--set", "offsets.topic.num.partitions=3", "--set", "transaction.state.log.num.partitions=1",
		"--set", "metadata.log.max.snapshot.interval.ms=2000")
	b.formatKafka()
	b.admin, b.program = "", filepath.Join(t.TempDir(), "kafka")
	if err := os.WriteFile(b.program, []byte("#!/bin/sh\nexec '"+strings.Join(b.kafkaCommand(), "' '")+"'\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	b.exec()
	b.waitReady(3 * readyWithin)
	return b
}

// fillSource writes with every codec, in transactions, and to a topic that is then compacted. One transaction stays open.
func fillSource(t *testing.T, kafka *broker, groups int) (partitions map[string]int32) {
	createTopic(t, kafka, "orders", 3)
	createTopic(t, kafka, "payments", 1)
	for _, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		writeWords(t, kafka, "orders", 3, "old", 3000, kgo.ProducerBatchCompression(codec))
	}
	deleteBefore(t, kafka, "orders", 5)
	endWord(t, beginWord(t, kafka, "payments", "committed"), kgo.TryCommit)
	endWord(t, beginWord(t, kafka, "payments", "aborted"), kgo.TryAbort)
	beginWord(t, kafka, "payments", "open")
	eyes := ownEyes(t, kafka)
	createCompacted := func(topic string) {
		createTopic(t, kafka, topic, 1, "cleanup.policy", "compact", "segment.ms", "100", "min.cleanable.dirty.ratio", "0")
		eventually(t, "compaction has left a gap in "+topic, func() bool {
			writeWords(t, kafka, topic, 1, "old", 20, kgo.DisableIdempotentWrite())
			l, err := readRawLog(t, eyes, topic, 0)
			return err == nil && l.batches[0][0] > l.start
		})
	}
	createCompacted("latest")
	mustAt(t, kafka, "topic alter latest --config min.compaction.lag.ms=86400000")
	// Kafka has one cleaner thread. Once it has compacted a topic that is newer than that setting, it has finished with the first for good.
	createCompacted("sentinel")
	mustAt(t, kafka, "topic delete sentinel")
	awaitSaid(t, kafka, "topic list", "sentinel", false)
	for g := range groups {
		commitAt(t, eyes, fmt.Sprint("group-", g), "orders", int64(10+g))
	}
	return map[string]int32{"orders": 3, "payments": 1, "latest": 1}
}

// TestMigrationFromApacheKafka runs the commands under "Migrate" in docs/link.md, with a shorter --idle.
func TestMigrationFromApacheKafka(t *testing.T) {
	kafka, secured := startSourceKafka(t), startSecuredNodes(t, 1, "sasl.enabled.mechanisms=SCRAM-SHA-512")
	b := secured.nodes[0]
	(&securedNodes{cluster: &cluster{t: t, admin: kadm.NewClient(openClient(t, kafka))}}).addUser("alice")
	page, err := os.ReadFile("../docs/link.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "## Migrate\n")
	blocks := strings.Split(strings.NewReplacer("kafka:9092", kafka.addr, "streambus:9092", b.addr, "streambus link", program+" link",
		"/var/lib/kafka/data", kafka.dir, "switch kafka", "switch kafka --idle 1s").Replace(section), "```\n")
	runBlock := func(n int) string {
		out, err := exec.Command("bash", "-euc", blocks[2*n+1]).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", blocks[2*n+1], err, out)
		}
		return string(out)
	}
	topics := fillSource(t, kafka, 20)
	createTopic(t, b, "tried", 1)
	writeWords(t, b, "tried", 1, "takes the first block of producer ids, as the source did", 1)
	mustAt(t, b, "topic delete tried")
	refusedAt(t, b, "link create kafka --from "+kafka.addr+" --back "+b.addr, "--back needs a source that supports cluster links")
	refusedAt(t, kafka, "link describe", "does not support links")
	if out := runBlock(0); !strings.Contains(out, "difference: the disk's sync time is") {
		t.Errorf("the dry run names no differences:\n%s", out)
	}
	refusedAt(t, b, "link users ../docs/link.md", "link.md")
	eventually(t, "the metadata log has the user", func() bool { return strings.Contains(runBlock(1), "alice can authenticate with SCRAM-SHA-512") })
	if w, err := secured.logIn(secured.encrypted[0], "alice"); err != nil {
		t.Errorf("Kafka's user can't log in: %v", err)
	} else {
		w.close()
	}

	writeWords(t, b, "orders", 3, "sent-on", 30) // by the standby, to Kafka
	commitAt(t, openClient(t, b), "ahead", "orders", 1_000_000)
	for topic, partitions := range topics {
		awaitSame(t, kafka, b, "", topic, partitions)
	}
	awaitCommit(t, ownEyes(t, b), "ahead", "orders", 5010)
	createTopic(t, kafka, "busy", 1)
	stop := writeAtRate(t, kafka, "busy", 100)
	refusedAt(t, b, "link switch kafka --dry-run", "stop its producers first")
	stop()
	commitAt(t, ownEyes(t, kafka), "group-0", "orders", 77)
	if out := runBlock(2); !strings.Contains(out, "aborted in payments-0") {
		t.Errorf("the open transaction is not named:\n%s", out)
	}
	awaitSame(t, kafka, b, "", "busy", 1)
	writeWords(t, kafka, "busy", 1, "late", 3)
	refusedAt(t, b, "link delete kafka", "late writes")
	mustAt(t, b, "link save kafka")
	if got := firstWords(t, b, "busy.lost", 1); got != "map[late:3]" {
		t.Errorf("busy.lost has %s", got)
	}
	runBlock(3)
	kafka.kill9()

	for range 5 {
		writeWords(t, b, "orders", 3, "new", 3000)
	}
	endWord(t, beginWord(t, b, "payments", "new"), kgo.TryCommit)
	for topic, want := range map[string]string{"orders": "map[new:15000 old:14995 sent-on:30]", "payments": "map[committed:1 new:1]"} {
		if got := firstWords(t, b, topic, int(topics[topic])); got != want {
			t.Errorf("%s has %s, want %s", topic, got, want)
		}
	}
	awaitCommit(t, openClient(t, b), "group-0", "orders", 77)
	awaitCommit(t, openClient(t, b), "group-19", "orders", 29)
	b.verify()
}

// writeAtRate writes records of 10 kB, so many a second, from when it returns until stop.
func writeAtRate(t *testing.T, sys system, topic string, rate float64) (stop func()) {
	c := openClient(t, sys, append(backSoon, kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	value := make([]byte, 10_000)
	rand.Read(value)
	if err := c.ProduceSync(t.Context(), kgo.SliceRecord(value)).FirstErr(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		for n, began := 0.0, time.Now(); ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			for ; n < rate*time.Since(began).Seconds() && ctx.Err() == nil; n++ {
				c.Produce(t.Context(), kgo.SliceRecord(value), nil)
			}
		}
		ended <- c.Flush(t.Context())
	}()
	return func() {
		if cancel(); <-ended != nil {
			t.Error("not all records were written")
		}
	}
}

// TestLinkKeepsUpWithApacheKafka copies 5 GB (LINK_MB) and 1,000 groups under 10 MB/s, and then watches the lag for ten minutes (DURATION).
func TestLinkKeepsUpWithApacheKafka(t *testing.T) {
	if !full {
		t.Skip("make compat-full measures the link")
	}
	megabytes, watch := int64(5000), 10*time.Minute
	fmt.Sscan(os.Getenv("LINK_MB"), &megabytes)
	if d, err := time.ParseDuration(os.Getenv("DURATION")); err == nil {
		watch = d
	}
	kafka, b := startSourceKafka(t), startBroker(t)
	topics := fillSource(t, kafka, 1000)
	createTopic(t, kafka, "bulk", 12)
	topics["bulk"] = 12
	stop := writeAtRate(t, kafka, "bulk", 1e6)
	eventuallyWithin(t, 20*time.Minute, "the source is filled", func() bool {
		time.Sleep(500 * time.Millisecond)
		sum := int64(0)
		for _, end := range endOffsets(t, kafka, "bulk", 12) {
			sum += end
		}
		return sum >= 100*megabytes
	})
	stop()
	stop = writeAtRate(t, kafka, "bulk", 1000)
	began := time.Now()
	mustAt(t, b, "link create kafka --readable --from "+kafka.addr)
	figure := func(name string) float64 {
		time.Sleep(100 * time.Millisecond)
		return metric(t, b, "streambus_link_"+name+`{link="kafka"}`)
	}
	eventuallyWithin(t, 20*time.Minute, "the first copy", func() bool { return figure("bytes_total") >= float64(megabytes)*1e6 && figure("lag_records") < 1000 })
	speed := figure("bytes_total") / 1e6 / time.Since(began).Seconds()
	var lags, commits []float64
	there, here := ownEyes(t, kafka), ownEyes(t, b)
	for began = time.Now(); time.Since(began) < watch; {
		for range 20 {
			lags = append(lags, figure("lag_seconds"))
		}
		commitAt(t, there, "group-7", "bulk", int64(len(commits)))
		committed := time.Now()
		awaitCommit(t, here, "group-7", "bulk", int64(len(commits)))
		commits = append(commits, time.Since(committed).Seconds())
	}
	stop()
	for topic, partitions := range topics {
		awaitSame(t, kafka, b, "", topic, partitions)
	}
	for g := range 1000 {
		awaitCommit(t, here, fmt.Sprint("group-", g), "orders", int64(10+g))
	}
	slices.Sort(lags)
	slices.Sort(commits)
	lag, commit := lags[len(lags)*99/100], commits[len(commits)*99/100]
	reportSpeed(t, speed >= 100 && lag < 1 && commit < 1, "first copy %.0f MB/s (target 100); p99 of the lag %.2f s, of committed offsets %.2f s (target 1 s)", speed, lag, commit)
}
