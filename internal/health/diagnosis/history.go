package diagnosis

import (
	"slices"
	"time"
)

const (
	// minStuck is how long a record must wait for a commit before its partition is stuck. It tolerates a commit once a minute.
	minStuck = 90 * time.Second
	// maxStuck limits that time for a group that is known to commit rarely.
	maxStuck = 15 * time.Minute
	// minLate is the wait from which a group is no longer current.
	minLate = 20 * time.Second
	// cadenceLifetime is how long a group's longest commit interval is remembered.
	cadenceLifetime = 6 * time.Hour
	// maxRestore is how long a Kafka Streams application may restore state after a rebalance.
	maxRestore = time.Hour
	// resetTime is how long a member may take to apply auto.offset.reset to a new partition.
	resetTime = 30 * time.Second
	// maxCommitGap is the longest interval at which commits without a member count as a running consumer. A cluster link repeats the
	// offsets of idle groups less often.
	maxCommitGap = 6 * time.Minute
	// maxObservationGap is the longest time between two observations that counts as a wait of the group.
	maxObservationGap = 30 * time.Second
)

// instant is the time since a History's origin, which lies far enough in the past that 0 can mean "never".
type instant = time.Duration

const firstInstant instant = 365 * 24 * time.Hour

// BytesPerPartition is an upper estimate of the memory that a History and an Observation need for one partition.
const BytesPerPartition = 512

// History is what is remembered of one group between observations.
type History struct {
	origin time.Time
	now    instant
	round  uint32 // counts observations
	tracks map[partitionKey]*track
	trend  trend

	epoch        int32
	rebalancedAt instant
	// cadence is the longest time for which the group regularly lets records wait for a commit.
	cadence   time.Duration
	cadenceAt instant
	// busyAt is when each member last advanced in a partition that is behind. Clients work through one partition's fetch at a time, so
	// the member's other partitions can wait for minutes without being stuck.
	busyAt map[string]instant
	// progressAt is the last observation at which the group had advanced, fetched or had nothing to read, and restarts the length of
	// Membership.Restarts then.
	progressAt instant
	restarts   int
	// polls is set once a member with Background pacing has stayed for longer than max.poll.interval.ms without committing a record.
	polls   bool
	blocker blocker

	resumed resumed
	memo    Memo // of the last observation
}

type partitionKey struct {
	topic string
	id    int32
}

// track is what is remembered of one partition.
type track struct {
	round      uint32
	committed  int64
	completed  int64
	commitTime int64
	start      int64 // stands in for a missing committed offset
	next       int64 // the first unread record
	records    int64 // from there to the last stable offset

	owner        string // the member's ID
	ownedAt      instant
	readSince    instant // 0 while no consumer is known to read the partition
	waitingSince instant // since when a record waits without any progress, or 0
	advancedAt   instant
	lastWait     time.Duration // that the last progress has ended
	// committedAt is the last commit without a member, and commitGap the time between the last two.
	committedAt instant
	commitGap   time.Duration

	fetches  fetches
	mark     mark
	prompt   int8 // counts the last waits that were shorter than minStuck, up to promptCommits
	known    bool // committed is valid
	advanced bool // in this round
	keptUp   bool // the consumer has been seen to keep up, or to be behind
	growing  bool // see History.check
	behind   bool
	stuck    bool
}

// NewHistory starts the history of a group.
func NewHistory(now time.Time) *History {
	return &History{
		origin: now, now: firstInstant, rebalancedAt: firstInstant, progressAt: firstInstant, tracks: map[partitionKey]*track{},
	}
}

// Start returns the position to look up for a partition without a committed offset.
func (h *History) Start(topic string, partition int32) int64 {
	t := h.tracks[partitionKey{topic, partition}]
	if t == nil || h.now-t.ownedAt < resetTime {
		return 0
	}
	return t.start
}

// Observe adds an observation, and returns the group's diagnosis. Observations may come at any interval, but should be at most a few
// seconds apart.
func (h *History) Observe(now time.Time, o *Observation) *Diagnosis {
	previous := h.now
	h.now = firstInstant + now.Sub(h.origin)
	h.round++
	if o.Epoch != h.epoch {
		h.epoch = o.Epoch
		h.rebalancedAt = h.now
	}
	tracks := make([]*track, len(o.Partitions))
	advanced := map[string]bool{} // by member
	committed := slices.ContainsFunc(o.Partitions, func(p Partition) bool { return p.Committed >= 0 })
	for i := range o.Partitions {
		p := &o.Partitions[i]
		t := h.trackOf(p)
		tracks[i] = t
		t.advanced = false
		if p.Known || p.Committed >= 0 { // otherwise a share partition's start offset may just be unavailable
			h.noteCommit(t, p)
		}
		h.noteReader(t, p, len(o.Shared) > 0)
		h.noteLog(t, p)
		h.noteFetch(t, p, committed)
		if (!p.Known || h.now-previous > maxObservationGap) && t.readSince != 0 && !t.stuck {
			t.readSince = h.now // the consumer may have been unable to read or commit
		}
		if t.advanced {
			advanced[t.owner] = true
		}
	}
	for i, t := range tracks {
		if o.Partitions[i].Known {
			h.check(t, advanced[t.owner])
		}
	}
	for i, t := range tracks {
		t.stuck = t.stuck || h.isStuck(t, &o.Partitions[i], o)
	}
	h.noteProgress(o, tracks, len(advanced) > 0)
	h.forget(tracks)
	return h.decide(o, tracks)
}

func (h *History) trackOf(p *Partition) *track {
	key := partitionKey{p.Topic, p.ID}
	t := h.tracks[key]
	if t == nil {
		t = &track{ownedAt: h.now}
		h.tracks[key] = t
	}
	if t.round == 0 {
		t.commitTime = p.CommitTime
		h.resumed.apply(h, t)
	}
	t.round = h.round
	return t
}

