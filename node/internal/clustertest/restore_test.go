package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/objstore/timeline"
)

// backupTest is a node with a store in a directory. The test runs the rounds of its backup. It cannot run in a bubble: the
// backup compares the modification times of files with its clock.
type backupTest struct {
	*testing.T
	dir     string
	store   *objstore.Store
	node    *Node
	client  *kgo.Client
	options backup.Options
	writer  *backup.Writer
	done    func(at time.Time, bytes int64)
}

func newBackupTest(t *testing.T) *backupTest {
	t.Parallel()
	b := &backupTest{T: t, dir: t.TempDir()}
	var err error
	b.store, err = objstore.Open("file://"+b.dir, objstore.Options{Env: env.System(), Attempts: 1})
	b.check(err)
	return b
}

func (b *backupTest) check(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// start starts a node and makes it the current one.
func (b *backupTest) start(disk env.FS, settings ...string) {
	n := startNode(b, disk, append(settings, "remote.log.storage.system.enable=true", "remote.log.storage.url=file://"+b.dir,
		"backup.enable=true", "backup.omit.credentials=true", "backup.interval.ms=3000000000000")...)
	b.node = n
	b.client = client(b, n, kgo.ProducerBatchCompression(kgo.NoCompression()))
	b.writer = nil
	b.options = backup.Options{
		Env: env.System(), Store: b.store, NodeID: n.ID, Partitions: n.Partitions, Image: n.Quorum().Image, Leads: func() bool { return true },
		Interval: time.Millisecond, Whole: time.Hour, Keep: time.Hour,
		Events: backup.Events{Done: func(at time.Time, bytes int64) { b.done(at, bytes) }},
	}
}

// useMemory moves the backup to a store in memory.
func (b *backupTest) useMemory() *objstore.Mem {
	bucket := objstore.NewMem(env.System().Clock)
	b.store = bucket.Store("", objstore.Options{Env: env.System(), Attempts: 1})
	b.options.Store = b.store
	return bucket
}

// round runs the writer until it has completed a round.
func (b *backupTest) round() (at time.Time, size int64) {
	b.Helper()
	if b.writer == nil {
		b.writer = backup.NewWriter(b.options)
	}
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	b.done = func(t time.Time, bytes int64) {
		at = t
		size = bytes
		cancel()
	}
	b.writer.Run(ctx)
	if at.IsZero() {
		b.Fatal("no round was completed")
	}
	return at, size
}

func (b *backupTest) createTiered() {
	_, err := kadm.NewClient(b.client).CreateTopic(b.Context(), 1, 1,
		map[string]*string{"remote.storage.enable": text("true"), "local.retention.ms": text("1")}, "tiered")
	b.check(err)
}

// upload produces a record to the tiered topic, and waits until it is in the store.
func (b *backupTest) upload(value string) {
	produce(b, b.client, "tiered", value)
	await(b.T, "the record is tiered", []*Node{b.node}, func(*controller.Image) bool {
		s, err := leader(b, b.node, "tiered", 0).Span()
		return err == nil && s.Tiered == s.Acknowledged
	})
}

func (b *backupTest) deleteRecords(topic string, below int64) {
	_, err := kadm.NewClient(b.client).DeleteRecords(b.Context(), kadm.Offsets{topic: {0: {Topic: topic, At: below}}})
	b.check(err)
}

// read returns the first byte of each record that a restore of a topic gives.
func (b *backupTest) read(name string, at time.Time) (got string, err error) {
	c, err := backup.Open(b.Context(), b.store, backup.Selection{At: at}, b.options.Key)
	if err != nil {
		return "", err
	}
	p, err := c.Point(b.Context(), at)
	if err != nil {
		return "", err
	}
	topic, err := c.Topic(p, name)
	if err != nil {
		return "", err
	}
	e := env.System()
	e.FS = env.NewMem()
	err = topic.Read(b.Context(), e, "cold", func(_ int32, r kafkaproto.Record) error {
		got += string(r.Value[:1])
		return nil
	})
	return got, err
}

func (b *backupTest) expectBackup(topic string, at time.Time, want string) {
	b.Helper()
	if got, err := b.read(topic, at); got != want || err != nil {
		b.Fatalf("the backup of %s has %q (%v), want %q", topic, got, err, want)
	}
}

func (b *backupTest) restore(sel backup.Selection, acceptGaps bool) (env.FS, error) {
	b.Helper()
	c, err := backup.Open(b.Context(), b.store, sel, nil)
	b.check(err)
	p, err := c.Point(b.Context(), sel.At)
	b.check(err)
	e := env.System()
	e.FS = env.NewMem()
	_, err = c.Restore(b.Context(), p, backup.Target{Env: e, NodeID: 1, Broker: true, Dirs: []string{"data"}, AcceptGaps: acceptGaps})
	return e.FS, err
}

func (b *backupTest) startRestored(sel backup.Selection) {
	b.Helper()
	disk, err := b.restore(sel, false)
	b.check(err)
	b.start(disk)
}

// expectServed appends a full stop to a topic, and consumes up to it.
func (b *backupTest) expectServed(topic, want string) {
	b.Helper()
	produce(b, b.client, topic, ".")
	consumer := client(b, b.node, kgo.ConsumeTopics(topic))
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	got := ""
	for len(got) < len(want) && ctx.Err() == nil {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got += string(r.Value[:1]) })
	}
	if got != want {
		b.Fatalf("%s has %q, want %q", topic, got, want)
	}
}

