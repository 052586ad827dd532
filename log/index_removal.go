package log

// How a large deletion leaves the index without delaying seals
//
// Removing a run means reading it, to lower the live bytes of its file. Half of a large directory has millions of runs, and appends would
// block if one seal read them all. So a seal removes the runs of logs only until it has read indexLimits.changeRuns. For the other logs it
// stores the new log start offset and a debt, and leaves their runs and entries, as they are between a deletion and its seal. Jobs that
// alternate with seals then pay the debts. A later seal pays one itself if the log is truncated or created again, and so does the
// installation of a copy that compaction by key has made.
//
// A clean shutdown pays all debts. After a crash, a release up to 0.7.0 must not mistake the remaining runs for those of a new log. So a
// deleted log keeps a meta without an incarnation. Those releases delete such a log when they start (replay.deleteUncreated).

import (
	"maps"
	"slices"
	"sync"
)

// debt describes the runs that the index still has below a log's start offset. A higher value includes the lower ones.
type debt uint8

const (
	debtNone    debt = iota
	debtExpired      // they have merely expired (expiry.go)
	debtDeleted
	debtLog // the log was deleted, and its meta is deletedMeta
)

var deletedMeta = meta{start: 1 << 62, next: 1 << 62}

func (m *meta) isDeleted() bool { return m.incarnation == 0 && m.start == deletedMeta.start }

// debts holds the debts of an index.
type debts struct {
	mu   sync.Mutex
	logs map[tp]debt
}

func (d *debts) of(id tp) debt {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.logs[id]
}

func (d *debts) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.logs)
}

func (d *debts) apply(changed map[tp]debt) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, owed := range changed {
		d.logs[id] = owed
		if owed == debtNone {
			delete(d.logs, id)
		}
	}
}

// loadDebts loads the debts of logs that exist. If an older release has paid one, paying it again changes nothing.
func (x *index) loadDebts() error {
	return x.scan([]byte{keyDebt}, []byte{keyDebt + 1}, func(k, v []byte) (bool, error) {
		id, err := decodeLogKey(k)
		if err != nil || len(v) != 1 || debt(v[0]) != debtExpired && debt(v[0]) != debtDeleted {
			return false, errIndex
		}
		x.debts.apply(map[tp]debt{id: max(debt(v[0]), x.debts.of(id))})
		return true, nil
	})
}

// owed returns the debt of a log after the change so far.
func (b *indexChange) owed(id tp) debt {
	if owed, changed := b.debts[id]; changed {
		return owed
	}
	return b.s.e.index.debts.of(id)
}

// noteRunRead counts a run that the change has read.
func (b *indexChange) noteRunRead() {
	b.runsRead++
	if b.runsRead%entriesPerYield == 0 {
		b.s.worker.Yield()
	}
}

// isFull reports whether the change should leave further logs to another one.
func (b *indexChange) isFull() bool { return b.runsRead >= b.s.e.opts.indexLimits.changeRuns }

// removeObsoleteKeys removes the keys that the sealed file has invalidated: all keys of a deleted log, those below a
// new log start offset, and those of truncated offsets.
func (b *indexChange) removeObsoleteKeys(c *capture) error {
	ch, id := &c.changes, c.log.id
	owed := b.owed(id)
	switch {
	case b.deleted[id]:
		return nil // the capture of the log's deletion has removed everything already
	case owed == debtLog:
		return b.pay(id) // c belongs to a new log with that ID
	case !ch.deleted && !ch.started && ch.truncated < 0 && (owed == debtNone || !ch.untiered):
		return nil
	}
	oldStart, err := b.s.e.index.logStart(id)
	if err != nil {
		return err
	}
	if (ch.deleted || ch.erased) && oldStart > 0 {
		b.erased |= topicSetOf(id)
	}
	// A recovery runs no jobs. endTieredDelays needs to know all files with expired records.
	mayWait := b.isFull() && b.s.running
	switch {
	case mayWait && ch.deleted:
		b.oweLog(id)
		return nil
	case mayWait && ch.truncated < 0 && !ch.untiered && c.start > oldStart:
		b.oweStart(c, owed)
		return nil
	}
	return b.removeRuns(c, oldStart)
}

