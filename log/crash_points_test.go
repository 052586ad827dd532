package log

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/index"
)

var (
	flagCrashes   = flag.Int("log.crashes", 20, "crash points under each flush policy")
	flagCrashSeed = flag.Uint64("log.crash-seed", 1, "first seed of the crash points")
)

// crashesPerTrial is the number of crash points of one workload on one disk. It is limited by memory.
const crashesPerTrial = 20

// TestCrashAtAnyPointKeepsDurableData simulates a power failure at counted points, each before a write, a sync, or the
// creation or removal of a file. Meanwhile several logs are concurrently appended to, truncated, trimmed, deleted,
// rewritten and compacted by key. Whichever unsynced data survives, the following must hold:
//
//   - Each log has its state after some prefix of its operations, including all that counted as flushed.
//   - All logs together hold a prefix of what was written, without a hole.
//   - The directory passes verification.
//
// With -log.crashes=1000 it tests 1,000 crashes under each policy.
//
// No synctest bubble: its time passes only when all goroutines are blocked, and timers must interrupt work in progress.
func TestCrashAtAnyPointKeepsDurableData(t *testing.T) {
	for name, policy := range map[string]FlushPolicy{
		"always": FlushAlways, "interval": FlushInterval, "never": FlushNever, "direct": FlushAlways, "switching": FlushAlways,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var total crashCounts
			for seed := *flagCrashSeed; total.points < *flagCrashes && !t.Failed(); seed++ {
				r := newCrashRound(t, seed, policy, min(crashesPerTrial, *flagCrashes-total.points))
				if r.switchesIO = name == "switching"; r.switchesIO || name == "direct" {
					r.useDirectIO()
				}
				total.add(r.run())
			}
			t.Logf("%+v", total)
		})
	}
}

// crashCounts counts the cases that were tested.
type crashCounts struct {
	points     int // crashes
	passed     int // candidate crash points
	recoveries int // crashes in the middle of a recovery
	rebuilt    int // crashes that also lost the index
	ended      int // crashes that were followed by more appends and another crash
	operations int
	compacted  int64 // bytes
	erased     int64 // bytes
	parallel   int64 // steps
	// Started operations over all crashes: those that had to survive, those that survived without a guarantee, and
	// those that were lost.
	promised, survived, gone int
}

func (c *crashCounts) add(o crashCounts) {
	c.points += o.points
	c.passed += o.passed
	c.recoveries += o.recoveries
	c.rebuilt += o.rebuilt
	c.ended += o.ended
	c.operations += o.operations
	c.compacted += o.compacted
	c.erased += o.erased
	c.parallel += o.parallel
	c.promised += o.promised
	c.survived += o.survived
	c.gone += o.gone
}

// crashTrial is one workload on one disk.
type crashTrial struct {
	switchesIO bool // between direct and buffered files

	t            *testing.T
	seed         uint64
	w            *world
	options      func(*Options)
	e            *Engine
	rng          *rand.Rand
	logs         []*crashLog
	logicalClock atomic.Uint64 // orders the beginnings and ends of operations of all logs

	mu     sync.Mutex // guards the rest; taken in hooks, so never held while the engine is called
	dice   *rand.Rand
	want   int
	gap    int // candidate points until the next crash
	passed int
	taken  []crashPoint
	enough chan struct{}
}

// crashPoint is a disk after a crash, with the range of states that each log may have.
type crashPoint struct {
	fs       *env.MemFS
	minState []int // for each log, an index into its states
	maxState []int
}

// crashLog is a log of the workload and the history of its states. One goroutine changes it, one operation at a time.
type crashLog struct {
	id    tp
	index int
	kind  crashKind
	cfg   LogConfig

	promised atomic.Int64 // index of the last flushed state
	begun    atomic.Int64 // index of the last state that may exist

	mu      sync.Mutex
	l       *Log
	states  []crashState
	control int // the last state that did not result from an append
}

type crashKind int

const (
	crashPlain    crashKind = iota
	crashRetained           // its start moves by retention
	crashByKey              // is compacted by key
)

// crashState is the state of a log after an operation.
type crashState struct {
	there bool
	model modelLog
	last  map[kafkaproto.ProducerID]crashBatch // each producer's last batch, as far as the test knows
	pairs []crashRecord                        // of crashByKey
	what  string
	// When the operation began and ended, by crashTrial.logicalClock. ended is 0 while it is running.
	began, ended uint64
}

