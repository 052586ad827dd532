package shares

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// The scripts in testdata drive a machine, and print its records and responses. After each command, the machine is
// compared with a replay of its log.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		s := &script{now: time.UnixMilli(1_700_000_000_000), partitions: map[string]int{"t": 2}}
		s.o = Metadata{
			Options: Options{UpdatesPerSnapshot: 3, SnapshotInterval: 5 * time.Minute, PruneInterval: 5 * time.Minute},
			Partitions: func(id kafkaproto.TopicID) int32 {
				return int32(s.partitions[strings.TrimRight(string(id[:]), "\x00")])
			},
		}
		s.load()
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string { return s.run(t, d) })
	})
}

type script struct {
	o          Metadata
	partitions map[string]int
	m          *Machine
	now        time.Time
	first      int // offset of log[0]
	log        []machine.Record
	timers     map[string]time.Time
	out        strings.Builder
}

func (s *script) load() {
	s.m, s.timers = s.replayed(), map[string]time.Time{}
	s.take(s.m.Loaded(s.now))
}

func (s *script) replayed() *Machine {
	m := New(7, s.o)
	for i, r := range s.log {
		if err := m.Replay(int64(s.first+i), machine.NoProducer, r); err != nil {
			panic(err)
		}
	}
	return m
}

func (s *script) take(r machine.Result[machine.Record]) {
	for _, rec := range r.Records {
		fmt.Fprintln(&s.out, "write", showRecord(rec))
		if err := s.m.Replay(int64(s.first+len(s.log)), machine.NoProducer, rec); err != nil {
			panic(err)
		}
		s.log = append(s.log, rec)
	}
	for _, a := range r.Replies {
		switch v := a.Value.(type) {
		case State:
			fmt.Fprintf(&s.out, "epoch=%d start=%d %s\n", v.StateEpoch, v.Start, showBatches(v.Batches))
		case Summary:
			fmt.Fprintf(&s.out, "epoch=%d leader=%d start=%d complete=%d\n", v.StateEpoch, v.LeaderEpoch, v.Start, v.CompleteCount)
		default:
			text := "ok"
			if a.Err != nil {
				text = kafkaproto.ErrorForCode(kafkaproto.Code(a.Err)).Name
			}
			fmt.Fprintln(&s.out, text)
		}
	}
	for _, m := range r.Sends {
		before := int(m.Message.(Prune).Before)
		fmt.Fprintf(&s.out, "prune %s-%d before %d\n", m.To.Topic, m.To.Partition, before)
		s.log, s.first = s.log[before-s.first:], before
	}
	for _, t := range r.Timers {
		s.timers[t.Key] = t.At
	}
}

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	s.out.Reset()
	arg := func(name, def string) string {
		for _, a := range d.CmdArgs {
			if a.Key == name && len(a.Vals) > 0 {
				return strings.Join(a.Vals, " ")
			}
		}
		return def
	}
	number := func(name string, def int64) int64 {
		n, err := strconv.ParseInt(arg(name, fmt.Sprint(def)), 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	topic, partition, _ := strings.Cut(arg("of", "t/0"), "/")
	p, _ := strconv.Atoi(partition)
	key := Key{Group: arg("g", "g"), Partition: int32(p)}
	copy(key.Topic[:], topic)
	var in any
	switch d.Cmd {
	case "begin":
		in = Initialize{Key: key, StateEpoch: int32(number("epoch", 1)), Start: kafkaproto.Offset(number("start", -1))}
	case "read":
		in = Read{Key: key, LeaderEpoch: int32(number("leader", -1))}
	case "store":
		in = Write{Key: key, StateEpoch: int32(number("epoch", 1)), LeaderEpoch: int32(number("leader", 0)), Change: Change{
			Start: kafkaproto.Offset(number("start", -1)), CompleteCount: int32(number("complete", -1)), Batches: parseBatches(arg("batches", "")),
		}}
	case "delete":
		in = Delete{Key: key}
	case "summary":
		in = Summarize{key}
	case "topics-deleted":
		delete(s.partitions, topic)
		in = TopicsDeleted{IDs: []kafkaproto.TopicID{key.Topic}}
	case "failover":
		s.load()
	case "advance":
		d, err := time.ParseDuration(d.CmdArgs[0].Key)
		if err != nil {
			t.Fatal(err)
		}
		s.advance(d)
	default:
		d.Fatalf(t, "unknown command")
	}
	if in != nil {
		s.take(s.m.Step(s.now, 1, in))
	}
	if got, want := s.state(s.m), s.state(s.replayed()); got != want {
		t.Fatalf("the machine:\n%s\nwhat a machine makes of its log:\n%s", got, want)
	}
	return s.out.String()
}

func (s *script) state(m *Machine) (out string) {
	for _, p := range m.sorted(func(*partition) bool { return true }) {
		out += fmt.Sprintf("%v %+v %v %d %d\n", p.key, p.snapshot, p.batches.all(), p.updates, p.snapshotOffset)
	}
	return out
}

func (s *script) advance(d time.Duration) {
	for end := s.now.Add(d); ; {
		key := ""
		for k, at := range s.timers {
			if !at.After(end) && (key == "" || at.Before(s.timers[key]) || at.Equal(s.timers[key]) && k > key) {
				key = k
			}
		}
		if key == "" {
			s.now = end
			return
		}
		s.now = s.timers[key]
		delete(s.timers, key)
		s.take(s.m.Step(s.now, 0, TimerFired{key}))
	}
}

// parseBatches parses "0-9:2/1": offsets 0 to 9, their state, and their delivery count.
func parseBatches(text string) (out []Batch) {
	for _, word := range strings.Fields(text) {
		var b Batch
		if _, err := fmt.Sscanf(word, "%d-%d:%d/%d", &b.First, &b.Last, &b.State, &b.Count); err != nil {
			panic(err)
		}
		out = append(out, b)
	}
	return out
}

func showBatches(batches []Batch) string {
	var out []string
	for _, b := range batches {
		out = append(out, fmt.Sprintf("%d-%d:%d/%d", b.First, b.Last, b.State, b.Count))
	}
	return "(" + strings.Join(out, " ") + ")"
}

// showRecord decodes a record by Kafka's schemas, not by the code under test.
func showRecord(r machine.Record) string {
	k := kbin.Reader{Src: r.Key}
	kind, group, id := k.Int16(), k.String(), k.Uuid()
	out := fmt.Sprintf("%s %s %s/%d ", []string{"snapshot", "update"}[kind], group, strings.TrimRight(string(id[:]), "\x00"), k.Int32())
	if r.Value == nil {
		return out + "gone"
	}
	b := kbin.Reader{Src: r.Value}
	b.Int16()
	out += fmt.Sprintf("%d ", b.Int32())
	if kind == 0 {
		out += fmt.Sprintf("epoch=%d ", b.Int32())
	}
	out += fmt.Sprintf("leader=%d start=%d ", b.Int32(), b.Int64())
	if kind == 0 {
		b.Int64()
		b.Int64()
	}
	var batches []Batch
	for n := b.CompactArrayLen(); n > 0; n-- {
		batches = append(batches, Batch{kafkaproto.Offset(b.Int64()), kafkaproto.Offset(b.Int64()), DeliveryState(b.Int8()), b.Int16()})
		b.Uvarint()
	}
	out += showBatches(batches)
	if b.Uvarint() > 0 {
		b.Uvarint()
		b.Uvarint()
		out += fmt.Sprintf(" complete=%d", b.Int32())
	}
	if !b.Ok() || len(b.Src) > 0 {
		panic(fmt.Sprintf("%s: %x", out, r.Value))
	}
	return out
}

// TestBatchesAreMergedRecordByRecord compares merge with a list that has an entry for each record.
func TestBatchesAreMergedRecordByRecord(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 1))
	for round := range 3000 {
		var list []Batch
		each := map[kafkaproto.Offset]Batch{}
		start := kafkaproto.Offset(0)
		for range 1 + r.IntN(8) {
			if r.IntN(4) == 0 {
				start += kafkaproto.Offset(r.IntN(6))
			}
			var more []Batch
			for range r.IntN(4) {
				first := kafkaproto.Offset(r.IntN(30))
				b := Batch{first, first + kafkaproto.Offset(r.IntN(12)), []DeliveryState{Available, Acknowledged, Archived}[r.IntN(3)], int16(1 + r.IntN(3))}
				more = append(more, b)
				for o := b.First; o <= b.Last; o++ {
					if old, ok := each[o]; !ok || compareProgress(b, old) > 0 {
						each[o] = b
					}
				}
			}
			list = merge(list, more, start)
		}
		var want []Batch
		for o := start; o < 60; o++ {
			b, ok := each[o]
			if n := len(want); ok && n > 0 && want[n-1].Last == o-1 && compareProgress(want[n-1], b) == 0 {
				want[n-1].Last = o
			} else if ok {
				want = append(want, Batch{o, o, b.State, b.Count})
			}
		}
		if !slices.Equal(list, want) {
			t.Fatalf("round %d: %s, want %s", round, showBatches(list), showBatches(want))
		}
	}
}
