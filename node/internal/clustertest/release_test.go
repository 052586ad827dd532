package clustertest

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// releaseFixture is the data directory and the object store that a release wrote in one run, which ended with kill -9. They have the records
// a to d in each of the topics, the transactions a, x (aborted) and b, and the offset 3 of a group.
type releaseFixture struct {
	release string
	commit  string
	level   int16
	topics  []string
}

var releaseFixtures = []releaseFixture{
	{"0.4.0", "56cce988", 5, []string{"plain", "tiered"}},
	// In the diskless topic, a and b are tiered. The log has references to c and d, which are in WAL objects.
	{"0.5.0", "60d7d946", 6, []string{"plain", "tiered", "diskless"}},
	{"0.6.0", "5075914f", 7, []string{"plain", "tiered", "diskless"}},
	// The plain topic has a flush.policy, and the store has the result of a deep verification.
	{"0.7.0", "89521f48", 8, []string{"plain", "tiered", "diskless"}},
	// The index has parity, and the store has the state of the backup's sweep.
	{"0.8.0", "5a60110d", 8, []string{"plain", "tiered", "diskless"}},
	// The backup's summaries say that cleanup was held for their rounds.
	{"0.9.0", "113e97db", 8, []string{"plain", "tiered", "diskless"}},
	{"0.10.0", "781f5e0e", 9, []string{"plain", "tiered", "diskless"}},
}

// keepOffsets keeps the fixtures' committed offset from expiring.
const keepOffsets = "offsets.retention.minutes=100000000"

// withEachFixture runs a test on a copy of each release's store.
func withEachFixture(t *testing.T, test func(*backupTest, releaseFixture)) {
	t.Parallel()
	for _, f := range releaseFixtures {
		t.Run(f.release, func(t *testing.T) {
			b := newBackupTest(t)
			b.check(os.CopyFS(b.dir, os.DirFS("testdata/store-"+f.commit)))
			test(b, f)
		})
	}
}

func TestStoreOfEarlierReleaseRestores(t *testing.T) {
	withEachFixture(t, func(b *backupTest, f releaseFixture) {
		b.expectVerified()
		for _, topic := range f.topics {
			b.expectBackup(topic, time.Time{}, "abcd")
		}
		disk, err := b.restore(backup.Selection{}, false)
		b.check(err)
		b.start(disk, keepOffsets)
		b.expectStateOf(f)
	})
}

func TestVerificationResultOfEarlierReleaseIsRead(t *testing.T) {
	b := newBackupTest(t)
	disk := env.NewMem()
	b.check(errors.Join(os.CopyFS(b.dir, os.DirFS("testdata/store-89521f48")), unpack(disk, "testdata/data-89521f48.tar.gz")))
	b.start(disk)
	last, err := backup.LastVerification(t.Context(), b.store, b.node.Quorum().Image())
	if err != nil || last.Deep.RestorePoint.UnixMilli() != 1798997380000 {
		t.Errorf("%+v, %v", last, err)
	}
}

// Release 0.8.0 wrote the fixture, with one round after each of the records a to d. Its clock was six hours ahead for the second one.
func TestBackupOfEarlierReleaseWithClockStepRestores(t *testing.T) {
	b := newBackupTest(t)
	b.check(os.CopyFS(b.dir, os.DirFS("testdata/steps-5a60110d")))
	b.expectVerified()
	b.expectBackup("plain", time.UnixMilli(1799101223000), "a")
	b.expectBackup("plain", time.UnixMilli(1799101225000), "abc")
	b.expectBackup("plain", time.Time{}, "abcd")
}

// Release 0.8.0 wrote the fixture: it copied a and b by a link, received c and d after the switch, and completed `link back`.
func TestClusterThatHasGoneBackInEarlierReleaseStaysReadOnly(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) { // the link's source is then unreachable
		disk := env.NewMem()
		err := unpack(disk, "testdata/link-5a60110d.tar.gz")
		if err != nil {
			t.Fatal(err)
		}
		n := startNode(t, disk)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		consumer := client(t, n, kgo.ConsumeTopics("plain"))
		got := ""
		for len(got) < 4 && ctx.Err() == nil {
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got += string(r.Value) })
		}
		producer := client(t, n, kgo.RecordRetries(1), kgo.DisableIdempotentWrite())
		err = producer.ProduceSync(ctx, &kgo.Record{Topic: "plain"}).FirstErr()
		if got != "abcd" || !errors.Is(err, kerr.NotEnoughReplicas) {
			t.Errorf("the topic has %q, and a write returns %v", got, err)
		}
	})
}

