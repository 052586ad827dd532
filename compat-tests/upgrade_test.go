package compat

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// releases are the commits of earlier releases, the oldest first: their nodes work together with those of this one, and their data
// directories open here, and the other way round until streambus.version is raised.
var releases = []string{"f43de9e", "b2d3a3e"}

// withEachRelease runs a test with the program of each of them.
func withEachRelease(t *testing.T, test func(t *testing.T, before string)) {
	notKafka(t)
	for _, release := range releases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			test(t, programOf(t, release))
		})
	}
}

var buildRelease sync.Mutex

// programBefore builds the release before this one.
func programBefore(t testing.TB) string { return programOf(t, releases[len(releases)-1]) }

// programOf builds a release from the repository's history, once for each commit and machine.
func programOf(t testing.TB, release string) string {
	t.Helper()
	buildRelease.Lock()
	defer buildRelease.Unlock()
	commit, err := exec.Command("git", "rev-parse", "--verify", "--quiet", release+"^{commit}").Output()
	if err != nil {
		t.Fatalf("this clone lacks commit %s, the release before, which the test builds: fetch the whole history (git fetch --unshallow)", release)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	dir := filepath.Join(cache, "streambus-tests")
	binary := filepath.Join(dir, "streambus-"+strings.TrimSpace(string(commit)))
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	source := t.TempDir()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	built := fmt.Sprintf("%s.%d", binary, os.Getpid())
	defer os.Remove(built)
	for _, command := range []string{
		`git -C "$(git rev-parse --show-toplevel)" archive "` + release + `" | tar -x -C "$SOURCE"`,
		`cd "$SOURCE" && go build -o "$BUILT" ./cmd/streambus`,
		`mv "$BUILT" "$BINARY"`, // whole or not at all, whoever else builds it
	} {
		build := exec.Command("sh", "-c", command)
		build.Env = append(os.Environ(), "SOURCE="+source, "BUILT="+built, "BINARY="+binary)
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("building the release before: %s: %v\n%s", command, err, lastBytes(out, 4000))
		}
	}
	return binary
}

// feature runs `streambus feature` and returns what it prints.
func feature(t testing.TB, sys system, args ...string) (string, error) {
	t.Helper()
	out, err := exec.Command(program, append([]string{"feature", "-b", sys.bootstrap()}, args...)...).CombinedOutput()
	return string(out), err
}

// TestUpgradeAndBackUnderLoad takes a cluster of the release before to this one, back, and up again, node by node, under a producer
// and a group. Then it raises the level of the cluster. No client sees an error, and no record is lost, doubled or out of order.
func TestUpgradeAndBackUnderLoad(t *testing.T) { withEachRelease(t, upgradeAndBackUnderLoad) }

func upgradeAndBackUnderLoad(t *testing.T, before string) {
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

	replace := func(b *broker, with, name string) {
		b.stop()
		b.program = with
		b.start()
		c.whole()
		group.waitProgress(fmt.Sprintf("with node %d of the release %s", b.id, name), 2)
	}
	for _, b := range c.nodes {
		if out, err := feature(t, c, "upgrade", "streambus.version=3"); err == nil {
			t.Errorf("a level was raised while nodes don't support it: %s", out)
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
	if out, err := feature(t, c, "describe", "-o", "json"); err != nil || !strings.Contains(strings.Join(strings.Fields(out), ""), `"name":"streambus.version","level":4`) {
		t.Errorf("%v: %s", err, out)
	}
	replace(c.nodes[0], program, "after, at the new level")
	c.nodes[1].stop()
	refusesToStart(t, c.nodes[1], before)
	c.whole()

	producer.stop()
	close(group.enough)
	group.waitEnd()
	group.check()
	checkTopic(t, c, "history", make([]int64, partitions), []*load{producer})
	c.verify()
}

// TestDataDirectoriesOpenInBothReleases writes to one directory by the two programs in turn. Each finds all that the other has written.
func TestDataDirectoriesOpenInBothReleases(t *testing.T) {
	withEachRelease(t, dataDirectoriesOpenInBothReleases)
}

func dataDirectoriesOpenInBothReleases(t *testing.T, before string) {
	b := newBroker(t)
	programs := []struct{ name, path string }{{"before", before}, {"after", program}, {"before", before}, {"after", program}}
	want := 0
	for turn, p := range programs {
		b.program = p.path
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
		if turn%2 == 0 {
			b.kill9()
		} else {
			b.stop()
		}
	}
	verifyDirectory(t, b.dir)
}

// TestTheReleaseBeforeDoesNotStartAtANewLevel: once the level is raised, an old program must say why it ends, and change nothing.
func TestTheReleaseBeforeDoesNotStartAtANewLevel(t *testing.T) {
	withEachRelease(t, theReleaseBeforeDoesNotStartAtANewLevel)
}

func theReleaseBeforeDoesNotStartAtANewLevel(t *testing.T, before string) {
	b := startBroker(t)
	createTopic(t, b, "kept", 1)
	b.stop()
	refusesToStart(t, b, before)
	if ends := endOffsets(t, b, "kept", 1); len(ends) != 1 {
		t.Errorf("%v", ends)
	}
}

// refusesToStart tries an old program on a node that is stopped, and then starts this release.
func refusesToStart(t *testing.T, b *broker, before string) {
	t.Helper()
	b.program = before
	b.exec()
	select {
	case <-b.exited:
	case <-time.After(readyWithin):
		t.Fatal("a program that can't read the metadata goes on")
	}
	if text := b.logText(); !strings.Contains(text, "this program is too old for it") {
		t.Errorf("it ended without the reason:\n%s", lastBytes([]byte(text), 2000))
	}
	b.program = program
	b.start()
}
