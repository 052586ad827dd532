package index

// Summaries: the level of the index above runs
//
// A large log has tens of thousands of runs. Its summary divides them into sections of a few hundred, and has the size and the largest
// timestamp of each. Sizes, segment boundaries and searches by time then read the runs of only the sections in which their answer lies.
// All summaries are in memory, and in the index for the next startup.
//
// A summary is optional, because readers scan the runs of a log without one. It has two sources:
//
//   - The sealer derives it from the runs, in a job of its own (DeriveSummaries). It does so for a log that a reader has found to be large, or
//     that keeps growing. So an index rebuild and an upgrade need not know about summaries.
//   - Every change of the index applies the runs that it adds and removes (Batch.CountRun), without reading others. That keeps the
//     sums exact. But if it removes the run with an extreme value of a section, such as the largest timestamp, the old value is only a
//     bound. The section is then loose. The sealer derives it again, as it does a section that has become too long.
//
// Releases up to 0.7.0 change runs without updating the summaries. Every change of a run also changes the live bytes of its file, which all
// releases maintain, and which never rise. So the summaries are stored with a checksum of the live bytes of all files, and a startup
// discards them if that does not match.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
	"github.com/streambus/streambus/log/internal/varint"
)

// Limits are the numbers of runs that structure the sealer's work. Tests lower them.
type Limits struct {
	SectionRuns int // in a new section; it is divided at twice as many
	ChangeRuns  int // after which a change turns to no further log
}

var DefaultLimits = Limits{SectionRuns: 256, ChangeRuns: 64 << 10}

// summaryRuns is the number of runs from which a log gets a summary.
func (m Limits) summaryRuns() int { return max(m.SectionRuns/16, 1) }

// probeOdds: one in this many changes of a log without a summary has its runs counted.
const probeOdds = 32

// Section summarizes the runs of a log whose last offsets are at least from, and below the from of the next section. The first section also
// has any lower ones.
type Section struct {
	from        offset
	Base        offset // of the first run
	first, Last offset // the last offsets of the first and the last run
	MaxTime     int64
	Bytes       int64
	runs        int32
	loose       bool // base, first, last and MaxTime are only bounds
	Irregular   bool // a run is in a linked file or has no timestamp, so its MaxTime cannot stand for its records
}

func sectionOf(r *stored.Run) Section {
	return Section{
		from: r.Last, Base: r.Base, first: r.Last, Last: r.Last, MaxTime: r.MaxTime, Bytes: r.Bytes, runs: 1,
		Irregular: r.SourceWAL == 0 || r.MaxTime < 0,
	}
}

// add adds the runs of o. Either may have none.
func (s *Section) add(o Section) {
	switch {
	case o.runs == 0:
	case s.runs == 0:
		*s = o
	default:
		s.Base = min(s.Base, o.Base)
		s.first = min(s.first, o.first)
		s.Last = max(s.Last, o.Last)
		s.MaxTime = max(s.MaxTime, o.MaxTime)
		s.Bytes += o.Bytes
		s.runs += o.runs
		s.Irregular = s.Irregular || o.Irregular
	}
}

// sectionEdit has the runs that a change adds to a section, and those that it removes.
type sectionEdit struct{ added, removed Section }

func (d *sectionEdit) apply(s Section) Section {
	s.add(d.added)
	if d.removed.runs == 0 {
		return s
	}
	s.Bytes -= d.removed.Bytes
	s.runs -= d.removed.runs
	// An extreme value is certain to stay if no removed run has it, or if an added one does, as after sorting.
	for _, extreme := range [...]func(*Section) int64{
		func(s *Section) int64 { return int64(s.Base) },
		func(s *Section) int64 { return int64(s.first) },
		func(s *Section) int64 { return int64(s.Last) },
		func(s *Section) int64 { return s.MaxTime },
	} {
		stays := extreme(&d.removed) != extreme(&s) || d.added.runs > 0 && extreme(&d.added) == extreme(&s)
		s.loose = s.loose || !stays
	}
	return s
}

// summary has the sections of a log, in order. Readers share it, so it is replaced and never modified.
type summary []Section

// sectionFor returns the index of the section to which the run with a last offset belongs.
func (m summary) sectionFor(last offset) int {
	return max(sort.Search(len(m), func(i int) bool { return m[i].from > last })-1, 0)
}