// Release 0.9.0 wrote both directories: it copied a and b by a link, received c and d after the switch, and copied these to the source with
// `link back --copy`. Only the topic __streambus_link_back records that the source has them.
func TestCopyToSourceOfEarlierReleaseContinues(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) { // the link has stored the source's address, which is free on the bubble's network
		sourceDisk, disk := env.NewMem(), env.NewMem()
		err := errors.Join(unpack(sourceDisk, "testdata/link-source-113e97db.tar.gz"), unpack(disk, "testdata/link-113e97db.tar.gz"))
		if err != nil {
			t.Fatal(err)
		}
		source := startNode(t, sourceDisk, "listeners=PLAINTEXT://127.0.0.1:23552")
		produce(t, client(t, startNode(t, disk)), "plain", "e")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		consumer := client(t, source, kgo.ConsumeTopics("plain"))
		got := ""
		for !strings.Contains(got, "e") && ctx.Err() == nil {
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got += string(r.Value) })
		}
		if got != "abcde" {
			t.Errorf("the source has %q", got)
		}
	})
}

// Release 0.9.0 wrote the fixture, which is the only voter's. Broker 2 had acknowledged records with acks=1 when both nodes were killed.
func TestClaimOfEarlierReleaseIsKept(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		disk := env.NewMem()
		if err := unpack(disk, "testdata/claims-113e97db.tar.gz"); err != nil {
			t.Fatal(err)
		}
		image := startNode(t, disk).Quorum().Image()
		topic, ok := image.Topic("plain")
		if !ok || !(controller.AckClaims{Image: image}).Has(kafkaproto.TopicPartition{Topic: topic.ID}, 2) {
			t.Error("broker 2 has no claim of the partition")
		}
	})
}

func TestDataDirectoryOfEarlierReleaseOpens(t *testing.T) {
	withEachFixture(t, func(b *backupTest, f releaseFixture) {
		disk := env.NewMem()
		b.check(unpack(disk, "testdata/data-"+f.commit+".tar.gz"))
		b.start(disk, keepOffsets)
		b.expectStateOf(f)
		b.round()
		b.expectBackup("plain", time.Time{}, "abcd.")
	})
}

// Release 0.6.0 wrote the fixture: 256 batches of 16 KB to each of three topics in turn. It then deleted one topic, and erased its batches one
// by one. It also deleted the first 8 records of another. The holes are unpacked as zeros.
func TestSmallHolesOfEarlierReleaseOpen(t *testing.T) {
	expectLogsOfArchive(t, "holes-5075914f", []string{"0000000001.wal.erased"}, []fixtureLog{{"kept", 0, 0, 16000}, {"trimmed", 0, 8, 16000}})
}

// Release 0.7.0 wrote the fixture, with WAL files of 4 MiB:
//   - File 3 is sorted, and has the topic small. The first 200 records of two partitions are erased.
//   - Files 2, 4 and 5 have the topic kept, between the erased batches of a deleted topic.
//   - Files 6 to 9 are sealed and have no holes. They have batches of the four partitions of the topic interleaved in turn.
func TestSealedAndSortedFilesOfEarlierReleaseOpen(t *testing.T) {
	logs := []fixtureLog{{"kept", 0, 0, 16000}}
	for partition, start := range []int64{0, 200, 200, 0} {
		logs = append(logs, fixtureLog{"small", int32(partition), start, 4000}, fixtureLog{"interleaved", int32(partition), 0, 16000})
	}
	expectLogsOfArchive(t, "files-89521f48", []string{"0000000002.wal.erased", "0000000003.sorted.erased", "0000000006.wal"}, logs)
}

// Release 0.8.0 wrote the fixture, with WAL files of 4 MiB. All records are in sorted files with trailers, and the index has parity.
// The first 100 records of one partition are erased.
func TestTrailersAndParityOfEarlierReleaseOpen(t *testing.T) {
	logs := []fixtureLog{{"recent", 0, 0, 1000}}
	for partition, start := range []int64{0, 100, 0, 0} {
		logs = append(logs, fixtureLog{"small", int32(partition), start, 8000})
	}
	expectLogsOfArchive(t, "files-5a60110d", []string{"0000000003.sorted.erased", "0000000005.sorted", "0000000007.sorted"}, logs)
}

// Release 0.9.0 wrote the fixture in the same way. Its trailers also have a copy of the table.
func TestTrailersWithTablesOfEarlierReleaseOpen(t *testing.T) {
	var logs []fixtureLog
	for partition, start := range []int64{0, 100, 0, 0} {
		logs = append(logs, fixtureLog{"small", int32(partition), start, 8000})
	}
	expectLogsOfArchive(t, "files-113e97db", []string{"0000000003.sorted.erased", "0000000006.sorted", "0000000012.sorted"}, logs)
}

// fixtureLog is a partition that ends at offset 256. Each batch has one record, whose value is the log's name and the offset, padded with dots.
type fixtureLog struct {
	topic      string
	partition  int32
	start      int64
	valueBytes int
}

