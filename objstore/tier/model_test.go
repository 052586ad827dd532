package tier

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// modelled is a partition with three replicas, clean and unclean elections, and a store that loses responses and
// applies writes late. Former leaders keep running for a while. The invariants are checked after each step.
type modelled struct {
	r        *rand.Rand
	now      kafkaproto.Timestamp
	bucket   *bucket
	replicas [3][]kafkaproto.LeaderEpoch
	starts   [3]kafkaproto.Offset
	high     int // the high watermark
	leaders  []*modelLeader
	late     []WriteManifest
	traced   bool
	trace    strings.Builder
}

type modelLeader struct {
	epoch   kafkaproto.LeaderEpoch
	replica int
	m       *Machine
	log     []kafkaproto.LeaderEpoch // a former leader's log at the next election
	start   kafkaproto.Offset
	high    int
	waiting []Action
	stopped error
	tiered  kafkaproto.Offset
}

// listing is a result of List that has not been delivered yet.
type listing struct{ Listed }

func (listing) action() {}

func TestModel(t *testing.T) {
	seeds := 60
	if testing.Short() {
		seeds = 10
	}
	unclean, named := 0, 0
	for seed := range seeds {
		w := newModelled(seed, false)
		err := w.run(&unclean)
		if w.bucket.manifest != nil {
			named += len(mustDecode(t, w.bucket).Objects)
		}
		if err != nil {
			w = newModelled(seed, true)
			err = w.run(&unclean)
			log := w.trace.String()
			t.Fatalf("seed %d: %v\n%s", seed, err, log[max(0, len(log)-4000):])
		}
	}
	if unclean < seeds || named < seeds {
		t.Errorf("%d unclean elections and %d objects in %d seeds: the test does too little", unclean, named, seeds)
	}
}

func newModelled(seed int, traced bool) *modelled {
	return &modelled{r: rand.New(rand.NewPCG(uint64(seed), 1)), bucket: newBucket(), now: 1000, traced: traced}
}

func (w *modelled) note(format string, args ...any) {
	if w.traced {
		fmt.Fprintf(&w.trace, format+"\n", args...)
	}
}

func (w *modelled) run(unclean *int) error {
	w.elect(0)
	for range 600 {
		w.now += kafkaproto.Timestamp(w.r.IntN(800))
		l := w.leaders[len(w.leaders)-1]
		if w.r.IntN(3) == 0 && len(w.leaders) > 1 {
			l = w.leaders[w.r.IntN(len(w.leaders))]
		}
		switch n := w.r.IntN(40); {
		case n == 0:
			w.elect(w.r.IntN(3))
		case n == 1:
			*unclean++
			w.lose()
		case n == 2 && len(w.late) > 0:
			i := w.r.IntN(len(w.late))
			w.note("late write: %v", w.bucket.write(w.late[i]))
			w.late = slices.Delete(w.late, i, i+1)
		case n < 10:
			w.replicate()
		case n < 20:
			w.offer(l)
		case n == 20:
			w.step(l, Retain{Retention: Retention{Time: -1, Bytes: int64(w.r.IntN(2000))}, PageDropped: true})
		case n == 21:
			if to := l.start + kafkaproto.Offset(w.r.IntN(10)); to <= kafkaproto.Offset(l.high) && l == w.leaders[len(w.leaders)-1] && l.m.Ready() {
				w.moveStart(l, to)
			}
		case n == 22:
			// By the time that an object is deleted, former leaders know that they were replaced.
			w.now += kafkaproto.Timestamp(time.Hour.Milliseconds())
			w.leaders = w.leaders[len(w.leaders)-1:]
			w.step(w.leaders[0], Tick{})
		default:
			if err := w.execute(l, true); err != nil {
				return err
			}
		}
		if err := w.check(); err != nil {
			return err
		}
	}
	return w.finish()
}

// elect performs a clean election: the replica has all committed records.
func (w *modelled) elect(replica int) {
	if len(w.replicas[replica]) < w.high || !w.depose() {
		return
	}
	if len(w.leaders) > 3 {
		w.leaders = w.leaders[1:]
	}
	epoch := kafkaproto.LeaderEpoch(1)
	if n := len(w.leaders); n > 0 {
		epoch = w.leaders[n-1].epoch + 1
	}
	l := &modelLeader{epoch: epoch, replica: replica, start: w.starts[replica]}
	w.leaders = append(w.leaders, l)
	w.note("replica %d leads in epoch %d with %d records from %d on, high watermark %d", replica, epoch, len(w.replicas[replica]), l.start, w.high)
	var first []Action
	l.m, first = New(w.now, Config{Log: testLog, Incarnation: Incarnation{1}, Epoch: epoch, Random: uint64(epoch) << 32, ObjectBytes: 50, LeastBytes: 20, Uploads: 2, Objects: 6, MaxAge: time.Minute, DeleteDelay: time.Hour})
	w.take(l, first)
}

