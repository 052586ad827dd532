package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/operations"
)

// maxVoterSilence is the time without contact after which a voter counts as silent.
const maxVoterSilence = 10 * time.Second

// quorumFinding evaluates the metadata quorum as one broker describes it.
func quorumFinding(q *Quorum) Finding {
	const why = "without a majority of the voters topics cannot be created or changed, and leaders cannot fail over"
	switch {
	case q.Code == codeNotAuthorized:
		return Finding{Severity: Warning, What: "not authorized to describe the metadata quorum", Why: "the state of the quorum is unknown",
			Do: "`cluster describe` with credentials shows it"}
	case q.Code != 0 || q.Leader < 0:
		what := "the metadata quorum has no leader that this broker knows of"
		if q.Code != 0 {
			what += ": " + errorName(q.Code)
		}
		return Finding{Severity: Problem, What: what, Why: why, Do: "start or reconnect a majority of the voters; their logs name the unreachable ones"}
	}
	silent := q.silent()
	if len(silent) == 0 {
		return Finding{Severity: OK, What: fmt.Sprintf("metadata quorum: %s, led by node %d", operations.FormatCount(len(q.Voters), "voter"), q.Leader)}
	}
	f := Finding{Severity: Warning, What: fmt.Sprintf("%d of %s of the metadata quorum not responding to its leader, node %d: %s", len(silent), operations.FormatCount(len(q.Voters), "voter"), q.Leader, strings.Join(silent, ", ")),
		Why: why + "; fault tolerance is reduced", Do: "start these nodes, or check their logs for connection errors"}
	if 2*(len(q.Voters)-len(silent)) <= len(q.Voters) {
		f.Severity = Problem
	}
	return f
}

// silent returns the voters that have had no contact with the leader for long. Both times are of the leader's clock, so clocks need not agree.
func (q *Quorum) silent() []string {
	i := slices.IndexFunc(q.Voters, func(v Voter) bool { return v.ID == q.Leader })
	if i < 0 || !q.Timed || q.Voters[i].Heard.IsZero() {
		return nil
	}
	now := q.Voters[i].Heard
	var list []string
	for _, v := range q.Voters {
		switch {
		case v.ID == q.Leader:
		case v.Heard.IsZero():
			list = append(list, fmt.Sprintf("node %d (never)", v.ID))
		case now.Sub(v.Heard) > maxVoterSilence:
			list = append(list, fmt.Sprintf("node %d (for %s)", v.ID, now.Sub(v.Heard).Round(time.Second)))
		}
	}
	return list
}