func (b *indexChange) oweLog(id tp) {
	b.debts[id] = debtLog
	for _, kind := range logKeyKinds {
		if kind != keyEntry && kind != keyRun {
			b.delExisting(logKey(nil, kind, id), afterLog(nil, kind, id))
		}
	}
	b.set(logKey(nil, keyMeta, id), deletedMeta.encode())
}

func (b *indexChange) oweStart(c *capture, owed debt) {
	id := c.log.id
	owed = max(owed, debtExpired)
	if c.changes.erased {
		owed = debtDeleted
	}
	b.debts[id] = owed
	b.set(logKey(nil, keyDebt, id), []byte{byte(owed)})
	for _, kind := range []byte{keyAborted, keyHole} {
		b.delExisting(logKey(nil, kind, id), offsetKey(nil, kind, id, c.start))
	}
}

// pay removes the runs that a log owes.
func (b *indexChange) pay(id tp) error {
	c := &capture{log: &Log{id: id}, changes: noChanges}
	if b.owed(id) == debtLog {
		c.changes.deleted = true
		b.set(logKey(nil, keyMeta, id), nil) // this very change may have set it
	}
	start, err := b.s.e.index.logStart(id)
	if err != nil {
		return err
	}
	return b.removeRuns(c, start)
}

// A change that pays debts may rewrite the keys of all files, so it reads this many times indexLimits.changeRuns unless a seal is waiting.
const changesPerPayment = 16

// payDebts pays as many debts as one change may read.
func (s *sealer) payDebts() error {
	b, d := s.newChange(), &s.e.index.debts
	d.mu.Lock()
	ids := slices.SortedFunc(maps.Keys(d.logs), tp.Compare)
	d.mu.Unlock()
	for _, id := range ids {
		if err := b.pay(id); err != nil {
			return err
		}
		_, sealWaits := s.progress()
		if b.isFull() && (sealWaits || b.runsRead >= changesPerPayment*s.e.opts.indexLimits.changeRuns) {
			break
		}
	}
	if err := b.resolveDeletions(); err != nil {
		return err
	}
	return b.commit()
}

// payDebtsOfCleaned pays the debts of the logs that compaction by key has copied to the files. A pass claims all offsets from 0 on, but reads
// only those from the log start offset on, so checkCopies would reject it while the index has lower ones.
func (s *sealer) payDebtsOfCleaned(files []*sortedFile) error {
	s.worker.Resume()
	b := s.newChange()
	for _, f := range files {
		for i := range f.tasks {
			m := &f.tasks[i]
			if m.filter == nil || b.owed(m.log) == debtNone {
				continue
			}
			if err := b.pay(m.log); err != nil {
				return err
			}
		}
	}
	if len(b.debts) == 0 {
		return nil
	}
	if err := b.resolveDeletions(); err != nil {
		return err
	}
	return b.commit()
}

// queueUpkeep queues the job that pays debts and derives summaries, if it has work. sealer.mu is held.
func (s *sealer) queueUpkeep() {
	x := s.e.index
	if !s.upkeepQueued && (x.debts.count() > 0 || !s.closed && x.summaries.anyDue()) {
		s.upkeepQueued = true
		s.jobs = append(s.jobs, s.upkeep)
	}
}

// upkeep makes one change, and queues itself again. After an error it waits for sealer.retry.
func (s *sealer) upkeep() {
	s.worker.Resume()
	var err error
	if s.e.index.debts.count() > 0 {
		err = retryRepaired(s.payDebts)
	} else {
		err = s.summarize()
	}
	if err != nil && s.e.Failed() == nil {
		s.e.reportRetriable("update the index", s.e.handleIndexError(err))
	}
	s.checkLive(nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.upkeepQueued = false
	if err == nil {
		s.queueUpkeep()
	}
}