// depose freezes the leader's log, so that it can keep running as a former leader. A leader that is still comparing its
// log with the manifest is not deposed, because nothing was committed in its epoch.
func (w *modelled) depose() bool {
	if len(w.leaders) == 0 {
		return true
	}
	l := w.leaders[len(w.leaders)-1]
	if l.m.Ready() && l.log == nil {
		l.log, l.high = append([]kafkaproto.LeaderEpoch{}, w.replicas[l.replica]...), w.high
	}
	return l.m.Ready()
}

// lose performs an unclean election: it truncates all replicas to a prefix, and elects one of them.
func (w *modelled) lose() {
	if !w.depose() {
		return
	}
	replica := w.r.IntN(3)
	left := w.r.IntN(len(w.replicas[replica]) + 1)
	if w.starts[replica] > kafkaproto.Offset(left) {
		left, w.starts[replica] = 0, 0
	}
	w.replicas[replica] = slices.Clone(w.replicas[replica][:left])
	w.note("replica %d has only %d records left", replica, left)
	w.high = min(w.high, left)
	w.elect(replica)
}

// replicate appends to the leader's log, and copies it to the followers.
func (w *modelled) replicate() {
	l := w.leaders[len(w.leaders)-1]
	if !l.m.Ready() {
		return
	}
	log := &w.replicas[l.replica]
	*log = append(*log, slices.Repeat([]kafkaproto.LeaderEpoch{l.epoch}, w.r.IntN(12))...)
	minEnd := len(*log)
	for i := range w.replicas {
		if i != l.replica {
			same := 0
			for same < min(len(w.replicas[i]), len(*log)) && (w.replicas[i][same] == (*log)[same] || same < int(max(w.starts[i], l.start))) {
				same++
			}
			w.replicas[i] = slices.Clone((*log)[:same+w.r.IntN(len(*log)-same+1)])
			w.starts[i] = min(l.start, kafkaproto.Offset(len(w.replicas[i])))
			minEnd = min(minEnd, len(w.replicas[i]))
		}
	}
	w.high = max(w.high, minEnd)
}

func (w *modelled) current(l *modelLeader) bool { return l == w.leaders[len(w.leaders)-1] }

// logOf returns the log as a leader sees it.
func (w *modelled) logOf(l *modelLeader) ([]kafkaproto.LeaderEpoch, int) {
	if w.current(l) {
		return w.replicas[l.replica], w.high
	}
	return l.log, l.high
}

func (w *modelled) offer(l *modelLeader) {
	_, high := w.logOf(l)
	first := l.m.Next()
	if next := min(first+5, kafkaproto.Offset(high)); next > first && l.m.Ready() {
		w.step(l, Offer{First: first, Next: next, Bytes: int64(next-first) * 10, Since: w.now, Wanted: true})
	}
}

func (w *modelled) moveStart(l *modelLeader, to kafkaproto.Offset) {
	if to <= l.start {
		return
	}
	l.start = to
	if log := &w.replicas[l.replica]; w.current(l) {
		for len(*log) < int(to) {
			*log = append(*log, 0)
		}
		w.starts[l.replica], w.high = to, max(w.high, int(to))
	}
	w.step(l, StartMoved{to})
}

func (w *modelled) step(l *modelLeader, in Input) { w.take(l, l.m.Step(w.now, in)) }

func (w *modelled) take(l *modelLeader, actions []Action) {
	for _, a := range actions {
		if write, ok := a.(WriteManifest); ok && w.traced {
			m, _ := DecodeManifest(write.Data)
			w.note("%d: epoch %d: write %d if it is %s: %s", w.now, l.epoch, m.Counter, write.Replaces, describe(m))
		} else if w.traced {
			w.note("%d: epoch %d: %T%.200s", w.now, l.epoch, a, fmt.Sprint(a))
		}
		switch a := a.(type) {
		case Stop:
			l.stopped = a.Err
		case Tiered:
			l.tiered = a.End
		default:
			l.waiting = append(l.waiting, a)
		}
	}
}

// execute executes one of the pending actions, with or without faults.
func (w *modelled) execute(l *modelLeader, faults bool) error {
	if len(l.waiting) == 0 {
		w.step(l, Tick{})
		return nil
	}
	i := w.r.IntN(len(l.waiting))
	a := l.waiting[i]
	l.waiting = slices.Delete(l.waiting, i, i+1)
	log, _ := w.logOf(l)
	switch a := a.(type) {
	case ReadManifest:
		w.step(l, ManifestRead{w.bucket.manifest, versionOf(w.bucket.manifest), localOf(l.start, log)})
	case ReadPage:
		w.step(l, PageRead{a.Name, w.bucket.pages[a.Name]})
	case TakeBack:
		if err := w.takeBack(l, a); err != nil {
			return err
		}
	case PutObject:
		if w.bucket.objects[a.Name].records != nil {
			return fmt.Errorf("object %v is written twice", a.Name)
		}
		w.step(l, put(w.bucket, a, log))
	case PutPage:
		w.bucket.pages[a.Name] = a.Data
		w.step(l, PagePut{a.Name})
	case WriteManifest:
		switch n := w.r.IntN(8); {
		case faults && n == 0:
			w.late = append(w.late, a)
			w.step(l, ManifestRejected{})
		case !w.bucket.write(a), faults && n == 1:
			w.step(l, ManifestRejected{})
		default:
			w.step(l, ManifestWritten{versionOf(a.Data)})
		}
	case Delete:
		w.bucket.delete(a.Names)
		w.step(l, Deleted(a))
	case DeleteDroppedPage:
		w.bucket.delete(append(w.bucket.droppedIn(a.Page), a.Page.Name))
		w.step(l, Deleted{[]Name{a.Page.Name}})
	case MoveStart:
		w.moveStart(l, a.To)
	case List:
		in := Listed{Names: w.bucket.names(), View: l.m.View()}
		for i := range l.m.View().Pages {
			p, err := DecodePage(w.bucket.pages[l.m.View().Pages[i].Name], &l.m.View().Pages[i])
			if err != nil {
				return err
			}
			in.Pages = append(in.Pages, p)
		}
		l.waiting = append(l.waiting, listing{in}) // the machine keeps running meanwhile
	case listing:
		w.step(l, a.Listed)
	}
	return nil
}

