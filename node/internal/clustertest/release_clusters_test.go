package clustertest

// These tests stand for an upgrade with a full stop. compat-tests/release_fixtures_test.go writes their fixtures, and describes the content.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/node"
	"github.com/streambus/streambus/node/internal/storehook"
	"github.com/streambus/streambus/objstore"
)

// storedRelease is a release with its highest streambus.version.
type storedRelease struct {
	name, commit string
	level        int16
}

var storedReleases = []storedRelease{
	{"0.1.0", "f43de9e", 0},
	{"0.2.0", "8e9ee6e", 3},
	{"0.3.0", "17cd9356", 4},
	{"0.4.0", "56cce988", 5},
	{"0.5.0", "60d7d946", 6},
	{"0.6.0", "5075914f", 7},
	{"0.7.0", "89521f48", 8},
	{"0.8.0", "5a60110d", 8},
	{"0.9.0", "113e97db", 8},
	{"0.10.0", "781f5e0e", 9},
}

// withEachReleaseSince runs a test for a release and all later ones.
func withEachReleaseSince(t *testing.T, name string, test func(*testing.T, storedRelease)) {
	t.Parallel()
	for _, r := range storedReleases[slices.IndexFunc(storedReleases, func(r storedRelease) bool { return r.name == name }):] {
		t.Run(r.name, func(t *testing.T) { test(t, r) })
	}
}

func inBubble(test func(*testing.T, storedRelease)) func(*testing.T, storedRelease) {
	return func(t *testing.T, r storedRelease) {
		t.Parallel()
		bubble.Test(t, func(t *testing.T) { test(t, r) })
	}
}

func (r storedRelease) archive(kind string) string {
	return "testdata/" + kind + "-" + r.commit + ".tar.gz"
}

// node returns the disk of one node of a fixture, and the settings that it had.
func (r storedRelease) node(t *testing.T, kind string, folder int) (env.FS, []string) {
	t.Helper()
	disk := env.NewMem()
	err := unpack(disk, r.archive(kind))
	settings, readErr := disk.ReadFile(fmt.Sprint(folder, "/settings"))
	if err = errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	return disk, append(strings.Fields(string(settings)), fmt.Sprintf("log.dirs=%d/data", folder), keepOffsets)
}

// objects returns a directory with the objects in one folder of a fixture.
func (r storedRelease) objects(t *testing.T, kind, folder string) string {
	t.Helper()
	dir := t.TempDir()
	if err := unpackInto(env.System().FS, dir, r.archive(kind)); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, folder)
}

// start starts the first nodes of a fixture together. The bubble's network has their stored addresses.
func (r storedRelease) start(t *testing.T, kind string, count int, more ...string) []*Node {
	t.Helper()
	nodes := make([]*Node, count)
	errs := make([]error, count)
	var starting sync.WaitGroup
	for i := range nodes {
		disk, settings := r.node(t, kind, i+1)
		starting.Go(func() { nodes[i], errs[i] = tryNode(t, disk, append(settings, more...)...) })
	}
	starting.Wait()
	for _, n := range nodes {
		if n != nil {
			t.Cleanup(func() { stopNode(t, n) })
		}
	}
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	return nodes
}