// summaries holds the summaries of an index. They change right after the index does, and before a seal raises Log.sealed.
type summaries struct {
	limits Limits
	// Only the goroutine that changes the index uses the next two.
	checksum uint64
	stale    bool // the index has keys of discarded summaries

	mu   sync.RWMutex
	logs map[tp]summary
	due  map[tp]bool // the logs for DeriveSummaries

	firstSegments map[tp]FirstSegment // guarded by mu too
}

func newSummaries() summaries {
	return summaries{limits: DefaultLimits, logs: map[tp]summary{}, due: map[tp]bool{}, firstSegments: map[tp]FirstSegment{}}
}

func (a *summaries) of(id tp) summary {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.logs[id]
}

func (a *summaries) markDue(id tp) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.due[id] = true
}

func (a *summaries) anyDue() bool {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return len(a.due) > 0
}

// takeDue returns the logs that are due, in order.
func (a *summaries) takeDue() []tp {
	a.mu.Lock()
	due := a.due
	a.due = map[tp]bool{}
	a.mu.Unlock()
	return slices.SortedFunc(maps.Keys(due), tp.Compare)
}

func (a *summaries) isDue(s Section) bool { return s.loose || int(s.runs) >= 2*a.limits.SectionRuns }

// summaryUpdate is the effect of a change on the summaries.
type summaryUpdate struct {
	logs          map[tp]summary      // an empty one is removed
	firstSegments map[tp]FirstSegment // likewise
	checksum      uint64              // to add
	stored        bool                // the change stores the checksum, and removes stale keys
}

func (a *summaries) apply(u summaryUpdate) {
	a.checksum += u.checksum
	a.stale = a.stale && !u.stored
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, m := range u.logs {
		a.logs[id] = m
		if len(m) == 0 {
			delete(a.logs, id)
		}
		if slices.ContainsFunc(m, a.isDue) {
			a.due[id] = true
		}
	}
	for id, f := range u.firstSegments {
		a.firstSegments[id] = f
		if f.Bytes == 0 {
			delete(a.firstSegments, id)
		}
	}
}

// mix is the finalizer of SplitMix64.
func mix(v uint64) uint64 {
	v = (v ^ v>>30) * 0xbf58476d1ce4e5b9
	v = (v ^ v>>27) * 0x94d049bb133111eb
	return v ^ v>>31
}

// liveChecksum returns what live bytes of a file add to the checksum.
func liveChecksum(file uint32, bytes int64) uint64 { return (mix(uint64(file)) | 1) * uint64(bytes) }

// summaryEdit is a change of one log's summary.
type summaryEdit struct {
	old   summary
	edits map[int]*sectionEdit // by the index in old
}

// countInSummary is the part of CountRun that maintains the log's summary.
func (b *Batch) countInSummary(id tp, r *stored.Run, sign int) {
	all := &b.x.summaries
	m := b.summaryEdits[id]
	if m == nil {
		old := all.of(id)
		if old == nil {
			if sign > 0 && mix(uint64(r.File)<<32^uint64(id.Partition)^binary.BigEndian.Uint64(id.Topic[:]))%probeOdds == 0 {
				all.markDue(id)
			}
			return
		}
		m = &summaryEdit{old, map[int]*sectionEdit{}}
		b.summaryEdits[id] = m
	}
	i := m.old.sectionFor(r.Last)
	d := m.edits[i]
	if d == nil {
		d = &sectionEdit{}
		m.edits[i] = d
	}
	if sign > 0 {
		d.added.add(sectionOf(r))
	} else {
		d.removed.add(sectionOf(r))
	}
}

// setSummaries adds the keys of the changed sections and of the checksum to the change.
func (b *Batch) setSummaries() {
	all, u := &b.x.summaries, &b.summaries
	for id, m := range b.summaryEdits {
		edited, growth := slices.Clone(m.old), int64(0)
		for i, d := range m.edits {
			edited[i] = d.apply(edited[i])
			growth += d.added.Bytes - d.removed.Bytes
		}
		if growth < 0 {
			b.DropFirstSegment(id)
		}
		u.logs[id] = slices.DeleteFunc(edited, func(s Section) bool { return s.runs == 0 })
	}
	for _, id := range slices.SortedFunc(maps.Keys(u.logs), tp.Compare) {
		b.setSections(id, all.of(id), u.logs[id])
	}
	for id, f := range u.firstSegments {
		b.set(indexkey.OfLog(nil, indexkey.FirstSegment, id), f.encode())
	}
	all.mu.RLock()
	u.stored = len(u.logs) > 0 || len(all.logs) > 0 && u.checksum != 0
	all.mu.RUnlock()
	if !u.stored {
		return
	}
	b.set([]byte{indexkey.Checksum}, binary.BigEndian.AppendUint64(nil, all.checksum+u.checksum))
	if all.stale {
		b.del([]byte{indexkey.Section}, []byte{indexkey.Section + 1})
		b.del([]byte{indexkey.FirstSegment}, []byte{indexkey.FirstSegment + 1})
	}
}

