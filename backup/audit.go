package backup

// Each restore point builds on up to a day of rounds, so one lost object spoils all later points. Every node therefore compares the rounds
// that its positions build on with a listing, and copies the affected logs again. The active controller also examines the rounds of older
// restore points, which it can only report (audit_retained.go).
//
// A listing shows a missing chunk by its sequence number. A missing round leaves a gap in time, as does one that a busy or stopped node has
// left out. The head of the round after a gap tells them apart, because it names its predecessor.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

const (
	// The pause between audits grows with the listing, so that a node sends at most one list request per roundsPerListPage.
	minRoundsPerAudit = 6
	roundsPerListPage = 3
	listPageObjects   = 1000
	// retainedAuditInterval is how often the active controller audits a window of the older rounds.
	retainedAuditInterval = time.Hour
	// roundsPerWindow is the size of that window: a day by default.
	roundsPerWindow = 8640
)

// noNode is the node of a roundID that stands for a metadata object.
const noNode = -1

type roundID struct {
	at   kafkaproto.Timestamp
	node int32
}

// lostRound is a round that the store lacks, or lacks a part of. The node's other rounds since after may be lost too.
type lostRound struct {
	roundID
	after kafkaproto.Timestamp
}

// auditor is a Writer's state between audits. An audit runs in the background, so that a long listing delays no round.
type auditor struct {
	running        *audit
	last, lastFull kafkaproto.Timestamp // the rounds of the last audit, and of the last one with a window; future numbers depend on the clock
	pause          time.Duration        // after last
	nextWindow     kafkaproto.Timestamp // where that window begins; 0: at the oldest restore point
	oldestSeen     kafkaproto.Timestamp // the oldest round that an audit has listed
	expected       map[roundID]bool     // rounds that were complete, and whose loss may leave no gap before a later round
	linked         map[roundID]bool     // rounds whose predecessor is in expected
	reported       map[roundID]bool
	summaries      map[kafkaproto.Timestamp]roundSummary // see retainedAudit.known
}

// audit is one comparison. Its goroutine owns it until done is closed.
type audit struct {
	catalog          *Catalog
	interval         kafkaproto.Timestamp
	from, needed, to kafkaproto.Timestamp // the writer builds on the rounds [needed, to]; a window begins at from
	oldestSeen       kafkaproto.Timestamp
	expected, linked map[roundID]bool
	singles          []string       // further objects that a restore needs
	lastChunk        string         // of the round at to
	retained         *retainedAudit // nil without a window

	done         chan struct{}
	lost         []lostRound
	lostMetadata []kafkaproto.Timestamp
	lacksSingle  bool
	objects      int // from needed on
	err          error
}

// base returns the oldest round that a position builds on.
func (p position) base() kafkaproto.Timestamp { return min(p.whole, cmp.Or(p.pinnedAt, p.whole)) }

func (a *auditor) expect(r roundID) {
	if a.expected == nil {
		a.expected = map[roundID]bool{}
	}
	a.expected[r] = true
}

// startAudit starts an audit up to the last round, if one is due.
func (w *Writer) startAudit(ctx context.Context) {
	s := &w.audits
	if s.running != nil || w.steps.between(s.last, w.last) < millis(s.pause) {
		return
	}
	a := &audit{
		catalog: newCatalog(w.o.Store, w.root, w.o.Key), interval: millis(w.o.Interval), needed: w.last, to: w.last,
		expected: map[roundID]bool{}, linked: map[roundID]bool{}, lastChunk: w.written[len(w.written)-1], done: make(chan struct{}),
	}
	a.catalog.briefBefore = a.to + 1
	a.catalog.steps = w.steps
	for _, pos := range w.at {
		a.needed = min(a.needed, pos.base())
	}
	a.from = a.needed
	a.oldestSeen = min(a.needed, cmp.Or(s.oldestSeen, a.needed))
	retainedFrom := w.steps.before(w.last, w.o.Keep)
	retained := min(a.needed, retainedFrom)
	if w.digest != "" { // this node has backed up the current metadata
		a.singles = []string{clustersFolder + w.root, w.root + metadataFolder + timeName(w.metadataAt)}
		if w.steps.between(s.lastFull, w.last) >= millis(retainedAuditInterval) {
			a.retained = &retainedAudit{from: retainedFrom, start: s.nextWindow, known: s.summaries}
			s.lastFull = w.last
		}
	}
	for _, rounds := range []map[roundID]bool{s.expected, s.linked, s.reported} {
		maps.DeleteFunc(rounds, func(r roundID, _ bool) bool { return r.at < retained })
	}
	maps.Copy(a.expected, s.expected)
	maps.Copy(a.linked, s.linked)
	s.running = a
	w.progress.auditPause.CompareAndSwap(0, int64(minRoundsPerAudit*w.o.Interval))
	go func() {
		defer close(a.done)
		a.err = a.run(objstore.OnPage(ctx, w.progress.audit.Advance))
		w.progress.audit.Finish(a.err == nil)
	}()
}