// expectCommittedValues reads a topic up to the last of the wanted values.
func expectCommittedValues(t *testing.T, n *Node, topic string, want ...string) {
	t.Helper()
	consumer := client(t, n, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var got []string
	for !slices.Contains(got, want[len(want)-1]) && ctx.Err() == nil {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s has %d records, %.200s, want %d, %.200s", topic, len(got), fmt.Sprint(got), len(want), fmt.Sprint(want))
	}
}

func awaitReadersAt(t *testing.T, n *Node, topic string, want int64) {
	t.Helper()
	admin := kadm.NewClient(client(t, n))
	testwait.NoError(t, func() error {
		offsets, err := admin.FetchOffsets(t.Context(), "readers")
		if o, _ := offsets.Lookup(topic, 0); err == nil && o.At != want {
			return fmt.Errorf("the committed offset is %d, want %d", o.At, want)
		}
		return err
	})
}

func TestStoppedClusterOfAnyReleaseStarts(t *testing.T) {
	withEachReleaseSince(t, "0.1.0", inBubble(func(t *testing.T, r storedRelease) {
		settings := []string{"min.insync.replicas=2"}
		topics := []string{"plain"}
		var committed []string
		if r.level > 0 { // the first release has neither tiered storage nor transactions
			committed = []string{"a", "b"}
			settings = append(settings, "cluster.id=configured", "remote.log.storage.system.enable=true", "remote.log.storage.url=file://"+r.objects(t, "cluster", "store"))
			topics = append(topics, "tiered")
		}
		nodes := r.start(t, "cluster", 3, settings...)
		await(t, "all replicas are in sync", nodes, func(image *controller.Image) bool {
			for topic := range image.Topics() {
				if slices.ContainsFunc(topic.Partitions, func(p *controller.Partition) bool { return len(p.ISR) < 3 }) {
					return false
				}
			}
			return true
		})
		if level := nodes[0].Quorum().Image().Features()[controller.StreambusVersion]; level != r.level {
			t.Errorf("the cluster is at level %d", level)
		}
		producer := client(t, nodes[0])
		for _, topic := range topics {
			produce(t, producer, topic, "e")
			expectCommittedValues(t, nodes[0], topic, "a", "b", "c", "d", "e")
		}
		awaitReadersAt(t, nodes[0], "plain", 3)

		supported := controller.SupportedFeatures()
		newest := supported[slices.IndexFunc(supported, func(f controller.FeatureRange) bool { return f.Name == controller.StreambusVersion })].Max
		_, err := nodes[0].Quorum().Submit(t.Context(), controller.UpdateFeatures{Updates: []controller.FeatureUpdate{
			{Name: controller.StreambusVersion, Level: newest, Type: controller.Upgrade},
		}})
		if err != nil {
			t.Fatal(err)
		}
		await(t, "the level is raised", nodes, func(image *controller.Image) bool { return image.Features()[controller.StreambusVersion] == newest })

		again := client(t, nodes[0], kgo.TransactionalID("a"))
		err = again.BeginTransaction()
		produce(t, again, "transactional", "c")
		if err = errors.Join(err, again.EndTransaction(t.Context(), kgo.TryCommit)); err != nil {
			t.Fatal(err)
		}
		expectCommittedValues(t, nodes[0], "transactional", append(committed, "c")...)

		// Node 3 has lacked the last record, and must have it when it leads.
		_, err = kadm.NewClient(producer).AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{"plain": {0: {3}}})
		if err != nil {
			t.Fatal(err)
		}
		await(t, "node 3 leads", nodes, func(image *controller.Image) bool { return partitionOf(image, "plain").Leader == 3 })
		expectCommittedValues(t, nodes[2], "plain", "a", "b", "c", "d", "e")
	}))
}

// recordedResponse is the hello with which node 2 of release 0.8.0 has responded to a probe.
const recordedResponse = "SBCL\x01\x02\x00\x00\x00\x02_\xa9z\xcf\"\xb3\xa5\x15\r\xc2\xbf\x91zM\x00I\x00\x16Xd2lNbx1R0GSbdHZ5VfVtw\x00\xdb" +
	"eligible.leader.replicas.version=0-1,group.version=0-1,kraft.version=0-1,metadata.version=7-33,share.version=0-2,streambus.version=0-8," +
	"streams.version=0-1,transaction.version=0-2\nmember 5c60a49361ee8f48 \nrestore=none /1\x00\x00\x00"

func TestNodeAmongOlderNodesExitsBeforeItOpensItsDirectory(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		r := storedRelease{"0.8.0", "5a60110d", 8}
		_, other := r.node(t, "cluster", 2)
		address := strings.TrimPrefix(other[slices.IndexFunc(other, func(s string) bool { return strings.HasPrefix(s, "cluster.listener=") })], "cluster.listener=")
		l, err := bubble.Net(t).Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				go respondAsOlderNode(c)
			}
		}()
		disk, settings := r.node(t, "cluster", 1)
		before := contentsOf(disk, "1/data")
		_, err = tryNode(t, disk, settings...)
		if err == nil || !strings.Contains(err.Error(), "node 2 at "+address+" runs a release before") || !strings.Contains(err.Error(), "stop all nodes") {
			t.Errorf("the start ends with %v", err)
		}
		if len(before) == 0 || !maps.Equal(before, contentsOf(disk, "1/data")) {
			t.Error("the data directory has changed")
		}
	})
}

func respondAsOlderNode(c net.Conn) {
	defer c.Close()
	_, _ = c.Read(make([]byte, 1024)) // the caller reports a failure
	_, _ = c.Write([]byte(recordedResponse))
}

// contentsOf returns the files below a directory, without the empty ones, which include locks.
func contentsOf(disk env.FS, dir string) map[string]string {
	files := map[string]string{}
	names, _ := disk.List(dir) // it fails for a file
	for _, name := range names {
		path := filepath.Join(dir, name)
		if content, _ := disk.ReadFile(path); len(content) > 0 {
			files[path] = string(content)
		}
		maps.Copy(files, contentsOf(disk, path))
	}
	return files
}