// setSections writes the differences between two summaries of a log.
func (b *Batch) setSections(id tp, old, next summary) {
	for len(old)+len(next) > 0 {
		if len(next) == 0 || len(old) > 0 && old[0].from < next[0].from {
			b.set(indexkey.OfOffset(nil, indexkey.Section, id, old[0].from), nil)
			old = old[1:]
			continue
		}
		if len(old) == 0 || old[0] != next[0] {
			b.set(indexkey.OfOffset(nil, indexkey.Section, id, next[0].from), next[0].encode())
		}
		if len(old) > 0 && old[0].from == next[0].from {
			old = old[1:]
		}
		next = next[1:]
	}
}

// DeriveSummaries derives the summaries that are due, as many as one batch may read, and reports whether any has changed. A log that fails
// is due again once it is read or changed.
func (b *Batch) DeriveSummaries() (changed bool, _ error) {
	all := &b.x.summaries
	var failed error
	for _, id := range all.takeDue() {
		if b.RunsRead > 0 && b.IsFull() {
			all.markDue(id)
			continue
		}
		old := all.of(id)
		derived, err := b.deriveSummary(id, old)
		if err != nil {
			failed = err
		} else if !slices.Equal(derived, old) {
			b.summaries.logs[id] = derived
		}
	}
	return len(b.summaries.logs) > 0, failed
}

// deriveSummary replaces the sections that are due. Without any sections, it reads all runs, and returns nil if they are few.
func (b *Batch) deriveSummary(id tp, old summary) (derived summary, err error) {
	all := &b.x.summaries
	if old == nil {
		derived, err = b.appendSections(nil, id, 0, math.MaxInt64)
		if len(derived) == 1 && int(derived[0].runs) < all.limits.summaryRuns() {
			derived = nil
		}
		return derived, err
	}
	for _, s := range old {
		if !all.isDue(s) {
			derived = append(derived, s)
		} else if derived, err = b.appendSections(derived, id, s.first, s.Last); err != nil {
			return nil, err
		}
	}
	return derived, nil
}

// appendSections appends the sections of the runs whose last offsets are from first to last.
func (b *Batch) appendSections(m summary, id tp, first, last offset) (summary, error) {
	x, before := b.x, len(m)
	b.RunsRead += x.summaries.limits.SectionRuns // the cost of the lookup
	b.worker.Yield()
	lower, upper := indexkey.OfOffset(nil, indexkey.Run, id, first), append(indexkey.OfOffset(nil, indexkey.Run, id, last), 0)
	err := x.scanRuns(lower, upper, func(_ tp, r *stored.Run) (bool, error) {
		if len(m) == before || int(m[len(m)-1].runs) == x.summaries.limits.SectionRuns {
			m = append(m, Section{})
		}
		m[len(m)-1].add(sectionOf(r))
		b.NoteRunRead()
		return true, nil
	})
	return m, err
}

func (s *Section) encode() []byte {
	b := []byte{varint.Flag(s.loose) | varint.Flag(s.Irregular)<<1}
	b = binary.AppendVarint(b, int64(s.first-s.from))
	for _, v := range [...]int64{int64(s.first - s.Base), int64(s.Last - s.first), s.Bytes, int64(s.runs)} {
		b = binary.AppendUvarint(b, uint64(v))
	}
	return binary.AppendVarint(b, s.MaxTime)
}

func (s *Section) decode(from offset, v []byte) error {
	r := varint.Reader{Rest: v}
	flags := r.Byte()
	*s = Section{from: from, first: from + offset(r.Int()), loose: flags&1 != 0, Irregular: flags&2 != 0}
	s.Base = s.first - offset(r.Uint())
	s.Last = s.first + offset(r.Uint())
	s.Bytes = int64(r.Uint())
	s.runs = int32(r.Uint())
	s.MaxTime = r.Int()
	if r.Bad || len(r.Rest) > 0 || s.Base < 0 || s.runs <= 0 {
		return indexkey.ErrMalformed
	}
	return nil
}