type crashBatch struct {
	at       offset
	sequence int32
}

type crashRecord struct {
	at         offset
	key, value string
}

func newCrashRound(t *testing.T, seed uint64, policy FlushPolicy, want int) *crashTrial {
	rng := rand.New(rand.NewPCG(seed, uint64(policy)))
	r := &crashTrial{
		t: t, seed: seed, w: newWorld(t), rng: rng, dice: rand.New(rand.NewPCG(seed, 77)), want: want, enough: make(chan struct{}),
	}
	r.w.erasing([]int64{16, 0, 64}[(seed+uint64(policy))%3])
	fileBytes := []int64{4 << 10, 16 << 10, 64 << 10}[rng.IntN(3)]
	r.options = func(o *Options) {
		rewriting(o)
		o.FlushPolicy, o.FileBytes, o.RetentionInterval, o.CleanInterval = policy, fileBytes, time.Second, time.Second
		o.CopyJobs = testCopyJobs
		if r.w.erases {
			o.CompactDeadBytes, o.DeletionDeadline = 200, 2*time.Second
		}
		if (seed+uint64(policy))%2 == 0 {
			o.SortedFileBytes = min(o.SortedFileBytes, fileBytes/2) // a step has one file, so that several are due at once
		}
	}
	policies := []FlushPolicy{FlushDefault, FlushDefault, FlushDefault, FlushAlways, FlushInterval, FlushNever}
	for i := range 6 {
		g := &crashLog{id: topic(1+i/2, int32(i%2)), index: i, states: []crashState{{}}}
		g.cfg.Policy = policies[rng.IntN(len(policies))]
		switch i {
		case 4:
			g.kind, g.cfg.Delete, g.cfg.RetentionTime, g.cfg.RetentionBytes = crashRetained, true, -1, 4000
			g.cfg.SegmentBytes = []int64{1, 1000, 3000}[rng.IntN(3)]
		case 5:
			g.kind, g.cfg.Compact, g.cfg.MinDirtyRatio, g.cfg.DeleteRetention = crashByKey, true, 0.01, time.Hour
			g.cfg.SegmentBytes = 2000
		}
		r.logs = append(r.logs, g)
	}
	return r
}

// useDirectIO gives all logs FlushAlways for odd seeds, because the other policies keep flushing the ring.
func (r *crashTrial) useDirectIO() {
	others := r.options
	r.options = func(o *Options) {
		others(o)
		directIO(o)
	}
	for _, g := range r.logs {
		if r.seed%2 == 1 {
			g.cfg.Policy = FlushAlways
		}
	}
}

func (r *crashTrial) run() crashCounts {
	r.e = r.w.open(r.options)
	r.e.background.hurry() // steps run in parallel
	r.nextGap()
	r.w.fault.Set(r.hooks(r.pass))
	var running sync.WaitGroup
	for _, g := range r.logs {
		rng := rand.New(rand.NewPCG(r.rng.Uint64(), 1))
		running.Go(func() { r.change(g, rng) })
	}
	stop := r.passTime(rand.New(rand.NewPCG(r.rng.Uint64(), 3)))
	r.keep(rand.New(rand.NewPCG(r.rng.Uint64(), 2)))
	running.Wait()
	stop()
	r.w.fault.Set(env.FaultHooks{})
	r.mu.Lock() // the index may still be rewriting, behind a hook that it has seen
	counts := crashCounts{points: len(r.taken), passed: r.passed, compacted: r.e.Stats().Compacted, parallel: r.e.Stats().ParallelCopies}
	r.mu.Unlock()
	counts.erased = r.e.Stats().Erased
	for _, g := range r.logs {
		counts.operations += len(g.states) - 1
	}
	closeEngine(r.t, r.e)
	for i, p := range r.taken {
		r.check(i, p, &counts)
		if r.t.Failed() {
			break
		}
	}
	return counts
}

// hooks call f at each place at which a crash makes a difference.
func (r *crashTrial) hooks(f func()) env.FaultHooks {
	pass := func(string) error { f(); return nil }
	return env.FaultHooks{
		SyncData: pass, SyncDir: pass, Create: pass, VFSSync: pass, VFSWrite: pass, Preallocate: pass, PunchHole: pass,
		WriteVAt: func(_ string, _ int64, n int) (int, error) { f(); return n, nil },
	}
}

