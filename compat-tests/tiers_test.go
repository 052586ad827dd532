package compat

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestConsumersReadTieredRecords has each of matrixClients read a topic whose tail alone is on the brokers' disks.
func TestConsumersReadTieredRecords(t *testing.T) {
	notKafka(t)
	sys := startThree(t, append([]string{
		"--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url=file://" + t.TempDir(), "--set", "log.retention.check.interval.ms=500",
	}, scenarioFlags...)...)
	const topic, partitions, size = "old", 2, 1000
	createTopic(t, sys, topic, partitions, "remote.storage.enable", "true", "segment.bytes", "1048576", "local.retention.bytes", "1", "retention.bytes", "-1")
	count := 20_000
	if full {
		count = 1_000_000
	}
	want := writeLines(t, sys, topic, partitions, count, size)
	expectPacked(t, topic, sys.nodes...)
	eventually(t, "the disks have but the end of the topic", func() bool {
		for p := range int32(partitions) {
			if offsetAt(t, sys, topic, p, -4) < int64(len(want[p])*3/4) {
				return false
			}
		}
		return true
	})
	for p := range int32(partitions) {
		if start, local, stored, next := offsetAt(t, sys, topic, p, -2), offsetAt(t, sys, topic, p, -4), offsetAt(t, sys, topic, p, -5), offsetAt(t, sys, topic, p, -6); start != 0 || stored < local-1 || next != stored+1 {
			t.Errorf("partition %d begins at %d, on the disk at %d; the store has it up to %d, and %d comes next", p, start, local, stored, next)
		}
	}
	ends := make([]int64, partitions)
	for p := range ends {
		ends[p] = int64(len(want[p]))
	}
	for r := range records(t, sys, topic, ends) {
		if arrivedPacked(r) {
			t.Fatalf("offset %d of partition %d is not unpacked", r.Offset, r.Partition)
		}
	}
	for _, c := range matrixClients(t) {
		t.Run(c.Name, func(t *testing.T) {
			d := startDriver(t, sys, c)
			defer d.quit()
			path := filepath.Join(t.TempDir(), "read")
			var got struct{ Count int64 }
			d.must("consume_file", fields{"topic": topic, "ends": ends, "path": path}, &got)
			compareLines(t, path, want)
		})
	}
}

// TestTieredReadsHideAbortedRecords reads committed records only, from a store that has aborted ones too.
func TestTieredReadsHideAbortedRecords(t *testing.T) {
	parallel(t)
	notKafka(t)
	b := startBroker(t, append([]string{
		"--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url=file://" + t.TempDir(), "--set", "log.retention.check.interval.ms=300",
	}, scenarioFlags...)...)
	const topic = "transactions"
	createTopic(t, b, topic, 1, "remote.storage.enable", "true", "segment.bytes", "1048576", "local.retention.bytes", "1", "retention.bytes", "-1")
	client := openClient(t, b, kgo.TransactionalID("writer"), kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()))
	var want []string
	for i := range 60 {
		if err := client.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		commit := i%3 != 0
		for n := range 100 {
			value := fmt.Sprintf("%d of transaction %d, committed %v %x", n, i, commit, randomBytes(450))
			if commit {
				want = append(want, value)
			}
			client.Produce(t.Context(), kgo.StringRecord(value), nil)
		}
		if err := client.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := client.EndTransaction(t.Context(), kgo.TransactionEndTry(commit)); err != nil {
			t.Fatal(err)
		}
	}
	end := offsetAt(t, b, topic, 0, -1)
	eventually(t, "the disk has but the end of the topic", func() bool { return offsetAt(t, b, topic, 0, -4) > end*3/4 })
	reader := openClient(t, b, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for got := 0; got < len(want); {
		fetches := reader.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d records: %v", got, err)
		}
		for it := fetches.RecordIter(); !it.Done(); got++ {
			if r := it.Next(); got >= len(want) || string(r.Value) != want[got] {
				t.Fatalf("offset %d has %.50q, and is not record %d", r.Offset, r.Value, got)
			}
		}
	}
}

// writeLines writes records of that size, and returns the values of each partition.
func writeLines(t *testing.T, sys system, topic string, partitions, records, size int) [][][]byte {
	t.Helper()
	client := openClient(t, sys, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	written := make([][][]byte, partitions)
	for i := range records {
		value := bytes.Repeat([]byte("."), size)
		hex.Encode(value, randomBytes(size*3/10)) // packing saves about a third
		copy(value, fmt.Sprintf("record %d ", i))
		p := i % partitions
		written[p] = append(written[p], value)
		client.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: int32(p), Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Errorf("record %d: %v", i, err)
			}
		})
		if i%2000 <= partitions { // a batch of one record is too small to be packed
			noError(t, client.Flush(t.Context()))
		}
	}
	if err := client.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	return written
}