func (w *modelled) takeBack(l *modelLeader, a TakeBack) error {
	all, err := w.bucket.read(a.From)
	if err != nil {
		return err
	}
	if !w.current(l) {
		w.step(l, TakenBack{})
		return nil
	}
	log := &w.replicas[l.replica]
	if a.First > kafkaproto.Offset(len(*log)) {
		*log, l.start, w.starts[l.replica] = make([]kafkaproto.LeaderEpoch, a.First), a.First, a.First
	}
	if from := a.First - all.first; from >= 0 && a.Next-all.first <= kafkaproto.Offset(len(all.records)) {
		*log = append(*log, all.records[from:a.Next-all.first]...)
	} else {
		return fmt.Errorf("%d to %d are to be taken back, there are %d to %d", a.First, a.Next, all.first, all.first+kafkaproto.Offset(len(all.records)))
	}
	w.high = max(w.high, len(*log))
	w.step(l, TakenBack{})
	return nil
}

func mustDecodeModel(b *bucket) *Manifest {
	if b.manifest == nil {
		return &Manifest{}
	}
	m, err := DecodeManifest(b.manifest)
	if err != nil {
		panic(err)
	}
	return m
}

// check verifies that every object in the stored manifest exists, and that the leader's view matches its own log.
func (w *modelled) check() error {
	if _, err := w.bucket.read(mustDecodeModel(w.bucket)); err != nil {
		return fmt.Errorf("the manifest in the store: %w", err)
	}
	l := w.leaders[len(w.leaders)-1]
	if l.stopped != nil {
		return fmt.Errorf("the leader has stopped: %w", l.stopped)
	}
	view := l.m.View()
	if view == nil {
		return nil
	}
	all, err := w.bucket.read(view)
	if err != nil {
		return fmt.Errorf("the view of the leader in epoch %d: %s: %w", l.epoch, describe(view), err)
	}
	log := w.replicas[l.replica]
	for i, epoch := range all.records {
		if o := int(all.first) + i; o >= int(l.start) && (o >= len(log) || log[o] != epoch) {
			return fmt.Errorf("offset %d has epoch %d in the tier, and the leader's log of %d records has another", o, epoch, len(log))
		}
	}
	if end := all.first + kafkaproto.Offset(len(all.records)); l.tiered > max(end, l.start) {
		return fmt.Errorf("told to be tiered up to %d, the view ends at %d", l.tiered, end)
	}
	return nil
}

// finish ends all faults. The manifest must then cover all committed records, and a day and an hour later the store
// must hold no orphans.
func (w *modelled) finish() error {
	w.note("no more faults")
	w.late = nil
	w.elect(w.leaders[len(w.leaders)-1].replica) // so that all objects belong to former leaders
	w.leaders = w.leaders[len(w.leaders)-1:]
	l := w.leaders[0]
	for i := range 600 {
		w.now += 500
		if i == 300 {
			w.now += kafkaproto.Timestamp(25 * time.Hour.Milliseconds())
		}
		if i >= 300 && i < 400 {
			w.replicate() // the log grows while the store is listed
		}
		w.offer(l)
		if err := w.execute(l, false); err != nil {
			return err
		}
		if err := w.check(); err != nil {
			return err
		}
	}
	m := mustDecodeModel(w.bucket)
	if end := max(m.Next(), l.start); int(end)+1 < w.high {
		return fmt.Errorf("tiered up to %d of %d", end, w.high)
	}
	named := map[Name]bool{}
	objects, err := w.bucket.all(m)
	for _, o := range objects {
		named[o.Name] = true
	}
	for i := range m.Pages {
		named[m.Pages[i].Name] = true
	}
	for i := range m.Dropped {
		named[m.Dropped[i].Name] = true
		for _, n := range w.bucket.droppedIn(m.Dropped[i]) {
			named[n] = true
		}
	}
	for _, n := range w.bucket.names() {
		if !named[n] && n.Epoch < l.epoch {
			return fmt.Errorf("%v is left, and no manifest names it", n)
		}
	}
	return err
}