func (r *crashTrial) nextGap() { r.gap = 1 + r.dice.IntN(60) }

// pass is called at each point at which the power may fail.
func (r *crashTrial) pass() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.passed++
	if r.gap--; r.gap > 0 || len(r.taken) == r.want {
		return
	}
	r.nextGap()
	var p crashPoint
	for _, g := range r.logs {
		p.minState = append(p.minState, int(g.promised.Load()))
	}
	p.fs = r.w.mem.Crash(survives(r.dice), r.dice)
	for _, g := range r.logs {
		p.maxState = append(p.maxState, int(g.begun.Load()))
	}
	r.taken = append(r.taken, p)
	if len(r.taken) == r.want {
		close(r.enough)
	}
}

// survives returns the percentage of unsynced data that survives: none, all, or a random share.
func survives(rng *rand.Rand) int { return []int{0, 100, rng.IntN(101), rng.IntN(101)}[rng.IntN(4)] }

func (r *crashTrial) over() bool {
	select {
	case <-r.enough:
		return true
	default:
		return r.t.Failed()
	}
}

// passTime advances the clock until the returned function is called. It needs its own goroutine, because the engine may
// be waiting for time to pass while the test waits for the engine.
func (r *crashTrial) passTime(rng *rand.Rand) (stop func()) {
	ended, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-ended:
				return
			case <-time.After(time.Duration(rng.IntN(2000)) * time.Microsecond):
				r.w.clock.Advance(time.Duration(rng.IntN(300)) * time.Millisecond)
			}
		}
	}()
	return func() { close(ended); <-done }
}

// keep performs the periodic maintenance.
func (r *crashTrial) keep(rng *rand.Rand) {
	for !r.over() {
		if r.switchesIO {
			must(r.t, setWALIO(r.e, []WALIO{WALBuffered, WALDirect}[rng.IntN(2)]))
		}
		var err error
		switch rng.IntN(8) {
		case 0:
			err = r.e.sealActive()
		case 1:
			err = r.e.Compact()
		case 2:
			err = r.e.Clean()
		case 3:
			err = r.e.Retain()
		default:
			time.Sleep(time.Duration(rng.IntN(2000)) * time.Microsecond) // let the workload continue
		}
		if err != nil {
			r.t.Errorf("seed %d: maintenance: %v", r.seed, err)
		}
	}
}

// change runs operations on a log until there are enough crashes.
func (r *crashTrial) change(g *crashLog, rng *rand.Rand) {
	var inFlight sync.WaitGroup
	defer inFlight.Wait()
	for n := 0; !r.over(); n++ {
		s := g.now()
		if !s.there {
			r.create(g)
			continue
		}
		if rng.IntN(4) == 0 {
			inFlight.Wait()
		}
		m := &s.model
		switch pick := rng.IntN(100); {
		case g.kind != crashPlain || pick < 80 || m.next == m.start:
			r.append(g, rng, &inFlight)
		case pick < 88:
			r.truncate(g, m.start+offset(rng.Int64N(int64(m.next-m.start)))) // a truncation at the end would change and guarantee nothing
		case pick < 97:
			to := m.start + 1 + offset(rng.Int64N(int64(m.next-m.start)+1))
			r.operation(g, fmt.Sprint("start at ", to), func(s *crashState) { s.model.advance(to) }, func() error { return g.log().AdvanceStart(to) })
		default:
			inFlight.Wait()
			r.operation(g, "delete", func(s *crashState) { *s = crashState{} }, func() error { return r.e.DeleteLogs(g.id) })
		}
	}
}

func (g *crashLog) now() crashState {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.states[len(g.states)-1]
}

func (g *crashLog) log() *Log {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.l
}

// begin records the state that the log will have after the next operation.
func (r *crashTrial) begin(g *crashLog, control bool, what string, change func(*crashState)) (state int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	state = len(g.states)
	s := g.states[state-1]
	s.last = maps.Clone(s.last)
	change(&s)
	s.what, s.began, s.ended = what, r.logicalClock.Add(1), 0
	g.states = append(g.states, s)
	if control {
		g.control = state
	}
	g.begun.Store(int64(state))
	return state
}

