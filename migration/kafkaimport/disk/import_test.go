package disk

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
)

const (
	metadataSegment  = "/k/a/__cluster_metadata-0/00000000000000000000.log"
	metadataSnapshot = "/k/a/__cluster_metadata-0/00000000000000000004-0000000001.checkpoint"
)

type change = func(kafka.Files)

func set(path string, data []byte) change { return func(f kafka.Files) { f[path] = data } }
func flip(path string, fromEnd int) change {
	return func(f kafka.Files) { f[path][len(f[path])-fromEnd] ^= 1 }
}
func resize(path string, by int) change {
	return func(f kafka.Files) { f[path] = append(f[path], make([]byte, max(by, 0))...)[:len(f[path])+by] }
}
func replace(path, old, text string) change {
	return func(f kafka.Files) { f[path] = bytes.Replace(f[path], []byte(old), []byte(text), 1) }
}
func remove(prefix string) change {
	return func(f kafka.Files) {
		maps.DeleteFunc(f, func(path string, _ []byte) bool { return strings.HasPrefix(path, prefix) })
	}
}

func killed(f kafka.Files) {
	delete(f, "/k/b/"+cleanFile)
	f["/k/b/"+recoveryPointsFile] = []byte("0\n1\norders 0 3\n")
}

func changed(changes ...change) kafka.Files {
	f := stoppedKafka()
	for _, c := range changes {
		c(f)
	}
	return f
}

func TestLogsAreRecoveredAsKafkaDoes(t *testing.T) {
	compacted := slices.Concat(batch(1, 7, "b"), stoppedKafka()[file(2, ".log")])
	old, err := kafkaproto.DownConvert(slices.Concat(batch(0, -1, "a"), batch(1, -1, "b")), 1)
	check(t, err)
	for _, c := range []struct {
		name  string
		files kafka.Files
		want  string
	}{
		{"stopped", changed(), whole},
		{"killed", changed(killed, remove(file(2, ".txnindex")), remove(file(6, ".snapshot"))), whole},
		{"zeros", changed(killed, resize(file(4, ".log"), 5000)), whole},
		{"a cut batch", changed(killed, resize(file(4, ".log"), -1)), "0:a 1:b 2:c 4:e end=5 aborted=1-3"},
		{"a broken marker", changed(killed, flip(file(2, ".log"), 1)), "0:a 1:b 2:c end=3 open=1"},
		{"no index", changed(remove(file(2, ".index")), remove(file(2, ".txnindex"))), whole},
		{"a wrong index", changed(set(file(4, ".index"), kafka.Fields(int32(1), int32(33)))), whole},
		{"an index beyond the end", changed(set(file(4, ".index"), kafka.Fields(int32(1), int32(9999)))), whole},
		{"a cut index of transactions", changed(resize(file(2, ".txnindex"), -1)), whole},
		{"snapshots with wrong CRCs", changed(flip(file(6, ".snapshot"), 1), flip(file(2, ".snapshot"), 1)), whole},
		{"no topic id", changed(killed, remove(orders+"/"+topicIDFile)), whole},
		{"a finished compaction", changed(set(file(0, ".log.swap"), compacted)), strings.TrimPrefix(whole, "0:a ")},
		{"an unfinished compaction", changed(set(file(0, ".log.swap"), compacted), set(file(0, ".index.cleaned"), nil)), whole},
		{"a log start", changed(set("/k/b/"+startsFile, []byte("0\n1\norders 0 5\n"))), "5:f end=6 open=5"},
		{"a log start behind the end", changed(set("/k/b/"+startsFile, []byte("0\n1\norders 0 9\n"))), "end=9"},
		{"a damaged checkpoint", changed(killed, resize("/k/b/"+recoveryPointsFile, -3)), whole},
		{"old messages", changed(set(file(0, ".log"), old)), whole},
		{"metadata with zeros", changed(resize(metadataSegment, 100)), whole},
		{"metadata in a snapshot", changed(remove(metadataSegment), set(metadataSnapshot, kafka.Snapshot(metadata()...))), whole},
		{"a broken snapshot of metadata", changed(set(metadataSnapshot, kafka.Snapshot(metadata()...)), flip(metadataSnapshot, 1)), whole},
	} {
		t.Run(c.name, func(t *testing.T) {
			l, f := layoutWith(t, c.files)
			_, err := l.Import(ImportOptions{DryRun: true})
			check(t, err)
			sameFiles(t, filesIn(f, "/k"), c.files)
			if got := imported(t, l, ImportOptions{}); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
			sameFiles(t, filesIn(f, l.dirs...), c.files)
		})
	}
}

