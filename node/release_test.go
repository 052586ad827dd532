package node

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
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/testing/testwait"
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

func TestDataDirectoryOfEarlierReleaseOpens(t *testing.T) {
	withEachFixture(t, func(b *backupTest, f releaseFixture) {
		disk := env.NewMem()
		b.check(unpack(disk, "testdata/data-"+f.commit+".tar.gz"))
		b.start(disk, keepOffsets)
		b.expectStateOf(f)
	})
}

// Release 0.6.0 wrote the fixture: 256 batches of 16 KB to each of three topics in turn. It then deleted one topic, and erased its batches one
// by one. It also deleted the first 8 records of another. The holes are unpacked as zeros.
func TestSmallHolesOfEarlierReleaseOpen(t *testing.T) {
	t.Parallel()
	for _, rebuild := range []bool{false, true} {
		t.Run(fmt.Sprint("rebuild=", rebuild), func(t *testing.T) {
			disk := env.NewMem()
			err := unpack(disk, "testdata/holes-5075914f.tar.gz")
			_, noList := disk.Size("data/wal/0000000001.wal.erased")
			err = errors.Join(err, noList)
			if rebuild {
				err = errors.Join(err, disk.RemoveAll("data/index"))
			}
			if err != nil {
				t.Fatal(err)
			}
			n := startNode(t, disk)
			if r := n.dirs[0].engine.Recovery(); r.Rebuilt != rebuild || r.Logs != 2 || n.lost.records {
				t.Errorf("recovery: %+v, loss: %+v", r, n.lost)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for topic, next := range map[string]int64{"kept": 0, "trimmed": 8} {
				consumer := client(t, n, kgo.ConsumeTopics(topic))
				for next < 256 {
					fetches := consumer.PollFetches(ctx)
					if err := fetches.Err(); err != nil {
						t.Fatalf("%s at %d: %v", topic, next, err)
					}
					for _, r := range fetches.Records() {
						want := fmt.Sprintf("%s %d ", topic, next)
						if r.Offset != next || string(r.Value) != want+strings.Repeat(".", 16000-len(want)) {
							t.Fatalf("offset %d has %.20q, want %q", r.Offset, r.Value, want)
						}
						next++
					}
				}
			}
		})
	}
}

// An earlier release would report holes as corruption.
func TestErasureStartsWithItsFeatureLevel(t *testing.T) {
	b, disk := newBackupTest(t), env.NewMem()
	b.check(errors.Join(os.CopyFS(b.dir, os.DirFS("testdata/store-60d7d946")), unpack(disk, "testdata/data-60d7d946.tar.gz")))
	b.start(disk, "log.deletion.deadline.ms=8000")
	engine, admin := b.node.dirs[0].engine, kadm.NewClient(b.client)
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
	_, err := b.node.quorum.Submit(t.Context(), controller.UpdateFeatures{Updates: []controller.FeatureUpdate{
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
	if level := b.node.quorum.Image().Features()[controller.StreambusVersion]; level != f.level {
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

func unpack(to env.FS, archive string) error {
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
		if err = errors.Join(err, to.MkdirAll(filepath.Dir(h.Name)), to.WriteFileAtomic(h.Name, data)); err != nil {
			return err
		}
	}
}
