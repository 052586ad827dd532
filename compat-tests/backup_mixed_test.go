package compat

import (
	"context"
	"encoding/binary"
	"flag"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var mixedBackupMB = flag.Int("backup-mb", 0, "the size of TestMixedBackupRestoresExactly; 0: 40, or 5,000 with COMPAT_FULL")

const mixedRecordBytes = 10_000

// mixedTopic has the last record of each key of a topic.
type mixedTopic struct {
	name       string
	partitions int
	keys       int // 0: each record has its own
	sent       int

	mu    sync.Mutex
	acked map[string]recordDigest
}

type recordDigest struct {
	partition         int32
	offset, timestamp int64
	checksum          uint32
}

func digestRecord(r *kgo.Record) recordDigest {
	return recordDigest{r.Partition, r.Offset, r.Timestamp.UnixMilli(), crc32.ChecksumIEEE(r.Value)}
}

// TestMixedBackupRestoresExactly loses all disks of three nodes with ordinary, compacted, tiered and diskless topics. One topic has been
// switched back and forth, and one has merged objects. The restored cluster must have every acknowledged record at its offset, and no other.
func TestMixedBackupRestoresExactly(t *testing.T) {
	parallel(t)
	notKafka(t)
	megabytes := *mixedBackupMB
	if megabytes == 0 {
		megabytes = map[bool]int{false: 40, true: 5000}[full]
	}
	store := "file://" + t.TempDir()
	c := newCluster(t, nil, "--set", "backup.enable=true", "--set", "backup.omit.credentials=true", "--set", "backup.interval.ms=5000", "--set", "remote.log.storage.url="+store,
		"--set", "remote.log.storage.system.enable=true", "--set", "log.retention.check.interval.ms=2000", "--set", "node.memory.bytes=1073741824",
		"--set", "diskless.cache.bytes=268435456") // so that a node merges after every 64 MiB
	for _, b := range c.nodes {
		b.dir = filepath.Join(t.TempDir(), "data") // three replicas may not fit in memory
	}
	c.start()
	topics := writeMixedTopics(t, c, megabytes*1e6)
	awaitRestorePoint(t, c, store)
	for _, b := range c.nodes {
		b.kill9()
		if err := os.RemoveAll(b.dir); err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range c.nodes {
		t.Log(b.mustRun(slices.Concat([]string{"backup", "restore", store, "--data-dir", b.dir}, b.clusterFlags())...))
	}
	for _, b := range c.nodes {
		b.exec()
	}
	for _, b := range c.nodes {
		b.waitReady(5 * time.Minute)
	}
	c.whole()
	for _, topic := range topics {
		topic.compare(t, c)
	}
}

func writeMixedTopics(t *testing.T, c *cluster, bytes int) []*mixedTopic {
	client := openClient(t, c, append(backSoon, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedBytes(32<<20))...)
	setDiskless := func(topic, value string) {
		altered, err := kadm.NewClient(client).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "diskless.enable", Value: &value}}, topic)
		if err != nil || altered[0].Err != nil {
			t.Fatal(altered, err)
		}
	}
	const partitions = 6
	createTopic(t, c, "ordinary", partitions)
	createTopic(t, c, "compacted", partitions, "cleanup.policy", "compact", "segment.bytes", "1048576")
	createTopic(t, c, "tiered", partitions, "remote.storage.enable", "true", "local.retention.ms", "5000")
	createTopic(t, c, "switched", partitions)
	topics := []*mixedTopic{
		{name: "ordinary", partitions: partitions}, {name: "compacted", partitions: partitions, keys: max(bytes/8/mixedRecordBytes, 1)},
		{name: "tiered", partitions: partitions}, {name: "switched", partitions: partitions},
	}
	for round, diskless := range []string{"false", "true", "false", "true"} {
		setDiskless("switched", diskless)
		for _, topic := range topics {
			topic.write(t, client, bytes/16, round == 0)
			expectPacked(t, topic.name, c.nodes...)
		}
	}
	eventuallyWithin(t, 5*time.Minute, "tiered records have left the disk", func() bool { return offsetAt(t, c, "tiered", 0, -4) > 0 })

	// Quiet partitions of one leader, with more than a round of merging.
	const quietBytes = 80 << 20
	quiet := &mixedTopic{name: "merged", partitions: 100}
	c.createTopic(quiet.name, slices.Repeat([]int32{1}, quiet.partitions)...)
	setDiskless(quiet.name, "true")
	before := uploadedBytes(t, c.nodes[:1])
	quiet.write(t, client, quietBytes, false)
	eventuallyWithin(t, 5*time.Minute, "batches are uploaded again, in merged objects", func() bool { return uploadedBytes(t, c.nodes[:1])-before > quietBytes*5/4 })
	return append(topics, quiet)
}

// write sends so many random bytes. If they are packable, as many zeros follow each value.
func (m *mixedTopic) write(t *testing.T, client *kgo.Client, bytes int, packable bool) {
	if m.acked == nil {
		m.acked = map[string]recordDigest{}
	}
	noise := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // it never fails
	for range bytes / mixedRecordBytes {
		key := m.sent
		if m.keys > 0 {
			key = rand.N(m.keys)
		}
		m.sent++
		value := noise[rand.N(len(noise)-mixedRecordBytes):][:mixedRecordBytes]
		if packable {
			value = slices.Concat(value, make([]byte, len(value)))
		}
		client.Produce(t.Context(), &kgo.Record{
			Topic: m.name, Partition: int32(key % m.partitions), Key: binary.AppendUvarint(nil, uint64(key)),
			Value: value,
		}, func(r *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
			m.mu.Lock()
			defer m.mu.Unlock()
			m.acked[string(r.Key)] = digestRecord(r)
		})
	}
	if err := client.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// compare reads the whole topic.
func (m *mixedTopic) compare(t *testing.T, c *cluster) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ends := make([]int64, m.partitions)
	for _, d := range m.acked {
		ends[d.partition] = max(ends[d.partition], d.offset+1)
	}
	if got := endOffsets(t, c, m.name, m.partitions); !slices.Equal(got, ends) {
		t.Fatalf("%s ends at %v, want %v", m.name, got, ends)
	}
	client := openClient(t, c, append(backSoon, kgo.ConsumeTopics(m.name))...)
	defer client.Close()
	got := map[string]recordDigest{}
	for next := make([]int64, m.partitions); !slices.Equal(next, ends); {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		fetches := client.PollFetches(ctx)
		cancel()
		if err := fetches.Err(); err != nil {
			t.Fatalf("%s at offsets %v of %v: %v", m.name, next, ends, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if arrivedPacked(r) {
				t.Fatalf("offset %d of %s-%d is not unpacked", r.Offset, m.name, r.Partition)
			}
			got[string(r.Key)] = digestRecord(r)
			next[r.Partition] = r.Offset + 1
		})
	}
	if !maps.Equal(got, m.acked) {
		t.Errorf("%s has %d keys, which differ from the %d acknowledged ones", m.name, len(got), len(m.acked))
	}
	t.Logf("%s: compared %d keys of %d records", m.name, len(got), m.sent)
}
