package diagnosis

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// world simulates a topic and an application with one member, in steps of a second. The coordinator observes it every five.
type world struct {
	t       *testing.T
	second  int
	history *History
	churn   Churn
	stay    Stay
	parts   []*simulated
	last    *Diagnosis

	produce func(second int) int64 // records per partition
	speed   float64                // records per second, in all partitions together
	// commitEvery is in seconds. With batch, the member instead commits after each poll of at most that many records.
	commitEvery int
	batch       int64
	// chunk is how many records the member takes from one partition before it turns to the next.
	chunk int64

	member   string // its ID; empty without a member
	unjoined bool   // it commits without joining
	stopped  bool
	epoch    int32
	adjust   func(*Observation)
	pacing   Pacing
	// lastOffset is set if it commits the offset of the last record instead of the next one.
	lastOffset bool

	credit         float64
	turn           int
	taken, pending int64 // of the chunk, and of the batch
}

type simulated struct {
	end, position, committed, commitTime int64
	poison                               int64 // the offset that the member cannot process, or -1
	fromStart                            bool
	fetched                              int64
	fetchedAt                            int // in seconds
}

func newWorld(t *testing.T, partitions int) *world {
	w := &world{t: t, produce: steady(10), speed: 1e6, commitEvery: 5, chunk: 1, member: "m0"}
	w.history = NewHistory(w.now())
	for range partitions {
		w.parts = append(w.parts, &simulated{poison: -1})
	}
	return w
}

func steady(records int64) func(int) int64 { return func(int) int64 { return records } }

// bursts produces at a rate during the first seconds of each period.
func bursts(records int64, seconds, period int) func(int) int64 {
	return func(second int) int64 {
		if second%period < seconds {
			return records
		}
		return 0
	}
}

func (w *world) now() time.Time { return time.Unix(int64(w.second), 0) }

func (w *world) step() {
	w.second++
	for _, p := range w.parts {
		p.end += w.produce(w.second)
		w.fetch(p)
	}
	if !w.stopped && (w.member != "" || w.unjoined) {
		w.consume()
		if w.batch == 0 && (w.second+2)%w.commitEvery == 0 {
			w.commit()
		}
	}
	if w.second%5 == 0 {
		w.observe()
	}
}

func (w *world) fetch(p *simulated) {
	polls := !w.stopped && p.position != p.poison
	idle := w.pacing == OneAhead && (p.fetched == 0 || p.fetched == p.end)
	if w.member != "" && (polls || idle || w.pacing == Background) {
		p.fetched = p.end
		p.fetchedAt = w.second
	}
}

func (w *world) consume() {
	w.credit += w.speed
	for idle := 0; w.credit >= 1 && idle < len(w.parts); {
		p := w.parts[w.turn]
		if w.batch > 0 && w.pending <= 0 {
			w.commit()
			w.pending = min(w.batch, p.end-p.position)
		}
		if p.position < p.end && p.position != p.poison {
			p.position++
			w.credit--
			w.taken++
			w.pending--
			idle = 0
		} else {
			w.taken = w.chunk
			idle++
		}
		if w.taken >= w.chunk {
			w.taken = 0
			w.turn = (w.turn + 1) % len(w.parts)
		}
	}
	w.credit = min(w.credit, 1)
}

// commit repeats unchanged offsets, as Java does, but makes no first commit without progress, as librdkafka does.
func (w *world) commit() {
	for _, p := range w.parts {
		if p.committed >= 0 || (p.position > 0 && p.position != p.poison && w.produce(w.second) > 0) {
			p.committed = p.position
			if w.lastOffset {
				p.committed--
			}
			p.commitTime++
		}
	}
}

func (w *world) self() Member {
	m := NewMember(w.member, "billing", "/10.0.0.7")
	m.MaxPoll = 5 * time.Minute
	for i := range w.parts {
		m.Assign("orders", []int32{int32(i)})
	}
	return m
}

func (w *world) observe() {
	o := Observation{Membership: Membership{Stable: true, Epoch: w.epoch}}
	if w.member != "" {
		o.Members = []Member{w.self()}
	}
	w.churn.Report(w.now(), &o.Membership)
	readers, _ := o.Readers()
	for i, s := range w.parts {
		p := Partition{Topic: "orders", ID: int32(i), Subscribed: w.member != "", Committed: s.committed, CommitTime: s.commitTime, End: s.end}
		p.Log = Log{Next: s.committed, Stable: s.end, FromStart: s.fromStart, Known: true}
		p.Single = s.committed >= 0 && s.end == s.committed+1
		p.Fetch = Fetch{Offset: s.fetched, Age: time.Duration(w.second-s.fetchedAt) * time.Second, Pacing: w.pacing}
		if len(readers) > 0 {
			p.Member = &readers[0]
		}
		if s.committed < 0 {
			p.Next = w.history.Start(p.Topic, p.ID)
		}
		if s.committed >= 0 || p.Member != nil {
			o.Partitions = append(o.Partitions, p)
		}
	}
	if w.adjust != nil {
		w.adjust(&o)
	}
	w.last = w.history.Observe(w.now(), &o)
}

func (w *world) join(process string) {
	w.epoch++
	w.member = fmt.Sprint("m", w.epoch)
	w.stay = w.churn.Join(w.now(), process)
}

func (w *world) leave(cause Cause, reason string, maxPoll time.Duration) {
	w.churn.Depart(w.now(), w.stay, Departure{Member: w.self(), Cause: cause, Reason: reason, MaxPoll: maxPoll})
	w.epoch++
	w.member = ""
}

// moveCoordinator continues with a new history, from a memo that has been sent as JSON.
func (w *world) moveCoordinator() {
	encoded, err := json.Marshal(w.history.Memo("g"))
	var memo Memo
	if err != nil || json.Unmarshal(encoded, &memo) != nil {
		w.t.Fatalf("the memo %s: %v", encoded, err)
	}
	w.history = Resume(w.now(), &memo, time.Second)
	w.churn = Churn{}
	w.stay = Stay{}
}

// state has an exclamation mark for a warning.
func (w *world) state() string {
	if w.last.Warning {
		return string(w.last.State) + "!"
	}
	return string(w.last.State)
}

func (w *world) run(seconds int) {
	for range seconds {
		w.step()
	}
}

// stays runs for a time, in which each observation must have one of the states.
func (w *world) stays(seconds int, states string) {
	w.t.Helper()
	for range seconds {
		w.step()
		if w.second%5 == 0 && !slices.Contains(strings.Fields(states), w.state()) {
			w.t.Fatalf("at %d s: %s (%s), want %s", w.second, w.state(), w.last.Summary, states)
		}
	}
}

// quiet runs for a time without any warning.
func (w *world) quiet(seconds int) {
	w.t.Helper()
	w.stays(seconds, "current behind catching_up falling_behind no_members")
}

// becomes runs until an observation has the state.
func (w *world) becomes(within int, state string) {
	w.t.Helper()
	for range within {
		w.step()
		if w.second%5 == 0 && w.state() == state {
			return
		}
	}
	w.t.Fatalf("at %d s: %s (%s), want %s", w.second, w.state(), w.last.Summary, state)
}

func (w *world) shows(parts ...string) {
	w.t.Helper()
	text := fmt.Sprint(w.last.Headline(), w.last.Partitions, w.last.UnusedTopics)
	for _, part := range parts {
		if !strings.Contains(text, part) {
			w.t.Errorf("%q lacks %q", text, part)
		}
	}
}
