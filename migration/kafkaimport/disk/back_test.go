package disk

import (
	"cmp"
	"strings"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
)

func appendAt(l *log.Log, offset kafkaproto.Offset) error {
	return appendBatch(l, kafka.Batch(offset, 9, -1, []byte("new")))
}

func appendBatch(l *log.Log, batch []byte) error {
	written := make(chan error, 1)
	_, err := l.Append(log.Append{Data: batch, Follower: true, Origin: log.OriginReplication, Done: func(err error) { written <- err }})
	if err != nil {
		return err
	}
	return <-written
}

// goBack returns whether it came as far as Place.
func goBack(t *testing.T, im *Imported, l *log.Log) (placing bool, err error) {
	image, err := im.Image()
	check(t, err)
	back, err := im.PlanBack(image, image, func(kafkaproto.TopicPartition) *log.Log { return l })
	check(t, err)
	if err := cmp.Or(im.DiscardStaged(), back.Stage(t.Context(), func(int64) {})); err != nil {
		return false, err
	}
	return true, back.Place()
}

// The rollback fails at its first change, then at its second, and so on, each time on what the attempt before has left. What Kafka would have
// then is seen by an import of a copy.
func TestTheWayBackCanFailAtAnyMomentAndBeRepeated(t *testing.T) {
	for _, c := range []struct {
		name       string
		files      kafka.Files
		work       func(*log.Log) error
		kept, want string
	}{
		{"nothing new", changed(), func(*log.Log) error { return nil }, whole, whole},
		{"new records", changed(), func(l *log.Log) error { return appendAt(l, 6) }, "0:a 1:b 2:c 4:e 5:f ", "0:a 1:b 2:c 4:e 5:f 6:new end=7 aborted=1-3 open=5"},
		{
			"zeros at Kafka's end", changed(killed, resize(file(4, ".log"), 99)), func(l *log.Log) error { return appendAt(l, 6) },
			"0:a 1:b 2:c 4:e 5:f ", "0:a 1:b 2:c 4:e 5:f 6:new end=7 aborted=1-3 open=5",
		},
		{"truncated", changed(), func(l *log.Log) error { return cmp.Or(l.Truncate(3), appendAt(l, 3)) }, "0:a 1:b 2:c ", "0:a 1:b 2:c 3:new end=4 open=1"},
		{"only truncated", changed(), func(l *log.Log) error { return l.Truncate(5) }, "0:a 1:b 2:c 4:e ", "0:a 1:b 2:c 4:e end=5 aborted=1-3"},
		{"gaps of compaction", changed(), func(l *log.Log) error { return appendAt(l, 9) }, "0:a 1:b 2:c 4:e 5:f ", "0:a 1:b 2:c 4:e 5:f 9:new end=10 aborted=1-3 open=5"},
		{"a later start", changed(), func(l *log.Log) error { return l.AdvanceStart(5) }, "", "5:f end=6 open=5"},
		{"all deleted", changed(), func(l *log.Log) error { return l.AdvanceStart(20) }, "", "end=20"},
		{"Kafka had no log", changed(killed, remove(orders)), func(l *log.Log) error { return appendAt(l, 0) }, "", "0:new end=1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			l, f := layoutWith(t, c.files)
			imported(t, l, ImportOptions{})
			serve(t, l, func(im *Imported, partition *log.Log) {
				check(t, c.work(partition))
				own := describe(t, partition)
				for n, failed := int64(1), true; failed; n++ {
					before := filesIn(f, l.dirs...)
					f.failFrom(n)
					placing, err := goBack(t, im, partition)
					if f.failFrom(0); n > 200 {
						t.Fatal(err)
					}
					if failed = err != nil; !placing {
						sameFiles(t, filesIn(f, l.dirs...), before)
					} else if got := inKafka(t, filesIn(f, l.dirs...)); !strings.HasPrefix(got, c.kept) || !failed && got != c.want {
						t.Fatalf("change %d, error %v: Kafka has %s", n, err, got)
					}
				}
				if got := describe(t, partition); got != own {
					t.Errorf("StreamBus had %s, and has %s", own, got)
				}
			})
		})
	}
}

func inKafka(t *testing.T, files kafka.Files) string {
	moved := kafka.Files{}
	for path, data := range files {
		moved[strings.Replace(path, "/k/a/orders-0", orders, 1)] = data
	}
	l, _ := layoutWith(t, moved)
	return imported(t, l, ImportOptions{})
}

func TestRollbackRefusesRecordsThatAreOnlyTiered(t *testing.T) {
	l, _ := layoutWith(t, changed(killed, remove(orders)))
	imported(t, l, ImportOptions{})
	serve(t, l, func(im *Imported, partition *log.Log) {
		check(t, log.Carry(partition).Adopt(log.Tiered{End: 20}, nil, nil))
		image, err := im.Image()
		check(t, err)
		_, planned := im.PlanBack(image, image, func(kafkaproto.TopicPartition) *log.Log { return partition })
		_, staged := (&batchReader{log: partition, end: 20}).peek()
		for _, err := range []error{planned, staged} {
			if err == nil || !strings.Contains(err.Error(), "offsets 0 to 19") || !strings.Contains(err.Error(), "permanently deletes") {
				t.Errorf("got %v, want the offsets and a warning of their deletion", err)
			}
		}
	})
}

func TestRollbackPlansForTheUnpackedSize(t *testing.T) {
	l, _ := layoutWith(t, changed(killed, remove(orders)))
	imported(t, l, ImportOptions{})
	serve(t, l, func(im *Imported, partition *log.Log) {
		want := int64(0)
		for range 10 {
			b := kafka.Batch(partition.Ends().Next, 9, -1, make([]byte, 10_000))
			want += int64(len(b))
			check(t, appendBatch(partition, kafkaproto.Pack(make([]byte, len(b)), b)))
		}
		image, err := im.Image()
		check(t, err)
		back, err := im.PlanBack(image, image, func(kafkaproto.TopicPartition) *log.Log { return partition })
		check(t, err)
		written := int64(0)
		check(t, back.Stage(t.Context(), func(n int64) { written += n }))
		if written != want || back.Bytes < want*9/10 || back.Bytes > want*11/10 {
			t.Errorf("planned %d bytes and reported %d, want %d", back.Bytes, written, want)
		}
	})
}