// wait waits for the running audit, whose context has ended.
func (a *auditor) wait() {
	if a.running != nil {
		<-a.running.done
	}
}

func (a *audit) run(ctx context.Context) error {
	c := a.catalog
	for _, name := range a.singles {
		_, err := c.get(ctx, name, 1)
		if err != nil && !unreadable(err) {
			return err
		}
		a.lacksSingle = a.lacksSingle || err != nil
	}
	if a.retained != nil {
		if err := a.listWindow(ctx); err != nil {
			return err
		}
	}
	if err := addReadable(ctx, c, dataFolder, a.needed, a.to); err != nil {
		return err
	}
	c.dropIncomplete()
	for _, at := range c.times {
		a.oldestSeen = min(a.oldestSeen, at)
		if at >= a.needed {
			a.objects += listedChunks(c.at(at))
		}
	}
	if a.retained != nil {
		if err := a.findLostMetadata(ctx); err != nil {
			return err
		}
	}
	if err := a.followGaps(ctx); err != nil {
		return err
	}
	if err := a.findLost(ctx); err != nil || len(a.lost)+len(a.lostMetadata) == 0 && !a.lacksSingle && c.rounds[a.needed] != nil {
		return err
	}
	_, err := c.get(ctx, a.lastChunk, 1) // without that, the store may only be unmounted; checkLast handles both cases
	return err
}

// covers reports whether the audit has listed a round.
func (a *audit) covers(at kafkaproto.Timestamp) bool {
	return at >= a.from && at <= a.to && (at >= a.needed || at <= a.retained.end)
}

// addReadable is Catalog.addRange for the objects that can be read.
func addReadable(ctx context.Context, c *Catalog, folder string, from, to kafkaproto.Timestamp) error {
	for o, err := range listRange(ctx, c.store, c.root, folder, from, to) {
		if err != nil {
			return err
		}
		if !o.Archived && o.Size > 0 {
			c.add(o)
		}
	}
	return nil
}

// findLost lists each missing round once more, because another node may have completed it during the first listing.
func (a *audit) findLost(ctx context.Context) error {
	c := a.catalog
	listings := objstore.NewTransfers(ctx, 0)
	for r := range a.expected {
		swept := r.at < a.oldestSeen // before this process began, the retention may have been shorter
		if !a.covers(r.at) || swept || c.hasRound(r) {
			continue
		}
		again := newCatalog(c.store, c.root, c.key)
		listings.GoInOrder(0, func(ctx context.Context) error { return addReadable(ctx, again, dataFolder, r.at, r.at) }, func() error {
			again.dropIncomplete()
			if !again.hasRound(r) {
				a.lost = append(a.lost, lostRound{r, c.roundBefore(r)})
			}
			return nil
		})
	}
	return listings.Wait()
}