func (b *backupTest) problems() []string {
	tiers, err := remotelog.Verify(b.Context(), b.store, true, func(int64) {})
	b.check(err)
	chunks, err := backup.VerifyAll(b.Context(), b.store, b.options.Key, true, func(int64) {})
	b.check(err)
	return append(tiers.Problems, chunks.Problems...)
}

func (b *backupTest) expectVerified() {
	b.Helper()
	if problems := b.problems(); len(problems) > 0 {
		b.Fatalf("verify: %q", problems)
	}
}

// Release 8e9ee6e wrote the fixture: the records a to d in two topics, with a to c of one of them tiered.
func TestStoreOfPreviousReleaseRestores(t *testing.T) {
	b := newBackupTest(t)
	b.check(os.CopyFS(b.dir, os.DirFS("testdata/store-8e9ee6e")))
	b.expectVerified()
	b.expectBackup("tiered", time.Time{}, "abcd")
	b.startRestored(backup.Selection{})
	b.expectServed("tiered", "abcd.")
	b.expectServed("plain", "abcd.")
}

// Release 0.3.0 wrote the fixture at level 4, on the timeline of a configured cluster id: the records a to d in a plain and a tiered topic, and
// one schema.
func TestStoreWithTimelineAndSchemasRestores(t *testing.T) {
	b := newBackupTest(t)
	b.check(os.CopyFS(b.dir, os.DirFS("testdata/store-17cd9356")))
	b.expectVerified()
	b.expectBackup("tiered", time.Time{}, "abcd")
	disk, err := b.restore(backup.Selection{}, false)
	b.check(err)
	b.start(disk, "admin.listener=127.0.0.1:0", "schema.registry.listener=127.0.0.1:0")
	b.expectServed("tiered", "abcd.")
	b.expectServed("plain", "abcd.")
	image := b.node.Quorum().Image()
	if got := image.Timeline().Ancestors; !slices.Equal(got, []string{"1dabed44dd935c1c"}) {
		t.Errorf("the restored timeline has the ancestors %q", got)
	}
	if level := image.Features()[controller.StreambusVersion]; level != 4 {
		t.Errorf("the restored cluster is at level %d", level)
	}
	resp, err := http.Get("http://" + b.node.SchemaRegistry.Addr().String() + "/subjects/plain-value/versions/1/schema")
	b.check(err)
	defer resp.Body.Close()
	if schema, err := io.ReadAll(resp.Body); err != nil || strings.TrimSpace(string(schema)) != `"string"` {
		t.Errorf("the restored schema is %s (%v)", schema, err)
	}
}

func TestVerifyFailsOrRestoreIsComplete(t *testing.T) {
	b := newBackupTest(t)
	b.start(env.NewMem())
	b.createTiered()
	points := map[time.Time]string{}
	for _, want := range []string{"a", "ab", "bc"} {
		b.upload(want[len(want)-1:])
		produce(b, b.client, "plain", want[len(want)-1:])
		produce(b, b.client, "new-"+want, "x") // changes the metadata
		if want == "bc" {
			b.deleteRecords("tiered", 1)
			b.deleteRecords("plain", 1)
		}
		at, _ := b.round()
		points[at] = want
	}
	b.round()
	stopNode(t, b.node)
	files := b.store
	bucket := b.useMemory()
	bucket.SetNetwork(0, 0) // thousands of restores follow, in real time
	_, err := backup.Copy(t.Context(), files, b.store, func(int64) {})
	b.check(err)
	b.expectVerified()
	for _, name := range bucket.Names("") {
		intact := bucket.Peek(name)
		variants := [][]byte{nil, intact[:len(intact)/2]}
		for i := 0; i < len(intact); i += 1 + len(intact)/16 {
			flipped := bytes.Clone(intact)
			flipped[i] ^= 4
			variants = append(variants, flipped)
		}
		for i, data := range append(variants, intact) {
			bucket.Poke(name, data)
			verified := len(b.problems()) == 0
			for _, topic := range []string{"tiered", "plain"} {
				if got, err := b.read(topic, time.Time{}); err == nil && got != "bc" || err != nil && verified {
					t.Errorf("%s, variant %d: verified %v, and %s restores as %q, %v", name, i, verified, topic, got, err)
				}
				for at, want := range points {
					if got, err := b.read(topic, at); verified && (got != want || err != nil) {
						t.Errorf("%s, variant %d: verify passes, but %s restores as %q (%v), want %q", name, i, topic, got, err, want)
					}
				}
			}
		}
	}
}

