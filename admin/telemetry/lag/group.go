package lag

import (
	"cmp"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/extension/keyqueues"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

const (
	// maxTolerance is how long a record may wait while its group is current.
	maxTolerance = time.Minute
	// recent is how long a departure, a commit without a member, or a deletion of records that the group has since skipped is relevant.
	recent = 15 * time.Minute
	// trendWindow is the shortest period over which the lag is compared.
	trendWindow = 30 * time.Second
	// steadyDivisor defines a steady lag: it changes by less than this fraction of the consumed records.
	steadyDivisor = 20
)

// Objective is the longest time that a record may wait for a group.
type Objective struct {
	Wait time.Duration // negative if it is off
	Own  bool          // it is set for the group, instead of being the broker's default
}

// tolerance keeps a group that misses its objective from being current.
func (o Objective) tolerance() time.Duration {
	if o.Wait < 0 {
		return maxTolerance
	}
	return min(o.Wait, maxTolerance)
}

// Group is a group in one sample. It is immutable after Observe.
type Group struct {
	Name  string
	Share bool
	// ordered is set for a share group that is ordered by key.
	ordered bool
	diagnosis.Membership
	Objective Objective
	Topics    []Topic // by name
	// Missing are the subscribed topics that do not exist.
	Missing []string
	// Unavailable says why the group could not be examined.
	Unavailable string
	// Progress is the sum of the results of Partition.Commit in this sample.
	Progress int64
	History

	// Observe sets the remaining fields.
	State   diagnosis.State
	Warning bool
	Wait    time.Duration // of the oldest unread record
	commits bool          // the group has an offset or its own objective
}

// History is what a Group inherits from the last sample, besides its partitions.
type History struct {
	observedAt monotime.Instant
	memberAt   monotime.Instant // when the group last had a member
	unjoinedAt monotime.Instant // when a commit last advanced without a member
	// The lag of a healthy consumer rises between its commits, so the trend compares it only after commits. oldest and middle are
	// trendWindow apart.
	oldest, middle, newest point
}

type point struct {
	at               monotime.Instant
	unread, consumed int64
}

// Topic has a group's partitions of one topic.
type Topic struct {
	Name       string
	ID         kafkaproto.TopicID
	Logs       []Log       // of all the topic's partitions
	Partitions []Partition // by number: all if Whole is set, and otherwise those with a committed offset
	Whole      bool
	Subscribed bool // a member is, or may be, subscribed
	Committed  int  // the number of partitions with a committed offset

	// Deleted is the last number of offsets that were deleted unread, and DeletedAt when it was last true.
	Deleted   int64
	DeletedAt monotime.Instant

	lookAheads []keyqueues.State // like Logs, if the group is ordered
}

// Topic finds a topic. g may be nil.
func (g *Group) Topic(name string) *Topic {
	if g != nil {
		if i, ok := slices.BinarySearchFunc(g.Topics, name, func(t Topic, name string) int { return cmp.Compare(t.Name, name) }); ok {
			return &g.Topics[i]
		}
	}
	return nil
}

// Sum returns the lag in the partitions with a committed offset: all unread records, the largest age of one, and the sum of the offsets.
// known is false if no partition's lag is known or stale.
func (t *Topic) Sum(now time.Time) (records int64, behind time.Duration, committed int64, known bool) {
	oldest := Partition{Since: -1}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		committed += int64(max(p.Committed, 0))
		if p.Committed >= 0 && (p.Known() || p.Stale) {
			records += p.Records
			known = true
			if p.Since >= 0 && (oldest.Since < 0 || p.Since < oldest.Since) {
				oldest.Since = p.Since
			}
		}
	}
	return records, oldest.Behind(now), committed, known
}

// HasObjective reports whether an objective applies to the group.
func (g *Group) HasObjective() bool { return g.Objective.Wait >= 0 && g.commits }

