package iceberg

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/iceberg/internal/translate"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// replayTest has a key_value topic without partitions. Its dead letters are the offsets 0 to 5 in three files. Offset 3 is a whole batch.
type replayTest struct {
	*testing.T
	env    env.Env
	store  *objstore.Store
	topic  *topic
	layout translate.Layout
}

func newReplayTest(t *testing.T) *replayTest {
	return newReplayTestWith(t, map[string]string{"iceberg.mode": "key_value"})
}

func newReplayTestWith(t *testing.T, configs map[string]string) *replayTest {
	x := &replayTest{T: t, env: env.System()}
	x.env.Clock = env.NewFakeClock(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
	x.store = objstore.NewMem(x.env.Clock).Store("", objstore.Options{Env: x.env, Attempts: 1})
	x.topic = &topic{
		Topic:  &controller.Topic{Name: "orders"},
		config: config.IcebergOf(configs),
		table:  table.Identity{Root: "cluster", Topic: "orders", ID: strings.Repeat("ab", 16)},
	}
	c := x.newCommitter(nil)
	for file := range kafkaproto.Offset(3) {
		r := x.newRound(c)
		x.check(r.run(t.Context()))
		x.layout = r.layout
		out, err := c.s.newTranslator(t.Context(), x.topic, &task{Layout: &r.layout}, nil, nil)
		x.check(err)
		for offset := 2 * file; offset < 2*file+2; offset++ {
			reason := "an earlier cause"
			if offset == 3 {
				reason = unparsableBatch
			}
			x.check(out.Reject(0, &kafkaproto.Record{Offset: offset, Value: fmt.Appendf(nil, `{"odd": %d, "f%d": 1}`, offset%2, offset/5)}, reason))
		}
		_, r.letters, err = out.Close()
		x.check(err)
		x.check(r.commit(t.Context()))
		x.check(r.commitDeadLetters(t.Context()))
	}
	x.topic.state.Replay = 1
	return x
}

func (x *replayTest) check(err error) {
	x.Helper()
	if err != nil {
		x.Fatal(err)
	}
}

// newCommitter returns a committer on a new broker. beforeWrite may be nil.
func (x *replayTest) newCommitter(beforeWrite func(context.Context) error) *committer {
	allow := func(context.Context) error { return nil }
	if beforeWrite == nil {
		beforeWrite = allow
	}
	tables, err := table.NewWarehouse(table.Options{Env: x.env, Store: x.store.Guarded(beforeWrite), URL: testWarehouseURL, DeleteDelay: time.Hour})
	x.check(err)
	cfg, _, err := config.Load(config.Sources{Flags: map[string]string{"iceberg.warehouse.url": testWarehouseURL}})
	x.check(err)
	return &committer{s: &Service{lineage: []string{"cluster"}, limits: newLimits(64<<20, 1), o: Options{
		Env: x.env, Config: cfg, Logger: slog.New(slog.DiscardHandler), Image: controller.NewImage,
		Submit:    func(context.Context, controller.Command) (any, error) { return nil, nil },
		Warehouse: &Warehouse{tables: tables, permitWrite: allow, checkStore: allow},
	}}}
}

func (x *replayTest) newRound(c *committer) *round {
	return &round{committer: c, topic: x.topic, began: x.env.Clock.Now()}
}

// replay runs rounds until the replay is done, or until one fails.
func (x *replayTest) replay(c *committer) (icebergstatus.Replay, error) {
	for range 10 {
		r := x.newRound(c)
		if err := r.run(x.Context()); err != nil || r.partialErr != nil {
			return icebergstatus.Replay{}, errors.Join(err, r.partialErr)
		}
		if state, err := readReplay(c.deadLetters.Table); err != nil || state.Done {
			return state.Replay, err
		}
	}
	return icebergstatus.Replay{}, errors.New("the replay does not end")
}

func (x *replayTest) files(id table.Identity) (*table.Table, []table.StoredFile) {
	t, err := x.newCommitter(nil).s.o.Warehouse.tables.Load(x.Context(), id)
	x.check(err)
	files, err := t.ReplaceableFiles(x.Context())
	x.check(err)
	return t, files
}

func (x *replayTest) offsets(id table.Identity) (offsets []int64) {
	t, files := x.files(id)
	for _, f := range files {
		content, err := t.Download(x.Context(), f)
		x.check(err)
		rows, err := parquet.Read[struct {
			Offset int64 `parquet:"offset"`
		}](content, content.Size())
		x.check(err)
		for _, row := range rows {
			offsets = append(offsets, row.Offset)
		}
	}
	slices.Sort(offsets)
	return offsets
}

// finish completes the replay on a new broker, and checks its result.
func (x *replayTest) finish(what string, want icebergstatus.Replay) {
	x.Helper()
	got, err := x.replay(x.newCommitter(nil))
	x.check(err)
	rows, letters := x.offsets(x.topic.table), x.offsets(x.topic.deadLetterTable())
	if got != want || fmt.Sprint(rows, letters) != "[0 1 2 4 5] [3]" {
		x.Fatalf("%s: rows %v, dead letters %v, %+v", what, rows, letters, got)
	}
}

var firstReplay = icebergstatus.Replay{ID: 1, Done: true, Rows: 5, Rejected: 1}

func TestReplayIsExactlyOnceAfterACrashBeforeAnyWrite(t *testing.T) {
	for crashAt := 1; ; crashAt++ {
		x := newReplayTest(t)
		writes := 0
		_, err := x.replay(x.newCommitter(func(context.Context) error {
			if writes++; writes >= crashAt {
				return io.ErrClosedPipe
			}
			return nil
		}))
		x.finish(fmt.Sprint("a crash before write ", crashAt), firstReplay)
		if err == nil {
			x.topic.state.Replay = 2
			x.finish("a second replay", icebergstatus.Replay{ID: 2, Done: true, Rejected: 1})
			return
		}
	}
}

func TestReplayIsExactlyOnceIfAFormerCommitterResumesAtAnyWrite(t *testing.T) {
	for pauseAt := 1; ; pauseAt++ {
		x := newReplayTest(t)
		writes := 0
		former := x.newCommitter(func(context.Context) error {
			if writes++; writes == pauseAt {
				x.finish(fmt.Sprint("a pause before write ", pauseAt), firstReplay)
			}
			return nil
		})
		_, err := x.replay(former)
		for stale := 2; err != nil && stale > 0; stale-- { // each of its two tables can conflict once
			_, err = x.replay(former)
		}
		x.check(err)
		x.finish(fmt.Sprint("resuming at write ", pauseAt), firstReplay)
		if writes < pauseAt {
			return
		}
	}
}

func TestReplayAddsColumnsAndPartitionsByThem(t *testing.T) {
	x := newReplayTestWith(t, map[string]string{"iceberg.mode": "json", "iceberg.partition.by": "identity(odd)"})
	got, err := x.replay(x.newCommitter(nil))
	x.check(err)
	// Offset 5 adds a column, and so begins a third file.
	if rows, files := x.files(x.topic.table); got != firstReplay || len(files) != 3 || len(rows.Schema().Fields) < 4 {
		t.Errorf("%+v, files %+v, columns %+v", got, files, rows.Schema().Fields)
	}
}

func TestReplayRejectsADeadLetterTableFromBeforeAnEarlierReplay(t *testing.T) {
	x := newReplayTest(t)
	c := x.newCommitter(nil)
	dir := strings.TrimPrefix(c.s.o.Warehouse.tables.Location(x.topic.deadLetterTable()), testWarehouseURL+"/")
	hint := dir + "/metadata/version-hint.text"
	var older strings.Builder
	_, err := x.store.Get(t.Context(), hint, 0, 1000, &older)
	x.check(err)
	x.finish("the first replay", firstReplay)

	x.check(x.store.Delete(t.Context(), hint))
	_, err = x.store.Put(t.Context(), hint, strings.NewReader(older.String()), objstore.Absent)
	x.check(err)
	_, err = x.replay(c)
	if rows := x.offsets(x.topic.table); !errors.Is(err, errBehindReplay) || fmt.Sprint(rows) != "[0 1 2 4 5]" {
		t.Fatalf("rows %v, %v", rows, err)
	}

	var names []string
	for object, err := range x.store.List(t.Context(), dir+"/") {
		x.check(err)
		names = append(names, object.Name)
	}
	for _, name := range names {
		x.check(x.store.Delete(t.Context(), name))
	}
	if got, err := x.replay(x.newCommitter(nil)); err != nil || got != (icebergstatus.Replay{ID: 1, Done: true}) {
		t.Errorf("after accepting the loss: %+v, %v", got, err)
	}
}

func TestReplaySkipsACorruptFile(t *testing.T) {
	x := newReplayTest(t)
	_, files := x.files(x.topic.deadLetterTable())
	name := strings.TrimPrefix(files[0].Path, testWarehouseURL+"/")
	x.check(x.store.Delete(t.Context(), name))
	_, err := x.store.Put(t.Context(), name, strings.NewReader("not a Parquet file"), objstore.Absent)
	x.check(err)
	got, err := x.replay(x.newCommitter(nil))
	x.check(err)
	rows := x.offsets(x.topic.table)
	if want := (icebergstatus.Replay{ID: 1, Done: true, Rows: 3, Rejected: 1, Skipped: 2}); got != want || fmt.Sprint(rows) != "[2 4 5]" {
		t.Errorf("rows %v, %+v", rows, got)
	}
}

func TestDeadLettersAreReadAsTheyWereWritten(t *testing.T) {
	x := newReplayTest(t)
	var file objstore.Content
	out, err := translate.New(t.Context(), translate.Options{
		Layout: x.layout, MemoryBytes: 64 << 20,
		Put: func(_ bool, content objstore.Content) (string, error) {
			file = content
			return "", nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	describe := func(l *translate.DeadLetter) string {
		r := l.Record
		return fmt.Sprintf("%d %d %d %q %t %q %t %#v %s", l.Partition, r.Offset, r.Timestamp, r.Key, r.Key == nil, r.Value, r.Value == nil, append([]kafkaproto.Header{}, r.Headers...), l.Reason)
	}
	headers := []kafkaproto.Header{{Key: "", Value: []byte{}}, {Key: "null"}, {Key: "long", Value: []byte(strings.Repeat("h", 500))}}
	var want, got []string
	for i := range 5000 { // several pages of values and of headers
		values := [][]byte{nil, {}, []byte(strings.Repeat("v", i))}
		letter := translate.DeadLetter{Partition: int32(i % 7), Reason: fmt.Sprint("reason ", i), Record: kafkaproto.Record{
			Offset: kafkaproto.Offset(i) << 30, Timestamp: kafkaproto.Timestamp(i - 1), Key: values[i%2], Value: values[i%3], Headers: headers[:i%4],
		}}
		want = append(want, describe(&letter))
		err = errors.Join(err, out.Reject(letter.Partition, &letter.Record, letter.Reason))
	}
	_, _, closeErr := out.Close()
	if err = errors.Join(err, closeErr); err != nil {
		t.Fatal(err)
	}
	err = translate.ReadDeadLetters(file, func(l *translate.DeadLetter) error {
		got = append(got, describe(l))
		return nil
	})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("read %d of %d dead letters, or other ones: %v", len(got), len(want), err)
	}
}