// ended notes that the operation is written.
func (r *crashTrial) ended(g *crashLog, state int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.states[state].ended = r.logicalClock.Add(1)
}

// operation runs an operation other than an append. Under FlushAlways it is durable when it returns.
func (r *crashTrial) operation(g *crashLog, what string, change func(*crashState), do func() error) {
	state := r.begin(g, true, what, change)
	if err := do(); err != nil {
		r.t.Errorf("seed %d, log %s: %s: %v", r.seed, g.id, what, err)
	}
	r.ended(g, state)
	policy := g.cfg.Policy
	if policy == FlushDefault || !g.now().there || what == "create" { // the engine's policy applies
		policy = r.e.opts.FlushPolicy
	}
	if policy == FlushAlways {
		g.promised.Store(int64(state))
	}
}

func (r *crashTrial) create(g *crashLog) {
	r.operation(g, "create", func(s *crashState) { s.there, s.last = true, map[kafkaproto.ProducerID]crashBatch{} }, func() error {
		l, err := r.e.CreateLog(g.id, g.cfg)
		if err != nil {
			return err
		}
		g.mu.Lock()
		g.l = l
		g.mu.Unlock()
		l.SetListener(func() { g.moved(l) })
		return nil
	})
}

// moved is the log's listener: it finds out which appends count as flushed.
func (g *crashLog) moved(l *Log) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.l != l {
		return
	}
	ends := l.Ends()
	for i := g.control + 1; i < len(g.states); i++ {
		if g.states[i].model.next <= ends.Flushed && int64(i) > g.promised.Load() {
			g.promised.Store(int64(i))
		}
	}
	if g.kind == crashByKey || g.kind == crashRetained {
		l.NoteHighWatermark(ends.Written)
	}
}

func (r *crashTrial) truncate(g *crashLog, to offset) {
	r.operation(g, fmt.Sprint("truncated at ", to), func(s *crashState) {
		s.model.truncate(to)
		clear(s.last) // other tests cover the sequence numbers until the producers write again
	}, func() error { return g.log().Truncate(to) })
}

func (r *crashTrial) append(g *crashLog, rng *rand.Rand, inFlight *sync.WaitGroup) {
	s := g.now()
	b, records := g.batch(r, rng, &s)
	a := Append{Data: b, Origin: OriginCoordinator}
	if g.kind == crashPlain && rng.IntN(6) == 0 {
		a.Follower, a.Origin = true, OriginReplication
		s.model.next += offset(rng.IntN(3))
	}
	b.SetBaseOffset(s.model.next)
	for i := range records {
		records[i].at += s.model.next
	}
	state := r.begin(g, false, fmt.Sprintf("append %d-%d", b.BaseOffset(), b.LastOffset()), func(s *crashState) {
		s.model.append(b)
		s.pairs = append(s.pairs, records...)
		if id := b.ProducerID(); id >= 0 {
			s.last[id] = crashBatch{b.BaseOffset(), b.LastSequence()}
		}
	})
	inFlight.Add(1)
	a.Done = func(err error) {
		defer inFlight.Done()
		if err != nil {
			r.t.Errorf("seed %d, log %s: append: %v", r.seed, g.id, err)
		}
		r.ended(g, state)
	}
	a.Inline = rng.IntN(2) == 0
	got, err := g.log().Append(a)
	if a.Inline && err == nil {
		writeOrLeave(g.log(), rng)
	}
	if err != nil || got.First != b.BaseOffset() {
		r.t.Errorf("seed %d, log %s: append at %d: %+v, %v", r.seed, g.id, b.BaseOffset(), got, err)
		if err != nil {
			inFlight.Done()
		}
	}
}