// noteCommit compares the committed offset with that of the last observation.
func (h *History) noteCommit(t *track, p *Partition) {
	t.advanced = t.known && (p.Committed != t.committed || p.Completed != t.completed)
	rewound := t.known && p.Committed < t.committed
	switch {
	case p.Subscribed || rewound:
		t.committedAt = 0
		t.commitGap = 0
	case t.advanced || p.CommitTime != t.commitTime:
		t.commitGap = h.now - t.committedAt
		t.committedAt = h.now
	}
	if t.advanced {
		wait := h.wait(t)
		if t.stuck || rewound {
			h.trend = nil
		}
		if t.stuck || rewound || wait >= h.stuckAfter(t) { // the growth of the lag in that time says nothing about the consumer's speed
			t.mark = mark{}
			t.keptUp = false
		}
		h.learnCadence(min(wait, t.lastWait)) // a single long wait is an incident
		t.lastWait = wait
		t.prompt = min(t.prompt+1, promptCommits)
		if wait >= minStuck {
			t.prompt = 0
		}
		t.advancedAt = h.now
		t.waitingSince = 0
		t.stuck = false
	}
	t.known = true
	t.committed = p.Committed
	t.completed = p.Completed
	t.commitTime = p.CommitTime
}

func (h *History) learnCadence(wait time.Duration) {
	if wait >= h.cadence || h.now-h.cadenceAt > cadenceLifetime {
		h.cadence = wait
		h.cadenceAt = h.now
	}
}

// noteReader records who reads the partition: a member, or a consumer that commits regularly without joining. All members of a share group
// count as one.
func (h *History) noteReader(t *track, p *Partition, shared bool) {
	owner := ""
	if p.Member != nil && !shared {
		owner = p.Member.ID
	}
	if owner != t.owner {
		t.owner = owner
		t.ownedAt = h.now
	}
	commits := t.commitGap > 0 && t.commitGap <= maxCommitGap && h.now-t.committedAt <= max(minStuck, 2*t.commitGap)
	switch {
	case !p.Subscribed && !commits:
		t.readSince = 0
		t.stuck = false
	case t.readSince == 0:
		t.readSince = h.now
	}
}

// noteLog counts the records that wait for the consumer.
//
// Without a committed offset, the consumer starts where its auto.offset.reset says, which it does not send. If it has looked up only the
// earliest offset, the whole log waits. Otherwise only the records are certain that arrive after it has had time to choose.
func (h *History) noteLog(t *track, p *Partition) {
	if !p.Known {
		return
	}
	t.next = p.Next
	if p.Committed < 0 {
		if h.now-t.ownedAt <= resetTime || t.start > p.End {
			t.start = p.End
			if p.FromStart {
				t.start = p.Start
			}
		}
		t.next = max(t.next, t.start)
	}
	t.records = max(p.Stable-t.next-p.Completed, 0)
	switch {
	case t.records == 0:
		t.waitingSince = 0
		t.stuck = false
	case t.waitingSince == 0:
		t.waitingSince = h.now
	}
}

// wait returns for how long a consumer that was free to read the partition has let its first record wait.
func (h *History) wait(t *track) time.Duration {
	if t.waitingSince == 0 || t.readSince == 0 {
		return 0
	}
	return h.now - max(t.waitingSince, t.readSince, h.busyAt[t.owner])
}

// stuckAfter returns the wait from which a partition is stuck. A slow consumer takes ever larger batches, so it gets a multiple of its
// last wait.
func (h *History) stuckAfter(t *track) time.Duration {
	limit := max(minStuck, h.cadence*3/2)
	if t.behind {
		limit = max(limit, 3*t.lastWait)
	}
	return min(limit, maxStuck)
}

func (h *History) isStuck(t *track, p *Partition, o *Observation) bool {
	wait, limit := h.unexcused(t, h.wait(t)), h.stuckAfter(t)
	switch {
	case wait < limit || o.Backoff || h.mayRestore(t, o):
		return false
	case !p.Subscribed: // only a commit of the same offset distinguishes it from a job that has ended
		return wait-(h.now-t.committedAt) >= limit
	}
	return h.now-t.ownedAt >= limit || wait >= 2*limit // a deployment gets time to start
}

// mayRestore reports whether a Kafka Streams application has not committed the partition since its last rebalance.
func (h *History) mayRestore(t *track, o *Observation) bool {
	assignedAt := max(h.rebalancedAt, t.ownedAt)
	return o.Restores && t.advancedAt <= assignedAt && h.now-assignedAt < maxRestore
}

func (h *History) noteProgress(o *Observation, tracks []*track, advanced bool) {
	waiting, fetching := false, false
	for i, t := range tracks {
		waiting = waiting || (t.records > 0 && o.Partitions[i].Member != nil)
		fetching = fetching || h.now-t.fetches.at < minLate
	}
	if advanced || fetching || !waiting {
		h.progressAt = h.now
		h.restarts = o.Restarts.Count
	}
	h.restarts = min(h.restarts, o.Restarts.Count)
	if advanced && !h.resumed.loop.Cause.isFailure() {
		h.resumed.loop = Loop{}
	}
}

// forget drops what no longer matters.
func (h *History) forget(tracks []*track) {
	if len(h.tracks) > len(tracks) {
		for key, t := range h.tracks {
			if t.round != h.round {
				delete(h.tracks, key)
			}
		}
	}
	for member, at := range h.busyAt {
		if h.now-at > 2*maxStuck {
			delete(h.busyAt, member)
		}
	}
	for _, t := range tracks {
		if t.behind {
			return
		}
	}
	h.trend = nil
}