// loadSummaries loads the summaries, unless the files have changed since they were stored.
func (x *Index) loadSummaries(files map[uint32]*catalog.File) error {
	u := summaryUpdate{}
	for _, f := range files {
		u.checksum += liveChecksum(f.ID, f.Live)
	}
	sum, err := x.get([]byte{indexkey.Checksum})
	if err != nil {
		return err
	}
	valid := len(sum) == 8 && binary.BigEndian.Uint64(sum) == u.checksum
	if valid {
		u.logs, err = x.storedSummaries()
	}
	if valid && err == nil {
		u.firstSegments, err = x.storedFirstSegments()
	}
	x.summaries.stale = sum != nil && !valid
	x.summaries.apply(u)
	return err
}

func (x *Index) storedSummaries() (map[tp]summary, error) {
	logs := map[tp]summary{}
	err := x.scan([]byte{indexkey.Section}, []byte{indexkey.Section + 1}, func(k, v []byte) (bool, error) {
		var s Section
		id, from, err := indexkey.DecodeOffset(k)
		err = errors.Join(err, s.decode(from, v))
		logs[id] = append(logs[id], s)
		return true, err
	})
	return logs, err
}

// HasSummary reports whether a log has a summary.
func (x *Index) HasSummary(id tp) bool { return x.summaries.of(id) != nil }

// SummariesDue reports whether DeriveSummaries has work.
func (x *Index) SummariesDue() bool { return x.summaries.anyDue() }

// SummarizedRuns is runs, but first offers each exact section within [from, upTo) to take. If that returns true, each does not see the runs
// of the section. A rewrite may join runs meanwhile, so each may see one that begins in the section before.
func (x *Index) SummarizedRuns(id tp, from, upTo offset, take func(*Section) (bool, error), each func(*stored.Run) (bool, error)) error {
	m, more, scanned := x.summaries.of(id), true, 0
	scan := func(upTo offset) error {
		return x.Runs(id, from, upTo, func(r *stored.Run) (_ bool, err error) {
			from = r.Last + 1
			scanned++
			more, err = each(r)
			return more, err
		})
	}
	for i := m.sectionFor(from); i < len(m) && from < upTo; i++ {
		s, taken := &m[i], false
		var err error
		if !s.loose && s.Base >= from && s.Last < upTo {
			taken, err = take(s)
		}
		if taken {
			from = s.Last + 1
		} else if err == nil {
			err = scan(min(s.Last+1, upTo))
		}
		if err != nil || !more {
			return err
		}
	}
	err := scan(upTo)
	if m == nil && scanned >= x.summaries.limits.summaryRuns() {
		x.summaries.markDue(id)
	}
	return err
}

// Size returns the bytes in the runs of a log that have offsets from start up to bound.
func (x *Index) Size(id tp, start, bound offset) (bytes int64, err error) {
	if start >= bound {
		return 0, nil
	}
	if m := x.summaries.of(id); m != nil && m[0].first >= start {
		start = min(start, m[0].Base) // the first run counts as a whole, so its section does too
	}
	err = x.SummarizedRuns(id, start, bound,
		func(s *Section) (bool, error) { bytes += s.Bytes; return true, nil },
		func(r *stored.Run) (bool, error) { bytes += r.Bytes; return true, nil })
	return bytes, err
}

// CompareSummaries describes a summary that differs from the runs of its log, or from its keys. The index must not change meanwhile.
func (x *Index) CompareSummaries() (difference string, err error) {
	x.summaries.mu.RLock()
	logs := maps.Clone(x.summaries.logs)
	x.summaries.mu.RUnlock()
	for id, m := range logs {
		scanned := make(summary, len(m))
		err := x.Runs(id, 0, math.MaxInt64, func(r *stored.Run) (bool, error) {
			scanned[m.sectionFor(r.Last)].add(sectionOf(r))
			return true, nil
		})
		if err != nil {
			return "", err
		}
		for i, s := range m {
			want := scanned[i]
			if s.loose {
				want.add(s) // which must widen the bounds to those of s, and no further
				want.Bytes, want.runs = scanned[i].Bytes, scanned[i].runs
			}
			want.from, want.loose, want.Irregular = s.from, s.loose, want.Irregular || s.Irregular
			if s != want {
				return fmt.Sprintf("log %s has the section %+v, but its runs are %+v", id, s, scanned[i]), nil
			}
		}
	}
	inIndex, err := x.storedSummaries()
	if err == nil && !x.summaries.stale && !maps.EqualFunc(inIndex, logs, slices.Equal) {
		difference = fmt.Sprintf("the index has the summaries %+v, and the memory %+v", inIndex, logs)
	}
	return difference, err
}