// Observe completes a sample of the group, after the leaders have responded.
func (g *Group) Observe(now time.Time) {
	at := monotime.Of(now)
	switch {
	case len(g.Members) > 0:
		g.memberAt = at
	case len(g.Departures) > 0:
		g.memberAt = max(g.memberAt, g.Departures[0].At)
	}
	if g.Progress > 0 && g.memberAt < g.observedAt && !g.Share {
		g.unjoinedAt = at
	}
	g.observedAt = at
	g.commits = g.Objective.Own || slices.ContainsFunc(g.Topics, func(t Topic) bool { return t.Committed > 0 })
	var worst condition
	var unread int64
	stalledAt := at
	for i := range g.Topics {
		t := &g.Topics[i]
		var deleted int64
		for j := range t.Partitions {
			p := &t.Partitions[j]
			g.observePartition(now, p, &t.Logs[p.ID])
			worst = max(worst, p.condition)
			unread += p.unread()
			deleted += p.deleted
			if p.condition == stuck || (p.condition == notCommitting && p.stalledAt != 0) {
				stalledAt = min(stalledAt, p.stalledAt)
			}
		}
		if deleted > 0 {
			t.Deleted = deleted
			t.DeletedAt = at
		}
	}
	if g.Progress > 0 {
		g.newest = point{at, unread, g.newest.consumed + g.Progress}
		if at.Sub(g.middle.at) >= trendWindow {
			g.oldest = g.middle
			g.middle = g.newest
		}
	}
	g.State = g.decide(worst, stalledAt)
}

func (g *Group) observePartition(now time.Time, p *Partition, l *Log) {
	at := g.observedAt
	p.measure(now, at, l)
	switch {
	case p.waitingSince == 0:
		p.stalledAt = 0
	case p.stalledAt == 0 && len(g.Members) > 0:
		p.stalledAt = at
	}
	tolerance, wait := g.Objective.tolerance(), p.wait(at)
	p.condition = p.classify(at, l, tolerance, g.commits)
	g.Wait = max(g.Wait, wait)

	// The two rules. Both need a record that is known to exist.
	exists := p.search == partition.SearchFound || (p.search == partition.SearchProvisional && l.Described)
	p.expiring = exists && p.Committed >= 0 && wait > tolerance && (p.next < l.ExpiringBelow || p.isOlder(now, l.ExpiringAge))
	overdue := exists && g.HasObjective() && wait > g.Objective.Wait && (g.Objective.Own || g.memberAt >= p.waitingSince)
	if g.Unavailable == "" && !p.Unconfirmed { // otherwise the group may have committed, so only an earlier warning stays
		p.warns = p.expiring || p.deleted > 0 || overdue
	}
	g.Warning = g.Warning || p.warns
}

func (p *Partition) isOlder(now time.Time, age time.Duration) bool {
	return age > 0 && p.timestamp >= 0 && int64(p.timestamp) < now.UnixMilli()-age.Milliseconds()
}

// decide returns the group's state. stalledAt is the earliest time since which a partition has made no progress.
func (g *Group) decide(worst condition, stalledAt monotime.Instant) diagnosis.State {
	now := g.observedAt
	switch {
	case g.Unavailable != "":
		return diagnosis.Unknown
	case len(g.Departures) == diagnosis.MaxDepartures && g.Departures[diagnosis.MaxDepartures-1].At > max(stalledAt, now.Add(-recent)):
		return diagnosis.Rebalancing
	case len(g.Members) == 0 && (g.unjoinedAt < g.memberAt || now.Sub(g.unjoinedAt) > recent):
		return diagnosis.NoMembers
	case worst == behind:
		return g.trend()
	case worst != current:
		return conditionStates[worst]
	case len(g.Topics) == 0 && (len(g.Missing) > 0 || !g.Stable): // a subscription counts only from the end of its first rebalance
		return diagnosis.Unknown
	}
	for i := range g.Topics {
		if g.isUnused(&g.Topics[i]) {
			return diagnosis.UnusedOffsets
		}
	}
	return diagnosis.Current
}

// isUnused reports whether a running group has read all of a topic, and no longer subscribes to it.
func (g *Group) isUnused(t *Topic) bool {
	return g.Stable && len(g.Members) > 0 && !t.Subscribed &&
		!slices.ContainsFunc(t.Partitions, func(p Partition) bool { return p.Records > 0 || !p.Known() })
}

// change returns the growth of the lag and the consumed records in the period of the trend, which is 0 if there is none.
func (g *Group) change() (period time.Duration, growth, consumed int64) {
	if g.observedAt.Sub(g.oldest.at) > recent || g.observedAt.Sub(g.newest.at) > maxTolerance {
		return 0, 0, 0
	}
	return g.newest.at.Sub(g.oldest.at), g.newest.unread - g.oldest.unread, g.newest.consumed - g.oldest.consumed
}

func (g *Group) trend() diagnosis.State {
	switch _, growth, consumed := g.change(); {
	case growth > consumed/steadyDivisor:
		return diagnosis.FallingBehind
	case growth < -consumed/steadyDivisor:
		return diagnosis.CatchingUp
	}
	return diagnosis.Behind
}