// compareLines holds a file of "partition TAB value" lines against what was written.
func compareLines(t *testing.T, path string, want [][][]byte) {
	t.Helper()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	next := make([]int, len(want))
	for lines := bufio.NewScanner(file); lines.Scan(); {
		p := int(lines.Bytes()[0] - '0')
		if p >= len(want) || next[p] >= len(want[p]) || !bytes.Equal(lines.Bytes()[2:], want[p][next[p]]) {
			t.Fatalf("not the next line of partition %d, %d: %.80q", p, next[p], lines.Bytes())
		}
		next[p]++
	}
	for p := range want {
		if next[p] != len(want[p]) {
			t.Errorf("partition %d: %d lines of %d", p, next[p], len(want[p]))
		}
	}
}

// offsetAt asks for one of the special timestamps of ListOffsets.
func offsetAt(t testing.TB, sys system, topic string, partition int32, at int64) int64 {
	t.Helper()
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.Timestamp = partition, at
	rt := kmsg.NewListOffsetsRequestTopic()
	rt.Topic, rt.Partitions = topic, []kmsg.ListOffsetsRequestTopicPartition{p}
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{rt}
	resp, err := req.RequestWith(t.Context(), openClient(t, sys))
	if err != nil || len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatalf("offset of %s-%d at %d: %+v, %v", topic, partition, at, resp, err)
	}
	return resp.Topics[0].Partitions[0].Offset
}

// TestTieringSurvivesKillsAndStoreOutage kills the broker during uploads, and makes the object store temporarily unavailable. No record is
// lost or duplicated, no producer sees an error, and all but the last segments are eventually uploaded.
func TestTieringSurvivesKillsAndStoreOutage(t *testing.T) {
	parallel(t)
	notKafka(t)
	do := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store := filepath.Join(t.TempDir(), "store")
	do(os.Mkdir(store, 0o755))
	b := startBroker(t, append([]string{
		"--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url=file://" + store, "--set", "log.retention.check.interval.ms=300",
	}, scenarioFlags...)...)
	const topic, partitions = "killed", 2
	createTopic(t, b, topic, partitions, "remote.storage.enable", "true", "segment.bytes", "1048576", "local.retention.bytes", "1", "retention.bytes", "-1")
	kills, away := 6, 2*time.Second
	if full {
		kills, away = 30, 10*time.Minute
	}
	client := openClient(t, b, append(slices.Clone(backSoon), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(2000))...)
	written := make([][]string, partitions)
	write := func(records int) {
		t.Helper()
		for range records {
			p := (len(written[0]) + len(written[1])) % partitions
			value := fmt.Sprintf("record %d %x", len(written[p]), randomBytes(450))
			written[p] = append(written[p], value)
			client.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: int32(p), Value: []byte(value)}, func(_ *kgo.Record, err error) {
				if err != nil {
					t.Errorf("a producer got %v", err)
				}
			})
		}
	}
	for range kills {
		write(3000)
		time.Sleep(time.Duration(rand.IntN(1000)) * time.Millisecond) // anywhere in an upload
		b.kill9()
		b.start()
	}
	do(os.Rename(store, store+".away"))
	do(os.WriteFile(store, nil, 0o644)) // so that nobody makes it anew
	for end := time.Now().Add(away); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		write(300)
	}
	do(client.Flush(t.Context()))
	do(os.Remove(store))
	do(os.Rename(store+".away", store))
	ends := make([]int64, partitions)
	for p := range ends {
		ends[p] = int64(len(written[p]))
		eventually(t, "the store has caught up", func() bool { return offsetAt(t, b, topic, int32(p), -5) > ends[p]-2500 })
	}
	next := make([]int, partitions)
	for r := range records(t, b, topic, ends) {
		if r.Offset != int64(next[r.Partition]) || string(r.Value) != written[r.Partition][next[r.Partition]] {
			t.Fatalf("partition %d: offset %d has %.30q, want record %d", r.Partition, r.Offset, r.Value, next[r.Partition])
		}
		next[r.Partition]++
	}
	if out, err := exec.Command(program, "verify", "--deep", "file://"+store).CombinedOutput(); err != nil {
		t.Errorf("streambus verify: %v\n%s", err, out)
	}
}
