package compat

// TestWriteReleaseFixtures writes the data that node/internal/clustertest opens in place of running earlier releases:
//
//	cd compat-tests && go test -run TestWriteReleaseFixtures -fixtures-of COMMIT .
//
// An archive has the folders 1, 2 and so on, each with a node's data directory and, in the file settings, its ID and addresses. The
// fixtures of a release are written once, and never change.

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var fixturesOf = flag.String("fixtures-of", "", "commit of the release whose fixtures TestWriteReleaseFixtures writes")

const (
	fixtureDir = "../node/internal/clustertest/testdata"
	// listEarliestLocal is the timestamp with which ListOffsets returns the first offset that is not only in the object store.
	listEarliestLocal = -4
)

// fixtureFlags keep the fixtures small, and their committed offsets from expiring.
var fixtureFlags = []string{
	"--set", "offsets.topic.num.partitions=2", "--set", "transaction.state.log.num.partitions=2", "--set", "offsets.retention.minutes=100000000",
	"--set", "log.retention.check.interval.ms=200",
}

// fixture is one archive that a release is writing.
type fixture struct {
	*testing.T
	release string // the binary
	level   int    // its highest streambus.version
	root    string // the content of the archive
}

func TestWriteReleaseFixtures(t *testing.T) {
	if *fixturesOf == "" {
		t.Skip("needs -fixtures-of")
	}
	release, err := buildCommit(*fixturesOf)
	noError(t, err)
	level := highestLevelOf(t, release)
	for _, kind := range []struct {
		name  string
		level int // of the first release that gets this fixture
		write func(*fixture)
	}{
		{"cluster", 0, (*fixture).writeCluster},
		{"pair", 3, (*fixture).writePair},
		{"services", 4, (*fixture).writeServices},
		{"return", 9, (*fixture).writeInterruptedReturn},
		{"data", 9, (*fixture).writeNodeWithBackup},
	} {
		t.Run(kind.name, func(t *testing.T) {
			if level < kind.level {
				t.Skip("the release is too old")
			}
			f := &fixture{T: t, release: release, level: level, root: t.TempDir()}
			kind.write(f)
			f.pack(filepath.Join(fixtureDir, kind.name+"-"+*fixturesOf+".tar.gz"))
		})
	}
}

func highestLevelOf(t *testing.T, release string) int {
	b := newBroker(t)
	b.program = release
	b.start()
	defer b.stop()
	out, err := feature(t, b, "describe", "-o", "json")
	noError(t, err)
	var compact bytes.Buffer
	noError(t, json.Compact(&compact, []byte(out)))
	_, text, found := strings.Cut(compact.String(), `"name":"streambus.version","level":`)
	if !found {
		return 0
	}
	var level int
	_, err = fmt.Sscanf(text, "%d", &level)
	noError(t, err)
	return level
}

// adopt makes a node run the release, in a folder of the archive.
func (f *fixture) adopt(b *broker, folder int, flags ...string) *broker {
	dir := filepath.Join(f.root, fmt.Sprint(folder))
	b.program = f.release
	b.dir = filepath.Join(dir, "data")
	b.flags = append(flags, fixtureFlags...)
	settings := fmt.Sprintf("node.id=%d\nlisteners=PLAINTEXT://%s\ncluster.listener=%s\n", b.id, b.addr, b.cluster)
	if b.voters != "" {
		settings += "controller.quorum.voters=" + b.voters + "\n"
	}
	noError(f, errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "settings"), []byte(settings), 0o644)))
	return b
}

func (f *fixture) startNode(folder int, flags ...string) *broker {
	b := f.adopt(newBroker(f), folder, flags...)
	b.start()
	return b
}

// produce writes a record for each letter.
func (f *fixture) produce(c *kgo.Client, topic, letters string) {
	for _, letter := range letters {
		noError(f, c.ProduceSync(f.Context(), &kgo.Record{Topic: topic, Value: []byte{byte(letter)}}).FirstErr())
	}
}

// writeTransactions commits a and b, and aborts x between them.
func (f *fixture) writeTransactions(sys system) {
	createTopic(f, sys, "transactional", 1, "retention.ms", "-1")
	for _, word := range []string{"a", "x", "b"} {
		endWord(f, beginWord(f, sys, "transactional", word), kgo.TransactionEndTry(word != "x"))
	}
}

