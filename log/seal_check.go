package log

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/streambus/streambus/internal/invariants"
	"github.com/streambus/streambus/log/internal/stored"
)

// checkLive compares the live bytes of each file with its runs in the index, if assertions are on. A file with too few live bytes would
// be unlinked while its records are needed. It also checks the summaries.
func (s *sealer) checkLive(captures []*capture) {
	if !invariants.Enabled {
		return
	}
	live := map[uint32]int64{}
	err := s.e.index.allRuns(func(_ tp, r *stored.Run) (bool, error) {
		live[r.File] += r.Bytes
		return true, nil
	})
	if err != nil {
		return
	}
	difference, err := s.e.index.compareSummaries()
	invariants.Check(err != nil || difference == "", "%s", difference)
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, info := range s.catalog.Infos {
		if info.Live == live[id] {
			continue
		}
		details := ""
		for i := range captures {
			details += captures[i].describe()
		}
		invariants.Check(false, "file %d counts %d live bytes, its runs have %d, after sealing %d:%s", id, info.Live, live[id], s.sealed, details)
	}
}

// compareSummaries describes a summary that differs from the runs of its log, or from its keys. The index must not change meanwhile.
func (x *index) compareSummaries() (difference string, err error) {
	x.summaries.mu.RLock()
	logs := maps.Clone(x.summaries.logs)
	x.summaries.mu.RUnlock()
	for id, m := range logs {
		scanned := make(summary, len(m))
		err := x.runs(id, 0, math.MaxInt64, func(r *stored.Run) (bool, error) {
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
				want.bytes, want.runs = scanned[i].bytes, scanned[i].runs
			}
			want.from, want.loose, want.irregular = s.from, s.loose, want.irregular || s.irregular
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

func (c *capture) describe() string {
	out := "\n  " + c.log.id.String()
	if c.changes.deleted {
		out += " deleted"
	}
	if c.changes.started {
		out += " started " + itoa(int64(c.start))
	}
	if c.changes.truncated >= 0 {
		out += " truncated " + itoa(int64(c.changes.truncated))
	}
	for i := range c.entries {
		e := &c.entries[i]
		out += " [" + itoa(int64(e.Base)) + "-" + itoa(int64(e.Last)) + " file " + itoa(int64(e.File)) + " " + itoa(int64(e.Length)) + "B]"
	}
	return out
}

func itoa(n int64) string { return strconv.FormatInt(n, 10) }
