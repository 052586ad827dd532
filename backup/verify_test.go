package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

// writeRounds writes empty rounds of one node straight into a directory, and returns the names of their chunks.
func writeRounds(t testing.TB, dir string, rounds int) (names []string) {
	t.Helper()
	data := filepath.Join(dir, "C"+dataFolder)
	for _, d := range []string{data, filepath.Join(dir, "C"+metadataFolder), filepath.Join(dir, clustersFolder)} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	const step = 10_000
	image, _, err := controller.NewImage().Replay([]controller.Event{&controller.ClusterCreated{ClusterID: "C"}})
	if err != nil {
		t.Fatal(err)
	}
	metadata, err := encodeMetadata(image, nil)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{filepath.Join("C"+metadataFolder, timeName(step)): metadata, clustersFolder + "C": []byte("\n")}
	for i := 1; i <= rounds; i++ {
		at := kafkaproto.Timestamp(i * step)
		b := builder{previous: at - step, pieces: []piece{{Whole: i == 1, Length: 3, Sum: 0x364b3fb7}}, data: []byte("abc")}
		chunk, err := b.bytes(nil)
		if err != nil {
			t.Fatal(err)
		}
		name := chunkName("C", at, 1, 0, true)
		files[name], names = chunk, append(names, name)
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return names
}

func verifyDir(t testing.TB, dir string) Verified {
	t.Helper()
	s, err := objstore.Open("file://"+dir, objstore.Options{Env: env.System()})
	if err != nil {
		t.Fatal(err)
	}
	v, err := VerifyAll(t.Context(), s, nil, false, func(int64) {})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestVerifyNamesWhatIsMissingOrCut(t *testing.T) {
	dir := t.TempDir()
	names := writeRounds(t, dir, 100)
	if v := verifyDir(t, dir); len(v.Problems) > 0 || v.Chunks != 100 {
		t.Fatalf("%+v", v)
	}
	damage(t, dir, names)
	v := verifyDir(t, dir)
	if len(v.Problems) != 2 || !strings.HasPrefix(v.Problems[0], strings.TrimSuffix(names[30], "-000000.end")) || !strings.HasPrefix(v.Problems[1], names[60]) {
		t.Errorf("%q", v.Problems)
	}
}

// damage deletes a chunk and cuts another one.
func damage(t testing.TB, dir string, names []string) {
	t.Helper()
	if err := os.Remove(filepath.Join(dir, names[30])); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(filepath.Join(dir, names[60]), 95); err != nil {
		t.Fatal(err)
	}
}

// BenchmarkVerify looks for a deleted and a truncated chunk among 100,000.
func BenchmarkVerify(b *testing.B) {
	dir := b.TempDir()
	damage(b, dir, writeRounds(b, dir, 100_000))
	for b.Loop() {
		if v := verifyDir(b, dir); len(v.Problems) != 2 {
			b.Fatalf("%q", v.Problems)
		}
	}
}

func TestVerifyNamesTheLastRoundBeforeAStart(t *testing.T) {
	dir := t.TempDir()
	names := writeRounds(t, dir, 3)
	store, err := objstore.Open("file://"+dir, objstore.Options{Env: env.System()})
	if err != nil {
		t.Fatal(err)
	}
	image, _, err := controller.NewImage().Replay([]controller.Event{&controller.ClusterCreated{ClusterID: "C"}})
	if err != nil {
		t.Fatal(err)
	}
	for _, node := range []int32{1, 2} { // the second one is new
		w := NewWriter(Options{
			Env: env.System(), Store: store, NodeID: node, Interval: 10 * time.Second, Image: func() *controller.Image { return image }, Leads: func() bool { return false },
		})
		if err := w.round(t.Context(), timeOf(60_000)); err != nil {
			t.Fatal(err)
		}
	}
	if v := verifyDir(t, dir); len(v.Problems) > 0 || v.Chunks != 5 {
		t.Fatalf("%+v", v)
	}
	if err := os.Remove(filepath.Join(dir, names[2])); err != nil {
		t.Fatal(err)
	}
	if v := verifyDir(t, dir); len(v.Problems) != 1 || !strings.HasPrefix(v.Problems[0], strings.TrimSuffix(names[2], "-000000.end")) {
		t.Errorf("%q", v.Problems)
	}
}

func TestTimelineWithoutRestorePoint(t *testing.T) {
	dir := t.TempDir()
	store, err := objstore.Open("file://"+dir, objstore.Options{Env: env.System()})
	if err == nil {
		_, err = store.Put(t.Context(), clustersFolder+"C.0123456789abcdef", strings.NewReader("\n"), objstore.Absent)
	}
	if err != nil {
		t.Fatal(err)
	}
	expect := func(name string, lifetime time.Duration, problems, warnings int) {
		if err := timeline.Write(t.Context(), store, timeline.Descriptor{Cluster: "C", ID: "0123456789abcdef", Heartbeat: time.Now().Add(lifetime)}); err != nil {
			t.Fatal(err)
		}
		if v := verifyDir(t, dir); len(v.Problems) != problems || len(v.Warnings) != warnings {
			t.Errorf("%s: %+v", name, v)
		}
	}
	expect("the only timeline", 0, 1, 0)
	writeRounds(t, dir, 3)
	expect("short-lived", 0, 0, 1)
	expect("long-lived", time.Hour, 1, 0)
}

func TestEncryptedBackupWithoutKeyIsOneProblem(t *testing.T) {
	s := newPointStore(t)
	key := testKey(t, strings.Repeat("made-up-", 8))
	data, err := encodeMetadata(s.image, key)
	s.check(err)
	s.bucket.Poke("C"+metadataFolder+timeName(onDay(1)), data)
	s.bucket.Poke(clustersFolder+"C", []byte("\n"))
	for _, node := range []int32{1, 2} {
		data, err := (&builder{pieces: []piece{roundSummary{metadata: onDay(1), oldest: onDay(1)}.piece()}}).bytes(key)
		s.check(err)
		s.bucket.Poke(chunkName("C", onDay(1), node, 0, true), data)
	}
	if problems := s.verify().Problems; len(problems) != 1 || !strings.Contains(problems[0], "is encrypted, and was not verified: pass --key-file") {
		t.Errorf("%q", problems)
	}
}
