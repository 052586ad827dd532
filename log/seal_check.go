package log

import (
	"strconv"

	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/log/internal/stored"
)

// checkLive compares the live bytes of each file with its runs in the index, if assertions are on. A file with too few live bytes would
// be unlinked while its records are needed. It also checks the summaries.
func (s *sealer) checkLive(captures []*capture) {
	if !invariants.Enabled {
		return
	}
	live := map[uint32]int64{}
	err := s.e.index.AllRuns(func(_ tp, r *stored.Run) (bool, error) {
		live[r.File] += r.Bytes
		return true, nil
	})
	if err != nil {
		return
	}
	difference, err := s.e.index.CompareSummaries()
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