func (f *fixture) awaitTiered(sys system, topic string, end int64) {
	eventually(f.T, "only the store has the records of "+topic, func() bool { return offsetAt(f, sys, topic, 0, listEarliestLocal) == end })
}

func tieringFlags(store string) []string {
	return []string{"--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url=file://" + store}
}

// writeCluster stops three nodes in different states: node 3 lacks the last record, node 2 shuts down cleanly, and node 1 is killed.
func (f *fixture) writeCluster() {
	flags := []string{"--set", "min.insync.replicas=2"}
	isFirstRelease := f.level == 0 // it has neither tiered storage nor transactions
	if !isFirstRelease {
		store := filepath.Join(f.root, "store")
		noError(f, os.Mkdir(store, 0o755))
		flags = append(append(flags, tieringFlags(store)...), "--set", "cluster.id=configured")
	}
	c := newCluster(f, nil)
	for _, b := range c.nodes {
		f.adopt(b, b.id, flags...)
	}
	c.start()
	producer := openClient(f, c, backSoon...)
	if !isFirstRelease {
		f.writeTransactions(c)
		createTopic(f, c, "tiered", 1, "retention.ms", "-1", "remote.storage.enable", "true", "local.retention.ms", "1")
		f.produce(producer, "tiered", "abcd")
		f.awaitTiered(c, "tiered", 4)
	}
	createTopic(f, c, "plain", 1, "retention.ms", "-1", "compression.type", "gzip")
	f.produce(producer, "plain", "abc")
	commitAt(f, producer, "readers", "plain", 3)
	c.whole()
	c.node(3).stop()
	f.produce(producer, "plain", "d")
	c.node(2).stop()
	c.node(1).kill9()
}

// writePair pairs the active cluster 1 with the standby 2. The log starts at c, and an open transaction has e.
func (f *fixture) writePair() {
	active, standby := f.startNode(1), f.startNode(2)
	createTopic(f, active, "plain", 1, "retention.ms", "-1")
	producer := openClient(f, active, backSoon...)
	f.produce(producer, "plain", "abcd")
	deleteBefore(f, active, "plain", 2)
	beginWord(f, active, "plain", "e")
	commitAt(f, producer, "readers", "plain", 3)
	pairWith(f, active, standby, "")
	awaitCopied(f, standby)
	standby.stop()
	active.stop()
}

// writeServices registers a schema. From level 5 on, it also leaves a share group with a and c in backoff, and an Iceberg table with a to d,
// whose topic also has e. The folder warehouse has the objects of s3://bucket/lake.
func (f *fixture) writeServices() {
	registry := freePorts(f, 1)[0]
	warehouse := startMockS3(f.T)
	flags := []string{"--set", "schema.registry.listener=" + registry}
	if f.level >= 5 {
		flags = append(icebergFlags(warehouse.url, registry), "--set", "share.coordinator.state.topic.num.partitions=2")
	}
	b := f.adopt(newBroker(f), 1, flags...)
	b.env = mockS3Environment()
	b.start()
	typed := &icebergTopic{t: f.T, name: "typed", site: &icebergSite{sys: b, registry: "http://" + registry}}
	id := typed.register(numberField)
	if f.level < 5 {
		b.kill9()
		return
	}
	producer := openClient(f, b)
	createTopic(f, b, "t", 1, "retention.ms", "-1")
	setGroup(f, b, "g", "share.auto.offset.reset", "earliest", "share.redelivery.backoff.ms", "3600000")
	f.produce(producer, "t", "abcd")
	worker := openShareWorker(f, b)
	worker.process(4, releaseEvery(2))
	worker.Close()

	typed = typed.site.createTopic(f.T, "typed", "schema")
	typed.addTyped(numberRecord(id, 0), `{"n": 0}`)
	typed.addDeadLetters(kgo.StringRecord("no schema"))
	typed.awaitStatus()
	orders := typed.site.createTopic(f.T, "orders", "key_value")
	orders.add(kgo.StringRecord("a"), kgo.StringRecord("b"), kgo.StringRecord("c"), kgo.StringRecord("d"))
	orders.awaitStatus()
	orders.configure("iceberg.commit.interval.ms", "3600000")
	orders.add(kgo.StringRecord("e"))
	b.stop()
	warehouse.mu.Lock()
	defer warehouse.mu.Unlock()
	for key, object := range warehouse.objects {
		path := filepath.Join(f.root, "warehouse", strings.TrimPrefix(key, "lake/"))
		noError(f, errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, object.data, 0o644)))
	}
}