// batch generates a random batch.
func (g *crashLog) batch(r *crashTrial, rng *rand.Rand, s *crashState) (kafkaproto.Batch, []crashRecord) {
	if g.kind != crashByKey {
		sp := spec{n: 1 + rng.IntN(5), size: rng.IntN(400), time: testTime.UnixMilli(), text: fmt.Sprint(rng.IntN(1e9))}
		sp.key = "k" // it may follow a gap, which Verify accepts only if compaction can have made it
		if rng.IntN(2) == 0 {
			sp.pid = int64(1 + rng.IntN(3))
			if last, ok := s.last[kafkaproto.ProducerID(sp.pid)]; ok { // perhaps in flight
				sp.seq = last.sequence + 1
			} else if p, ok := g.log().Producer(kafkaproto.ProducerID(sp.pid)); ok {
				sp.seq = p.LastSequence + 1
			}
		}
		return sp.batch(r.t), nil
	}
	b := kafkaproto.NewBuilder()
	var records []crashRecord
	for i := range 1 + rng.IntN(5) {
		c := crashRecord{at: offset(i), key: fmt.Sprint("key ", rng.IntN(20)), value: fmt.Sprintf("%0*d", 20+rng.IntN(200), rng.IntN(1e9))}
		record := kafkaproto.Record{Timestamp: kafkaproto.Timestamp(testTime.UnixMilli()), Key: []byte(c.key), Value: []byte(c.value)}
		if rng.IntN(5) == 0 {
			c.value, record.Value = "", nil
		}
		records = append(records, c)
		b.Append(record)
	}
	batch, err := b.Batch()
	if err != nil {
		r.t.Error(err)
	}
	return batch, records
}

// check recovers the disk of a crash, perhaps without its index, perhaps after one more crash in the middle of a recovery.
func (r *crashTrial) check(i int, p crashPoint, counts *crashCounts) {
	t := r.t
	t.Helper()
	rng := rand.New(rand.NewPCG(r.seed, uint64(1000+i)))
	place := fmt.Sprintf("seed %d, crash %d", r.seed, i)
	w := r.w.on(p.fs)
	inOrder(t, place, w)
	if rng.IntN(3) == 0 {
		if again := r.crashInRecovery(place, w, rng); again != nil {
			w = again
			counts.recoveries++
		}
	}
	if rng.IntN(3) == 0 {
		if err := w.mem.RemoveAll(filepath.Join(testDir, index.DirName)); err != nil {
			t.Fatal(err)
		}
		place += ", index lost"
		counts.rebuilt++
	}
	e, _, err := w.tryOpen(r.options)
	if err != nil {
		t.Fatalf("%s: %v", place, err)
	}
	r.compare(place, e, p, counts)
	sequential := rng.IntN(3) == 0
	if sequential {
		w = r.appendAndCrash(place, w, e, rng)
		counts.ended++
	} else {
		closeEngine(t, e)
	}
	inOrder(t, place+", recovered", w)
}

func inOrder(t *testing.T, place string, w *world) {
	t.Helper()
	if report, err := Verify(w.mem, testDir); err != nil || len(report.Problems) > 0 {
		t.Fatalf("%s: verify: %v %v", place, err, report.Problems)
	}
}

// crashInRecovery returns the disk after a crash during a recovery, or nil if the recovery finished first.
func (r *crashTrial) crashInRecovery(place string, w *world, rng *rand.Rand) (again *world) {
	left := 1 + rng.IntN(40)
	var mu sync.Mutex
	w.fault.Set(r.hooks(func() {
		mu.Lock()
		defer mu.Unlock()
		if left--; left == 0 {
			again = r.w.on(w.mem.Crash(survives(rng), rng))
		}
	}))
	e, _, err := w.tryOpen(r.options)
	w.fault.Set(env.FaultHooks{})
	if err != nil {
		r.t.Fatalf("%s: %v", place, err)
	}
	closeEngine(r.t, e)
	mu.Lock()
	defer mu.Unlock()
	return again
}

// appendAndCrash appends to each log after a recovery, and simulates another power failure.
func (r *crashTrial) appendAndCrash(place string, w *world, e *Engine, rng *rand.Rand) *world {
	for _, id := range e.Logs() {
		l, _ := e.Log(id)
		mustAppend(r.t, l, spec{n: 2, size: 50, text: "after the crash"})
	}
	flush(r.t, e)
	want := contents(r.t, e)
	left := w.crashed(rng.IntN(2) == 0)
	closeEngine(r.t, e)
	again, _, err := left.tryOpen(r.options)
	if err != nil {
		r.t.Fatalf("%s, and once more: %v", place, err)
	}
	got := contents(r.t, again)
	for _, g := range r.logs {
		if g.kind == crashRetained { // retention may have advanced the start offset
			delete(got, g.id)
			delete(want, g.id)
		}
	}
	mustEqual(r.t, place+", and once more", got, want)
	closeEngine(r.t, again)
	return left
}