func TestRestoredClusterOutlivesRetiredParent(t *testing.T) {
	b := newBackupTest(t)
	b.start(env.NewMem())
	b.createTiered()
	b.upload("a")
	early, _ := b.round()
	b.upload("b")
	late, _ := b.round()
	b.deleteRecords("tiered", 2)
	stopNode(t, b.node)

	b.startRestored(backup.Selection{At: early})
	b.upload("x")
	b.round()
	b.check(b.node.SweepStore())
	stopNode(t, b.node)
	b.expectBackup("tiered", late, "ab")
	if _, err := b.read("tiered", time.Time{}); !errors.Is(err, backup.ErrAmbiguous) {
		t.Fatalf("two histories, and no timeline is named: %v", err)
	}
	retire := backup.RetireOptions{Timeline: controller.InitialTimeline, SilentSince: early.Add(-time.Minute)}
	if _, _, err := backup.Retire(t.Context(), b.store, retire); err == nil {
		t.Fatal("an active timeline was retired")
	}
	retire.SilentSince = time.Now()
	if _, kept, err := backup.Retire(t.Context(), b.store, retire); err != nil || kept != 1 {
		t.Fatalf("%d objects kept, %v; want the one with a", kept, err)
	}
	b.expectVerified()
	b.startRestored(backup.Selection{})
	b.expectServed("tiered", "ax.")
}

func TestRestoreFailsOnGapsUnlessAccepted(t *testing.T) {
	b := newBackupTest(t)
	b.start(env.NewMem())
	b.createTiered()
	for _, value := range []string{"a", "b-lost", "c"} {
		produce(b, b.client, "plain", value)
		b.upload(value)
		b.round()
	}
	stopNode(t, b.node)
	b.check(filepath.WalkDir(b.dir, func(name string, _ fs.DirEntry, err error) error {
		if data, _ := os.ReadFile(name); bytes.Contains(data, []byte("b-lost")) {
			return os.Remove(name)
		}
		return err
	}))
	if _, err := b.restore(backup.Selection{}, false); !errors.Is(err, backup.ErrGaps) || strings.Count(err.Error(), "offsets 1 to 1") != 2 {
		t.Fatalf("got %v, want a gap in each topic", err)
	}
	disk, err := b.restore(backup.Selection{}, true)
	b.check(err)
	b.start(disk)
	b.expectServed("plain", "ac.")
	b.expectServed("tiered", "ac.")
}

// lateClock makes every round start after its deadline.
type lateClock struct {
	env.Clock
	ahead *time.Duration
}

// lateClockMu guards the offsets of all lateClocks, because a sweep reads the time beside the rounds.
var lateClockMu sync.Mutex

func (c lateClock) Now() time.Time {
	lateClockMu.Lock()
	defer lateClockMu.Unlock()
	*c.ahead += time.Millisecond
	return c.Clock.Now().Add(*c.ahead)
}

func (b *backupTest) produceLarge(topic, letters string) {
	noise := make([]byte, 900_000) // which packing does not shrink
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for _, letter := range letters {
		produce(b, b.client, topic, string(letter)+string(noise))
	}
}

func TestFullCopySpansRounds(t *testing.T) {
	b := newBackupTest(t)
	b.start(env.NewMem())
	bucket := b.useMemory()
	var ahead time.Duration
	b.options.Env.Clock = lateClock{env.System().Clock, &ahead}
	want := "abcdef"
	b.produceLarge("t", want)
	first, full := b.round()
	ahead += 2 * b.options.Whole
	for range 5 {
		produce(b, b.client, "t", "x")
		want += "x"
		if _, size := b.round(); size > full/2 {
			t.Errorf("a round has %d bytes of %d", size, full)
		}
		b.expectBackup("t", time.Time{}, want)
	}
	for _, name := range bucket.Names("") {
		if strings.Contains(name, fmt.Sprint("/data/", first.UnixMilli())) {
			bucket.Poke(name, nil)
		}
	}
	b.startRestored(backup.Selection{})
	b.expectServed("t", want+".")
}