// expectLogsOfArchive reads all records of a data directory that has the given files, with its own index and with a rebuilt one.
func expectLogsOfArchive(t *testing.T, archive string, files []string, logs []fixtureLog) {
	t.Parallel()
	for _, rebuild := range []bool{false, true} {
		t.Run(fmt.Sprint("rebuild=", rebuild), func(t *testing.T) {
			disk := env.NewMem()
			err := unpack(disk, "testdata/"+archive+".tar.gz")
			for _, name := range files {
				_, missing := disk.Size("data/wal/" + name)
				err = errors.Join(err, missing)
			}
			if rebuild {
				err = errors.Join(err, disk.RemoveAll("data/index"))
			}
			if err != nil {
				t.Fatal(err)
			}
			n := startNode(t, disk)
			if r := n.LogDirs[0].Engine.Recovery(); r.Rebuilt != rebuild || r.Logs != len(logs) || n.LostRecords {
				t.Errorf("recovery: %+v, loss: %+v", r, n.LostRecords)
			}
			for _, l := range logs {
				l.expectRecords(t, client(t, n, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{l.topic: {l.partition: kgo.NewOffset().AtStart()}})))
			}
		})
	}
}

func (l fixtureLog) expectRecords(t *testing.T, consumer *kgo.Client) {
	name := l.topic
	if l.partition > 0 {
		name = fmt.Sprintf("%s-%d", l.topic, l.partition)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for next := l.start; next < 256; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("%s at %d: %v", name, next, err)
		}
		for _, r := range fetches.Records() {
			want := fmt.Sprintf("%s %d ", name, next)
			if r.Offset != next || string(r.Value) != want+strings.Repeat(".", l.valueBytes-len(want)) {
				t.Fatalf("offset %d has %.20q, want %q", r.Offset, r.Value, want)
			}
			next++
		}
	}
}

// An earlier release would report holes as corruption.
func TestErasureStartsWithItsFeatureLevel(t *testing.T) {
	b, disk := newBackupTest(t), env.NewMem()
	b.check(errors.Join(os.CopyFS(b.dir, os.DirFS("testdata/store-60d7d946")), unpack(disk, "testdata/data-60d7d946.tar.gz")))
	b.start(disk, "log.deletion.deadline.ms=8000")
	engine, admin := b.node.LogDirs[0].Engine, kadm.NewClient(b.client)
	removeTopic := func(name string) log.Stats {
		_, err := admin.CreateTopic(t.Context(), 1, 1, nil, name)
		b.check(err)
		for range 5 {
			produce(t, b.client, name, strings.Repeat("d", 400_000))
			produce(t, b.client, "plain", strings.Repeat("k", 400_000))
		}
		before := engine.Stats()
		_, err = admin.DeleteTopic(t.Context(), name)
		b.check(err)
		testwait.Until(t, "the space is freed", func() bool {
			s := engine.Stats()
			return s.Erased > 0 || s.Compacted-before.Compacted > 1_000_000
		})
		return engine.Stats()
	}
	if removeTopic("before").Erased > 0 {
		t.Fatal("records were erased at level 6")
	}
	_, err := b.node.Quorum().Submit(t.Context(), controller.UpdateFeatures{Updates: []controller.FeatureUpdate{
		{Name: controller.StreambusVersion, Level: controller.ErasureLevel, Type: controller.Upgrade},
	}})
	if b.check(err); removeTopic("after").Erased == 0 {
		t.Error("the records were copied at level 7")
	}
}

func (b *backupTest) expectStateOf(f releaseFixture) {
	for _, topic := range f.topics {
		b.expectServed(topic, "abcd.")
	}
	if level := b.node.Quorum().Image().Features()[controller.StreambusVersion]; level != f.level {
		b.Errorf("the cluster is at level %d", level)
	}
	offsets, err := kadm.NewClient(b.client).FetchOffsets(b.Context(), "readers")
	if o, _ := offsets.Lookup("plain", 0); err != nil || o.At != 3 {
		b.Errorf("the committed offset is %d (%v)", o.At, err)
	}
	consumer := client(b, b.node, kgo.ConsumeTopics("transactional"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer consumer.Close()
	got := ""
	testwait.Until(b, "two committed records", func() bool {
		//lint:ignore SA1012 without a context, PollFetches does not block
		consumer.PollFetches(nil).EachRecord(func(r *kgo.Record) { got += string(r.Value) })
		return len(got) >= 2
	})
	if got != "ab" {
		b.Errorf("the committed records are %q", got)
	}
}

func unpack(to env.FS, archive string) error { return unpackInto(to, "", archive) }

func unpackInto(to env.FS, dir, archive string) error {
	f, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	for files := tar.NewReader(z); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if h.Typeflag == tar.TypeDir {
			continue
		}
		data, err := io.ReadAll(files)
		path := filepath.Join(dir, h.Name)
		if err = errors.Join(err, to.MkdirAll(filepath.Dir(path)), to.WriteFileAtomic(path, data)); err != nil {
			return err
		}
	}
}