func TestRefusalsComeBeforeAnythingIsWritten(t *testing.T) {
	for why, files := range map[string]kafka.Files{
		"/k/b is missing":                   changed(remove("/k/b")),
		"/k/b belongs to node 2":            changed(replace("/k/b/"+metaFile, "node.id=1", "node.id=2")),
		"/k/b belongs to cluster other":     changed(replace("/k/b/"+metaFile, "the-cluster", "other")),
		"one is a copy":                     changed(set("/k/b/"+metaFile, stoppedKafka()["/k/a/"+metaFile])),
		"with ZooKeeper":                    changed(replace("/k/a/"+metaFile, "version=1", "version=0")),
		"add it to log.dirs":                changed(func(f kafka.Files) { f.AddMetadata("/k/a", metadata(kafka.Broker(1, 8, "/k/c"))...) }),
		"record of type 77":                 changed(func(f kafka.Files) { f.AddMetadata("/k/a", metadata(kafka.Record(77))...) }),
		"orders-0 is missing from log.dirs": changed(remove(orders)),
		"orders-0 is in both":               changed(set("/k/a/orders-0/"+epochsFile, nil)),
		"__cluster_metadata-0 is missing":   changed(remove("/k/a/__")),
		"is damaged at offset 2":            changed(replace(metadataSegment, "orders", "orderz")),
		"is damaged at offset 0":            changed(remove(metadataSegment), set(metadataSnapshot, []byte("broken"))),
		"is in the way":                     changed(set("/k/b.streambus/mine", nil)),
	} {
		l, f := layoutWith(t, files)
		_, err := l.Import(ImportOptions{})
		refused(t, err, why)
		sameFiles(t, filesIn(f, "/k"), files)
	}
}

func TestWhatCannotBeLinkedCanBeCopied(t *testing.T) {
	for why, failure := range map[string]error{"another mount": syscall.EXDEV, "another user": syscall.EPERM} {
		l, f := layoutWith(t, changed())
		f.link = func(from, _ string) error { return map[bool]error{true: failure}[strings.HasPrefix(from, orders)] }
		_, err := l.Import(ImportOptions{})
		refused(t, err, why)
		f.SetUsage(100, 1<<40)
		_, err = l.Import(ImportOptions{Copy: true})
		refused(t, err, "free up disk space")
		sameFiles(t, filesIn(f, "/k"), changed())
		if f.SetUsage(1<<40, 1<<40); imported(t, l, ImportOptions{Copy: true}) != whole {
			t.Error("the copy is not whole")
		}
	}
}

func TestAnImportThatFailsAtAnyMomentCanBeRepeated(t *testing.T) {
	for _, full := range []bool{false, true} {
		for n, failed := int64(1), true; failed; n++ {
			l, f := layoutWith(t, changed())
			f.full = full
			f.failFrom(n)
			_, err := l.Import(ImportOptions{})
			f.failFrom(0)
			if failed = err != nil; failed {
				if im, _ := l.Open(); im != nil {
					t.Fatalf("change %d failed, and a node would start", n)
				}
			}
			sameFiles(t, filesIn(f, l.dirs...), changed())
			if got := imported(t, l, ImportOptions{}); got != whole {
				t.Fatalf("after change %d: %s", n, got)
			}
			if names, _ := f.List("/k"); len(names) != 4 {
				t.Fatalf("after change %d there are %q", n, names)
			}
		}
	}
}

func TestAServedImportIsReplacedOnlyAfterKafkaHasRun(t *testing.T) {
	l, f := layoutWith(t, changed())
	imported(t, l, ImportOptions{})
	serve(t, l, func(im *Imported, _ *log.Log) {
		check(t, im.Joined())
		_, err := l.Import(ImportOptions{})
		refused(t, err, "/k/a/.lock is locked")
	})
	_, err := l.Import(ImportOptions{})
	refused(t, err, "imported already")
	check(t, changed(func(f kafka.Files) { f.AddMetadata("/k/a", metadata(kafka.Broker(1, 8, "/k/b"))...) }).Write(f))
	_, err = l.Open()
	refused(t, err, "Kafka has run")
	_, err = l.Finish(FinishOptions{})
	refused(t, err, "Kafka has run")
	imported(t, l, ImportOptions{})
	if names, _ := f.List("/k"); len(names) != 6 {
		t.Errorf("the earlier directories were not set aside: %q", names)
	}
}

func TestFinishRemovesOnlyKafkasFilesAlsoOnAMountPoint(t *testing.T) {
	l, f := layoutWith(t, changed(set("/k/a/notes-1", nil)))
	f.link = func(_, to string) error { return map[bool]error{true: syscall.EXDEV}[strings.HasPrefix(to, "/k/b.")] }
	imported(t, l, ImportOptions{})
	answer := errors.New("not confirmed")
	o := FinishOptions{Confirm: func(*Finished) error { return answer }, Progress: func(int64, int64) {}}
	_, err := l.Finish(o)
	refused(t, err, "has never run on")
	serve(t, l, func(im *Imported, _ *log.Log) { check(t, im.Joined()) })
	_, err = l.Finish(o)
	refused(t, err, "not confirmed")
	answer = nil
	for n := int64(1); err != nil && n < 1000; n++ {
		f.failFrom(n)
		_, err = l.Finish(o)
	}
	f.failFrom(0)
	check(t, err)
	left := filesIn(f, l.dirs...)
	remove("/k/b" + insideSuffix(2))(left)
	sameFiles(t, left, kafka.Files{"/k/a/notes-1": nil})
	check(t, changed().Write(f))
	_, err = l.Finish(o)
	refused(t, err, "another Kafka")
	serve(t, l, func(_ *Imported, partition *log.Log) {
		if got := describe(t, partition); got != whole {
			t.Error(got)
		}
	})
}