func TestLongRoundSurvivesRetentionAndOutage(t *testing.T) {
	b := newBackupTest(t)
	b.start(env.NewMem())
	b.produceLarge("t", "abcdefghijklmnopqrstuv")
	puts := 0
	b.useMemory().SetFaults(func(call, name string) (f objstore.Fault) {
		if call == "put" && strings.Contains(name, "/data/") {
			switch puts++; puts {
			case 1: // as retention does on a full disk
				p := leader(b, b.node, "t", 0)
				l, _ := p.Dir().Engine.Log(p.ID())
				b.check(l.AdvanceStart(20))
			case 2:
				f.Status = 503
			}
		}
		return f
	})
	if _, size := b.round(); size < 16<<20 {
		t.Errorf("the round has %d bytes, so it is not the first attempt", size)
	}
	b.expectBackup("t", time.Time{}, "uv")
	b.deleteRecords("t", 21)
	b.round()
	b.expectBackup("t", time.Time{}, "v")
}

func TestBackupRecoversFromEmptiedStoreAndNewKey(t *testing.T) {
	b := newBackupTest(t)
	disk := env.NewMem()
	start := func(secret string) *backup.Key {
		b.start(disk)
		name := filepath.Join(t.TempDir(), "key")
		b.check(os.WriteFile(name, []byte(secret), 0o600))
		key, err := backup.ReadKey(name)
		b.check(err)
		b.options.Key = key
		return key
	}
	old := start("the first made-up secret")
	bucket := b.useMemory()
	produce(b, b.client, "t", "a")
	b.round()
	for _, name := range bucket.Names("") {
		bucket.Poke(name, nil)
	}
	before, _ := b.round()
	stopNode(t, b.node)

	key := start("the second made-up secret")
	produce(b, b.client, "t", "b")
	b.round()
	b.expectBackup("t", time.Time{}, "ab")
	b.options.Key = key.WithPrevious(old)
	b.expectBackup("t", before, "a")
	b.expectVerified()
}

func TestIdleLogIsNotCopiedAgainAfterRestarts(t *testing.T) {
	b := newBackupTest(t)
	disk := env.NewMem()
	b.start(disk)
	b.produceLarge("t", "a")
	_, full := b.round()
	for range 2 {
		stopNode(t, b.node)
		b.start(disk)
		if _, size := b.round(); size > full/2 {
			t.Errorf("a round has %d bytes of %d", size, full)
		}
	}
	b.expectBackup("t", time.Time{}, "a")
}

func TestTopicRestoreKeepsRecordsAfterOpenTransaction(t *testing.T) {
	b := newBackupTest(t)
	b.start(env.NewMem())
	produce(b, b.client, "t", "a")
	writer := client(b, b.node, kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute))
	b.check(writer.BeginTransaction())
	produce(b, writer, "t", "x")
	produce(b, b.client, "t", "b")
	at, _ := b.round()
	b.expectBackup("t", at, "ab")
}

// Release 8e9ee6e supports versions up to 2.
func TestOnlyForkedDirectoryHasNewVersion(t *testing.T) {
	b := newBackupTest(t)
	initial := env.NewMem()
	b.start(initial)
	b.round()
	restored, err := b.restore(backup.Selection{}, false)
	b.check(err)
	configured := env.NewMem()
	startNode(b, configured, "cluster.id=MkU3OEVBNTcwNTJENDM2Qg", "remote.log.storage.system.enable=true", "remote.log.storage.url=file://"+b.dir)
	for disk, want := range map[env.FS]string{initial: "version=1\n", restored: "version=3\n", configured: "version=3\n"} {
		if meta, err := disk.ReadFile("data/meta.properties"); !strings.HasPrefix(string(meta), want) {
			t.Errorf("got %q (%v), want %q", meta, err, want)
		}
	}
}

func TestOnlyClusterWithoutTieredTopicsMovesToEmptyStore(t *testing.T) {
	b := newBackupTest(t)
	disk := env.NewMem()
	b.start(disk)
	for _, want := range []error{nil, timeline.ErrWrongStore} {
		await(t, "the store is bound", []*Node{b.node}, controller.StoreBound)
		if want != nil {
			b.createTiered()
		}
		stopNode(t, b.node)
		b.dir = t.TempDir()
		b.start(disk)
		binding := b.node.NewStoreBinding()
		b.check(binding.Bind(t.Context()))
		if err := binding.Check(t.Context()); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
