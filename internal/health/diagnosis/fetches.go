package diagnosis

import "time"

// Commits alone cannot distinguish a stuck consumer from three kinds of healthy ones: those that never commit, those that commit the offset
// of the last record instead of the next one, and those that commit rarely. Fetches can. A consumer that fails on a record blocks, pauses
// the partition or seeks back, whereas a healthy one keeps fetching beyond the record.
//
// Fetches excuse nothing else. Some applications process records concurrently, and keep fetching while one record holds back their commits.

const (
	// promptCommits is how many short waits in a row show that a partition's commits follow its consumer closely.
	promptCommits = 3
	// maxBuffering is how long a consumer may fetch without a commit, if the group has made one before. Sinks commit when they close a file.
	maxBuffering = 2 * time.Hour
	// pollSlack covers the intervals of commits and observations, when a wait is compared with max.poll.interval.ms.
	pollSlack = 15 * time.Second
	// maxFetchLag is how far fetches may trail the log while the group is current.
	maxFetchLag = 30 * time.Second
)

// fetches is what a track remembers of the fetches that excuse its wait.
type fetches struct {
	at instant // of the last one, or 0
	// goal is the end of the log at the time reachedAt, when a fetch had reached the goal before it.
	goal      int64
	reachedAt instant
	// first is the first offset that the member has fetched beyond the unread record, or 0.
	first int64
}

// noteFetch excuses a partition's wait up to its member's last fetch, where that is sound. committed is set if the group has any offset.
func (h *History) noteFetch(t *track, p *Partition, committed bool) {
	f := p.Fetch
	if t.advanced && t.records == 0 && p.Known {
		h.polls = false // the group does commit the next offset
	}
	if t.advanced || t.ownedAt == h.now {
		t.fetches.first = 0
	}
	if t.records == 0 || f.Offset <= t.next || f.Age >= minStuck || p.Member == nil || !p.Subscribed {
		return
	}
	at := h.now - f.Age
	mayNeverCommit := !committed || p.Single
	commitsPromptly := t.prompt >= promptCommits && h.cadence < minStuck
	if (commitsPromptly && !mayNeverCommit) || !h.provesPoll(t, p, mayNeverCommit) {
		return
	}
	t.fetches.at = at
	if f.Offset >= t.fetches.goal {
		t.fetches.goal = p.Stable
		t.fetches.reachedAt = at
	}
	if mayNeverCommit {
		t.waitingSince = max(t.waitingSince, at)
		t.stuck = false
	}
}

// provesPoll reports whether a fetch beyond the unread record shows that the application has polled again after receiving it.
func (h *History) provesPoll(t *track, p *Partition, mayNeverCommit bool) bool {
	at := h.now - p.Fetch.Age
	switch p.Fetch.Pacing {
	case OnPoll:
		return true
	case OneAhead: // on a quiet partition, it repeats its fetch while the application hangs
		if t.fetches.first <= t.next && at > t.ownedAt {
			t.fetches.first = p.Fetch.Offset
		}
		return t.fetches.first > t.next && p.Fetch.Offset > t.fetches.first
	case Background: // a member that hangs would have left
		h.polls = h.polls || (mayNeverCommit && at-max(t.waitingSince, t.ownedAt) > p.Member.MaxPoll+pollSlack)
		return h.polls && mayNeverCommit
	}
	return false
}

// unexcused returns the part of a wait that has followed the last fetch.
func (h *History) unexcused(t *track, wait time.Duration) time.Duration {
	if wait >= maxBuffering {
		return wait
	}
	return min(wait, h.now-t.fetches.at)
}

// fetchesKeepUp reports whether the member has fetched the records that it has not committed.
func (h *History) fetchesKeepUp(t *track) bool { return h.now-t.fetches.reachedAt <= maxFetchLag }