func TestPairOfEarlierReleaseSwitches(t *testing.T) {
	withEachReleaseSince(t, "0.2.0", inBubble(func(t *testing.T, r storedRelease) {
		nodes := r.start(t, "pair", 2)
		active, standby := nodes[0], nodes[1]
		produce(t, client(t, active), "plain", "f")
		testwait.NoError(t, func() error {
			_, err := operations.AskLink(t.Context(), target(t, standby), operations.LinkRequest{Op: "switch", Name: "pair", HoldMillis: 20_000})
			return err
		})
		successor := client(t, standby, kgo.TransactionalID("e")) // it aborts the open transaction
		err := successor.BeginTransaction()
		produce(t, successor, "plain", "g")
		if err = errors.Join(err, successor.EndTransaction(t.Context(), kgo.TryCommit)); err != nil {
			t.Fatal(err)
		}
		expectCommittedValues(t, standby, "plain", "c", "d", "f", "g")
		awaitReadersAt(t, standby, "plain", 3)
	}))
}

func TestInterruptedReturnOfEarlierReleaseIsFinished(t *testing.T) {
	withEachReleaseSince(t, "0.8.0", inBubble(func(t *testing.T, r storedRelease) {
		nodes := r.start(t, "return", 2)
		if _, err := operations.LinkBack(t.Context(), target(t, nodes[1]), operations.LinkRequest{Name: "old"}, nil); err != nil {
			t.Fatal(err)
		}
		want := make([]string, 5000)
		for i := range want {
			want[i] = fmt.Sprint(i)
		}
		expectCommittedValues(t, nodes[0], "orders", want...)
		awaitReadersAt(t, nodes[0], "orders", int64(len(want)-5))
	}))
}

const fixtureWarehouse = "s3://bucket/lake"

// startServices starts the node of the fixture "services" on free ports, with the objects of its warehouse in a directory.
func startServices(t *testing.T, r storedRelease) *icebergTest {
	w := newIcebergTest(t)
	disk, _ := r.node(t, "services", 1)
	settings := append([]string{"log.dirs=1/data", "listeners=PLAINTEXT://127.0.0.1:0", "cluster.listener=127.0.0.1:0"}, withRegistry...)
	if r.level >= controller.DeliveryDelayLevel {
		w.warehouse = r.objects(t, "services", "warehouse")
		settings = append(settings, "iceberg.warehouse.url="+fixtureWarehouse)
	}
	cfg, _, err := config.Load(config.Sources{Set: settings})
	w.check(err)
	e := env.System()
	e.FS = disk
	ctx := storehook.With(t.Context(), func(_ string, o objstore.Options) (*objstore.Store, error) {
		return objstore.Open("file://"+w.warehouse, o)
	})
	n, err := startWith(ctx, node.Options{Config: cfg, Env: e, Logger: slog.New(slog.NewTextHandler(testLog{t}, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	w.check(err)
	t.Cleanup(func() { stopNode(t, n) })
	w.use(n)
	return w
}

func TestSchemaOfEarlierReleaseIsServed(t *testing.T) {
	withEachReleaseSince(t, "0.3.0", func(t *testing.T, r storedRelease) {
		startServices(t, r).api().awaitText("GET /schema-registry/subjects/typed-value/versions/1/schema", `"name":"n"`)
	})
}

func TestRecordsInBackoffOfEarlierReleaseAreRedelivered(t *testing.T) {
	withEachReleaseSince(t, "0.4.0", func(t *testing.T, r storedRelease) {
		w := startServices(t, r)
		alter := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.redelivery.backoff.ms", Value: new("0")}},
		}}}
		_, err := alter.RequestWith(t.Context(), w.client)
		w.check(err)
		produce(t, w.client, "t", "e")
		worker := client(t, w.node, kgo.ShareGroup("g"), kgo.ConsumeTopics("t"), kgo.FetchMaxWait(100*time.Millisecond))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var got []string
		for len(got) < 3 && ctx.Err() == nil {
			worker.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				got = append(got, fmt.Sprint(string(r.Value), r.DeliveryCount()))
				r.Ack(kgo.AckAccept)
			})
		}
		if slices.Sort(got); !slices.Equal(got, []string{"a2", "c2", "e1"}) {
			t.Errorf("the records and their delivery counts are %q", got)
		}
	})
}

func TestIcebergTablesOfEarlierReleaseContinue(t *testing.T) {
	withEachReleaseSince(t, "0.4.0", func(t *testing.T, r storedRelease) {
		w := startServices(t, r)
		w.alter("iceberg.commit.interval.ms", "100")
		w.expect("abcde")
		produce(t, w.client, "typed", schemaOne, "no schema")
		w.api().awaitText("GET /v1/iceberg?topics=typed", `"records":2,`)
		w.api().awaitText("GET /v1/iceberg?topics=typed", `"deadLetters":2,`)
		w.api().must("POST /v1/topics/typed/iceberg:replay", "")
		w.api().awaitText("GET /v1/iceberg?topics=typed", `"rejected":2`)
	})
}