// compare checks the recovered logs against their possible states.
func (r *crashTrial) compare(place string, e *Engine, p crashPoint, counts *crashCounts) {
	t := r.t
	t.Helper()
	newest, of := uint64(0), ""
	lastMatch := make([]int, len(r.logs))
	for i, g := range r.logs {
		first, last := -1, -1
		why := ""
		for k := p.minState[i]; k <= p.maxState[i]; k++ {
			if w := g.differs(t, e, &g.states[k]); w != "" {
				why = fmt.Sprintf("%s\n%d: %s: %s", why, k, g.states[k].what, w)
				continue
			}
			if last = k; first < 0 {
				first = k
			}
		}
		if first < 0 {
			t.Fatalf("%s: log %s (%+v) is none of what it was after %d to %d operations:%s", place, g.id, g.cfg, p.minState[i], p.maxState[i], why)
		}
		if began := g.states[first].began; began > newest {
			newest, of = began, fmt.Sprintf("%q of log %s", g.states[first].what, g.id)
		}
		lastMatch[i] = last
		counts.promised += p.minState[i]
		counts.survived += last - p.minState[i]
		counts.gone += p.maxState[i] - last
	}
	for i, g := range r.logs {
		for k := lastMatch[i] + 1; k <= p.maxState[i]; k++ {
			if s := &g.states[k]; s.ended < newest {
				t.Fatalf("%s: there is %s, but not %q of log %s, which was written before that began", place, of, s.what, g.id)
			}
		}
	}
}

// differs describes how a log differs from a state, or returns the empty string.
func (g *crashLog) differs(t *testing.T, e *Engine, s *crashState) string {
	l, there := e.Log(g.id)
	if !there || !s.there {
		if there != s.there {
			return fmt.Sprintf("the log is there: %v", there)
		}
		return ""
	}
	ends := l.Ends()
	if ends.Next != s.model.next {
		return fmt.Sprintf("it ends at %d and not at %d", ends.Next, s.model.next)
	}
	if g.kind != crashRetained && ends.Start != s.model.start {
		return fmt.Sprintf("it starts at %d and not at %d", ends.Start, s.model.start)
	}
	if g.kind == crashByKey {
		return g.differsByKey(t, l, s)
	}
	m, bytes := modelLog{start: ends.Start}, int64(0)
	for _, b := range readAll(t, l, ends.Start, 1<<20) {
		m.append(b)
		bytes += int64(len(b))
	}
	want := s.model
	want.start = ends.Start
	if !slices.Equal(m.batches, want.visible()) {
		return fmt.Sprintf("it has %v and not %v", m.batches, want.visible())
	}
	if g.kind == crashRetained && ends.Start > 0 && bytes < g.cfg.RetentionBytes {
		return fmt.Sprintf("retention left %d bytes", bytes)
	}
	for id, b := range s.last {
		if p, ok := l.Producer(id); ok && p.LastSequence != b.sequence || !ok && b.at >= ends.Start {
			return fmt.Sprintf("producer %d is at %d (%v) and not at %d", id, p.LastSequence, ok, b.sequence)
		}
	}
	return ""
}

// differsByKey is differs for a log that may be partly compacted. It must have the last value of each key, and no
// record that was never written.
func (g *crashLog) differsByKey(t *testing.T, l *Log, s *crashState) string {
	written, want := map[offset]crashRecord{}, map[string]string{}
	for _, c := range s.pairs {
		written[c.at] = c
		if want[c.key] = c.value; c.value == "" {
			delete(want, c.key)
		}
	}
	for _, b := range readAll(t, l, l.Ends().Start, 1<<20) {
		err := kafkaproto.Records(b, func(r kafkaproto.Record) error {
			if c, ok := written[r.Offset]; !ok || c.key != string(r.Key) || c.value != string(r.Value) {
				return fmt.Errorf("%d has %q %q, written was %q %q", r.Offset, r.Key, r.Value, c.key, c.value)
			}
			return nil
		})
		if err != nil {
			return err.Error()
		}
	}
	if got, _, _ := lastValues(t, l); !maps.Equal(got, want) {
		return fmt.Sprintf("the last values are %v and not %v", got, want)
	}
	return ""
}
