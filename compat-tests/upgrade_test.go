package compat

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// previous is the only earlier release whose nodes work together with those of this one. Its data directories open here, and the other way
// round until streambus.version is raised above its level, which is the highest that it supports.
var previous = struct {
	name, commit string
	level        int
}{"0.10.0", "781f5e0e", 9}

// newestLevel is this release's highest streambus.version.
const newestLevel = 10

// programBefore builds the previous release.
func programBefore(t testing.TB) string {
	t.Helper()
	notKafka(t)
	binary, err := buildCommit(previous.commit)
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

var buildRelease sync.Mutex

// buildCommit compiles a release from the repository's history, once for each commit and machine. It uses the Makefile's flags, so the build cache
// already has every package that has not changed since.
func buildCommit(short string) (binary string, err error) {
	commit, err := exec.Command("git", "rev-parse", "--verify", "--quiet", short+"^{commit}").Output()
	if err != nil {
		return "", fmt.Errorf("this clone lacks commit %s, which the test builds: fetch the whole history (git fetch --unshallow)", short)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	dir := filepath.Join(cache, "streambus-tests")
	binary = filepath.Join(dir, "streambus-"+strings.TrimSpace(string(commit)))
	buildRelease.Lock()
	defer buildRelease.Unlock()
	if _, err := os.Stat(binary); err == nil {
		return binary, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	source, err := os.MkdirTemp("", "streambus-release")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(source)
	built := fmt.Sprintf("%s.%d", binary, os.Getpid())
	defer os.Remove(built)
	for _, command := range []string{
		`git -C "$(git rev-parse --show-toplevel)" archive "` + short + `" | tar -x -C "$SOURCE"`,
		`cd "$SOURCE" && CGO_ENABLED=0 go build -buildvcs=false -trimpath -gcflags=all=-dwarf=false -o "$BUILT" ./cmd/streambus`,
		`mv "$BUILT" "$BINARY"`, // atomic, because another process may build it too
	} {
		build := exec.Command("sh", "-c", command)
		build.Env = append(os.Environ(), "SOURCE="+source, "BUILT="+built, "BINARY="+binary)
		if out, err := build.CombinedOutput(); err != nil {
			return "", fmt.Errorf("building commit %s: %s: %w\n%s", short, command, err, lastBytes(out, 4000))
		}
	}
	return binary, nil
}

// feature runs `streambus feature` and returns what it prints.
func feature(t testing.TB, sys system, args ...string) (string, error) {
	t.Helper()
	out, err := exec.Command(program, append([]string{"feature", "-b", sys.bootstrap()}, args...)...).CombinedOutput()
	return string(out), err
}

// TestUpgradeAndRollbackUnderLoad takes a cluster of the previous release to this one, back, and up again, node by node, under a producer
// and a group. Then it raises the level of the cluster. No client sees an error, and no record is lost, doubled or out of order.
func TestUpgradeAndRollbackUnderLoad(t *testing.T) {
	parallel(t)
	before := programBefore(t)
	c := newCluster(t, nil, twoInSync...)
	for _, b := range c.nodes {
		b.program = before
	}
	c.start()
	const partitions = 3
	createTopic(t, c, "history", partitions)
	producer := startLoad(t, c, "franz-go", "producer", "history", partitions, 500, 0)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	group := newRollingLoad(t, c, clientNamed(t, "franz-go"))
	running.Go(func() { group.run(ctx) })

	// Each mix of releases gets a batch that the leader packs.
	createTopic(t, c, "packable", 1)
	packable := openClient(t, c, append(backSoon, kgo.DefaultProduceTopic("packable"), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	value := strings.Repeat("packable ", 1000)

	replace := func(b *broker, with, name string) {
		b.stop()
		b.program = with
		b.start()
		c.whole()
		group.waitProgress(fmt.Sprintf("with node %d of the release %s", b.id, name), 2)
		noError(t, packable.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr())
		if !hasPacked("packable", c.nodes...) {
			t.Errorf("with node %d of the release %s, no batch is packed", b.id, name)
		}
	}
	for _, b := range c.nodes {
		if previous.level < newestLevel {
			if out, err := feature(t, c, "upgrade", fmt.Sprint("streambus.version=", previous.level+1)); err == nil {
				t.Errorf("a level was raised while nodes don't support it: %s", out)
			}
		}
		replace(b, program, "after")
	}
	for _, b := range c.nodes {
		replace(b, before, "before")
	}
	for _, b := range c.nodes {
		replace(b, program, "after")
	}
	if out, err := feature(t, c, "upgrade", "streambus.version", "metadata.version"); err != nil {
		t.Fatalf("raising the level: %v: %s", err, out)
	}
	if out, err := feature(t, c, "describe", "-o", "json"); err != nil || !strings.Contains(strings.Join(strings.Fields(out), ""), fmt.Sprint(`"name":"streambus.version","level":`, newestLevel)) {
		t.Errorf("%v: %s", err, out)
	}
	replace(c.nodes[0], program, "after, at the new level")
	if previous.level < newestLevel {
		c.nodes[1].stop()
		refusesToStart(t, c.nodes[1])
		c.whole()
	}

	producer.stop()
	close(group.enough)
	group.waitEnd()
	group.check()
	checkTopic(t, c, "history", make([]int64, partitions), []*load{producer})
	for r := range records(t, c, "packable", endOffsets(t, c, "packable", 1)) {
		if string(r.Value) != value || arrivedPacked(r) {
			t.Errorf("offset %d of packable is not as it was sent", r.Offset)
		}
	}
	c.verify()
}

// TestDataDirectoriesOpenInBothReleases writes to one directory by the two programs in turn. Each finds all that the other has written.
func TestDataDirectoriesOpenInBothReleases(t *testing.T) {
	parallel(t)
	before := programBefore(t)
	b := newBroker(t)
	programs := []struct {
		name, path string // for this release, name is log.wal.io
		end        func()
	}{
		{"before", before, b.kill9}, {"buffered", program, b.stop}, {"before", before, b.kill9},
		{"direct", program, b.kill9}, {"before", before, b.stop}, {"direct", program, b.stop}, {"before", before, b.stop},
		{"buffered", program, b.kill9}, {"direct", program, b.kill9}, {"buffered", program, b.stop},
	}
	want := 0
	for turn, p := range programs {
		b.program, b.flags = p.path, nil
		if p.path == program && runtime.GOOS == "linux" {
			b.flags = []string{"--set", "log.wal.io=" + p.name}
		}
		b.start()
		if turn == 0 {
			createTopic(t, b, "kept", 1, "retention.ms", "-1", "compression.type", "zstd")
		}
		admin := kadm.NewClient(openClient(t, b))
		if turn > 0 {
			offsets, err := admin.FetchOffsets(t.Context(), "readers")
			if o, ok := offsets.Lookup("kept", 0); err != nil || !ok || o.At != int64(want) {
				t.Errorf("turn %d, %s: committed %+v, want %d (%v)", turn, p.name, o, want, err)
			}
		}
		if p.path == program { // the release before has to read over what it does not know
			if out, err := streambus(t, b, "cluster", "drain", "1", "--for-restart"); err != nil {
				t.Errorf("turn %d: %v: %s", turn, err, out)
			}
		}
		producer := openClient(t, b, kgo.DefaultProduceTopic("kept"))
		for i := range 500 {
			producer.Produce(t.Context(), &kgo.Record{Value: fmt.Appendf(nil, "%d", want+i)}, func(_ *kgo.Record, err error) {
				if err != nil {
					t.Errorf("turn %d, %s: %v", turn, p.name, err)
				}
			})
		}
		if err := producer.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		want += 500
		createTopic(t, b, fmt.Sprintf("turn-%d", turn), 2)
		commit := kadm.Offsets{}
		commit.AddOffset("kept", 0, int64(want), -1)
		if err := admin.CommitAllOffsets(t.Context(), "readers", commit); err != nil {
			t.Fatal(err)
		}
		found := 0
		for r := range records(t, b, "kept", []int64{int64(want)}) {
			if string(r.Value) != fmt.Sprint(found) {
				t.Fatalf("turn %d, %s: offset %d has %q", turn, p.name, r.Offset, r.Value)
			}
			found++
		}
		topics, err := admin.ListTopics(t.Context())
		if err != nil || found != want || len(topics) != turn+2 {
			t.Errorf("turn %d, %s: %d records, want %d; topics %v, %v", turn, p.name, found, want, topics.Names(), err)
		}
		p.end()
	}
	verifyDirectory(t, b.dir)
}

// TestEarlierReleaseStartsOnlyAtALevelItSupports gives an old program a new cluster's directory. Above its level it must exit with the reason, and
// leave the directory usable.
func TestEarlierReleaseStartsOnlyAtALevelItSupports(t *testing.T) {
	parallel(t)
	b := startBroker(t)
	createTopic(t, b, "kept", 1)
	b.stop()
	if previous.level < newestLevel {
		refusesToStart(t, b)
	} else {
		b.program = programBefore(t)
		b.start()
	}
	if ends := endOffsets(t, b, "kept", 1); len(ends) != 1 {
		t.Errorf("%v", ends)
	}
}

// TestNodesJoinAMixedQuorum has an old node join a new leader, which stores its pending role in the log. Old nodes then replay that log and
// lead it, and a new node joins them.
func TestNodesJoinAMixedQuorum(t *testing.T) {
	parallel(t)
	before := programBefore(t)
	first := newBroker(t)
	run := func(b *broker, with string, voters int) {
		b.program = with
		b.start()
		eventually(t, fmt.Sprintf("%d voters after the start of node %d", voters, b.id), func() bool { return countVoters(b) == voters })
	}
	joiner := func(id int) *broker {
		return prepareBroker(t, id, "--node-id", fmt.Sprint(id), "--join", first.cluster)
	}
	run(first, before, 1)
	first.stop()
	run(first, program, 1)
	run(joiner(2), before, 2)
	first.kill9()
	run(first, before, 2)
	run(joiner(3), program, 3)
}

// countVoters returns 0 if the node cannot describe the metadata quorum.
func countVoters(b *broker) int {
	w, err := dialWire(b.addr)
	if err != nil {
		return 0
	}
	defer w.close()
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	resp, err := w.ask(req)
	if err != nil {
		return 0
	}
	for _, topic := range resp.(*kmsg.DescribeQuorumResponse).Topics {
		for _, p := range topic.Partitions {
			return len(p.CurrentVoters)
		}
	}
	return 0
}

// refusesToStart tries an old program on a node that is stopped, and then starts this release.
func refusesToStart(t *testing.T, b *broker) {
	t.Helper()
	b.program = programBefore(t)
	b.exec()
	select {
	case <-b.process.Exited():
	case <-time.After(readyWithin):
		t.Fatal("a program that can't read the metadata goes on")
	}
	// Without such an event, it gets as far as its registration.
	if text := b.logText(); !strings.Contains(text, "upgrade this node") && !strings.Contains(text, "does not support finalized version") {
		t.Errorf("it ended without the reason:\n%s", lastBytes([]byte(text), 2000))
	}
	b.program = program
	b.start()
}