// writeInterruptedReturn kills cluster 2 while `link back` copies its records, which are the numbers from 0 to 4999, to cluster 1.
func (f *fixture) writeInterruptedReturn() {
	const records = 5000
	source, b := f.startNode(1), f.startNode(2)
	createTopic(f, source, "orders", 1, "retention.ms", "-1", "max.message.bytes", "300") // so that the copy has many batches
	mustAt(f, b, "link create old --mode forwarding --from "+source.addr)
	eventuallySucceeds(f.T, func() error {
		_, err := commandAt(b, "link switch old")
		return err
	})
	producer := openClient(f, b, kgo.DefaultProduceTopic("orders"), kgo.ProducerBatchMaxBytes(512), kgo.MaxBufferedRecords(10))
	for i := range records {
		producer.Produce(f.Context(), kgo.StringRecord(fmt.Sprint(i)), nil)
	}
	noError(f, producer.Flush(f.Context()))
	commitAt(f, producer, "readers", "orders", records-5)

	back := exec.CommandContext(f.Context(), f.release, "link", "back", "old", "-b", b.addr)
	noError(f, back.Start())
	eventually(f.T, "the copy has begun", func() bool { return offsetAt(f, source, "orders", 0, -1) > 100 })
	b.kill9()
	back.Process.Kill()
	if back.Wait() == nil || offsetAt(f, source, "orders", 0, -1) >= records {
		f.Fatal("the copy has ended before the node was killed")
	}
	source.stop()
}

// writeNodeWithBackup leaves only the folder data in the archive, and the object store in a folder beside it. In the diskless topic, a and b
// are tiered, and c and d are in WAL objects.
func (f *fixture) writeNodeWithBackup() {
	store := f.TempDir()
	b := newBroker(f, append(tieringFlags(store), "--set", "backup.enable=true", "--set", "backup.omit.credentials=true", "--set", "backup.interval.ms=5000")...)
	b.flags = append(b.flags, fixtureFlags...)
	b.program = f.release
	b.dir = filepath.Join(f.root, "data")
	b.start()
	producer := openClient(f, b)
	createTopic(f, b, "plain", 1, "retention.ms", "-1", "flush.policy", "always")
	createTopic(f, b, "tiered", 1, "retention.ms", "-1", "remote.storage.enable", "true", "local.retention.ms", "1")
	createTopic(f, b, "diskless", 1, "retention.ms", "-1", "diskless.enable", "true", "segment.ms", "4000")
	f.produce(producer, "plain", "abcd")
	f.produce(producer, "tiered", "abcd")
	f.produce(producer, "diskless", "ab")
	f.awaitTiered(b, "tiered", 4)
	const listLatestTiered = -5
	eventually(f.T, "a and b are tiered", func() bool { return offsetAt(f, b, "diskless", 0, listLatestTiered) == 1 })
	mustAt(f, b, "topic alter diskless --config segment.ms=604800000")
	f.produce(producer, "diskless", "cd")
	f.writeTransactions(b)
	commitAt(f, producer, "readers", "plain", 3)
	awaitRestorePointAfter(f.T, "file://"+store, time.Now().Add(time.Second)) // a restore aborts the transactions of its last second
	runClient(f, "", f.release, "backup", "verify", "file://"+store, "--deep")
	b.kill9()
	noError(f, errors.Join(os.RemoveAll(filepath.Join(store, ".lock")), os.RemoveAll(filepath.Join(store, ".tmp"))))
	noError(f, os.CopyFS(filepath.Join(fixtureDir, "store-"+*fixturesOf), os.DirFS(store)))
}

// pack leaves out the files that only reserve space.
func (f *fixture) pack(archive string) {
	for _, pattern := range []string{"data/reserve", "data/wal/*.spare", "*/data/reserve", "*/data/wal/*.spare"} {
		paths, err := filepath.Glob(filepath.Join(f.root, pattern))
		noError(f, err)
		for _, path := range paths {
			noError(f, os.RemoveAll(path))
		}
	}
	var packed bytes.Buffer
	z, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	noError(f, err)
	files := tar.NewWriter(z)
	noError(f, errors.Join(files.AddFS(os.DirFS(f.root)), files.Close(), z.Close()))
	if !f.Failed() {
		noError(f, os.WriteFile(archive, packed.Bytes(), 0o644))
	}
}