// followGaps adds to a.expected the rounds that lack a chunk, the predecessors of the rounds after gaps, and each node's last round.
func (a *audit) followGaps(ctx context.Context) error {
	c := a.catalog
	last := map[int32]kafkaproto.Timestamp{}
	heads := objstore.NewTransfers(ctx, 0)
	for _, at := range c.times {
		for node, chunks := range c.rounds[at].nodes {
			r := roundID{at, node}
			if !c.hasRound(r) {
				a.expected[r] = true
			}
			follows := c.steps.between(last[node], at) <= a.interval
			last[node] = at
			if follows || a.linked[r] {
				continue
			}
			var head []byte
			heads.GoInOrder(0, func(ctx context.Context) (err error) {
				head, err = c.get(ctx, chunks[0].name, int64(previousAt+8))
				return err
			}, func() error {
				if len(head) == previousAt+8 && previousOf(head) != 0 {
					a.expected[roundID{previousOf(head), node}] = true
				}
				a.linked[r] = true
				return nil
			})
		}
	}
	for node, at := range last {
		if c.steps.between(at, a.to) > a.interval { // otherwise its next round names it, or the next audit finds it here
			a.expected[roundID{at, node}] = true
		}
	}
	return heads.Wait()
}

// hasRound reports whether all chunks of a round are listed.
func (c *Catalog) hasRound(r roundID) bool {
	if c.rounds[r.at] == nil {
		return false
	}
	chunks := c.rounds[r.at].nodes[r.node]
	return len(chunks) > 0 && chunks[len(chunks)-1].seq < listedChunks(chunks)
}

// roundBefore returns the time of the node's preceding complete round, or 0.
func (c *Catalog) roundBefore(r roundID) kafkaproto.Timestamp {
	n, _ := slices.BinarySearch(c.times, r.at)
	for _, at := range slices.Backward(c.times[:n]) {
		if c.hasRound(roundID{at, r.node}) {
			return at
		}
	}
	return 0
}

// applyAudit makes the next round repair what a finished audit has found.
func (w *Writer) applyAudit() {
	s := &w.audits
	a := s.running
	if a == nil {
		return
	}
	select {
	case <-a.done:
	default:
		return
	}
	s.running = nil
	pause := w.o.Interval * time.Duration(max(minRoundsPerAudit, roundsPerListPage*(a.objects/listPageObjects+1)))
	s.last = a.to
	s.pause = pause
	w.progress.auditPause.Store(int64(pause))
	if a.err != nil {
		if !errors.Is(a.err, context.Canceled) {
			w.failed(fmt.Errorf("audit of the backup: %w", a.err))
		}
		return
	}
	maps.Copy(a.expected, s.expected)
	s.expected = a.expected
	s.linked = a.linked
	s.oldestSeen = a.oldestSeen
	if a.lacksSingle {
		w.known = false
		w.metadataAt = 0
		w.reportLost(roundID{a.to, w.o.NodeID}, errors.New("the store has lost the backup's metadata or marker; writing it again"))
	}
	if a.retained != nil {
		s.summaries = a.retained.known
		s.nextWindow = a.nextWindow()
	}
	for _, at := range a.lostMetadata {
		w.reportLost(roundID{at, noNode}, fmt.Errorf("the store has lost the backup's metadata of %s, which older restore points need", w.steps.time(at).Format(time.RFC3339)))
	}
	for _, r := range a.lost {
		w.reportLost(r.roundID, fmt.Errorf("the store has lost the backup round of node %d at %s; copying the affected partitions again: "+
			"remove any lifecycle rule that deletes objects", r.node, w.steps.time(r.at).Format(time.RFC3339)))
	}
	for id, pos := range w.at {
		if a.spoils(pos, w.o.NodeID) {
			pos.next = kafkaproto.NoOffset // no log continues from there
			w.at[id] = pos
		}
	}
}

// spoils reports whether a position of the node self may build on a lost round.
func (a *audit) spoils(pos position, self int32) bool {
	base := pos.base()
	if a.covers(base) && a.catalog.rounds[base] == nil {
		return true
	}
	return slices.ContainsFunc(a.lost, func(r lostRound) bool { return r.at >= base && (r.node == self || r.after < pos.inherited) })
}

// reportLost reports each loss once.
func (w *Writer) reportLost(r roundID, err error) {
	s := &w.audits
	if s.reported[r] {
		return
	}
	if s.reported == nil {
		s.reported = map[roundID]bool{}
	}
	s.reported[r] = true
	w.failed(err)
	if f := w.o.Events.Lost; f != nil {
		f(w.steps.time(r.at))
	}
}
