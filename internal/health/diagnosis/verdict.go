package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// entry is a partition with its track.
type entry struct {
	*Partition
	track *track
}

func (e entry) position() Position {
	p := Position{Topic: e.Topic, Partition: e.ID, Offset: e.track.next, Records: e.track.records}
	if e.Member != nil {
		p.ClientID = e.Member.ClientID
		p.Host = e.Member.Host
	}
	return p
}

// rank orders partitions by their wait. A member that blocks on one record stops in all its partitions at about the same time, so the one
// whose last commit has left records behind comes first, and one without a commit last.
func (e entry) rank() instant {
	switch t := e.track; {
	case e.Committed < 0:
		return t.waitingSince + checkInterval
	case t.advancedAt == t.waitingSince:
		return t.waitingSince - checkInterval
	}
	return e.track.waitingSince
}

// verdict sorts the partitions of one observation, and builds its Diagnosis.
type verdict struct {
	Diagnosis
	h     *History
	o     *Observation
	notes []string // the parts of the summary

	// Partitions with unread records. Those of topics that the group no longer reads are in none of the lists.
	stuck, behind, late, unread []entry

	read        bool // some partition has a consumer
	unknown     int  // partitions without an end offset
	uncommitted int  // partitions without a commit, whose older records may or may not be meant for the group
	fetched     int  // partitions whose records after the committed offset have been fetched
	withheld    int  // partitions in which only an open transaction holds records back
}

func (h *History) decide(o *Observation, tracks []*track) *Diagnosis {
	v := &verdict{h: h, o: o}
	for from := 0; from < len(tracks); {
		to := from + 1
		for to < len(tracks) && o.Partitions[to].Topic == o.Partitions[from].Topic {
			to++
		}
		v.addTopic(o.Partitions[from:to], tracks[from:to])
		from = to
	}
	v.noteBlocker()
	loop, hung := h.findLoop(o), h.findHang(o)
	switch {
	case loop.Count > 0:
		v.rebalancing(&loop)
	case len(v.stuck) > 0:
		v.stuckAtOffset()
	case hung != nil:
		v.hanging(hung)
	case len(o.Members) == 0 && !v.read:
		v.noMembers()
	case len(v.behind) > 0 && len(h.trend) > 0 && h.trend.over(shortWindow).Consumed > 0:
		v.lagging()
	case len(v.behind)+len(v.late) > 0:
		v.waiting()
	case v.unknown > 0:
		v.State = Unknown
		v.note("the leaders of %s did not respond, or run an older release", count(v.unknown, "partition"))
	default:
		v.current()
	}
	v.Summary = strings.Join(v.notes, "; ")
	h.memo = h.newMemo(o, v.stuck, loop)
	if b := &h.blocker; hung != nil {
		h.memo.Hang = &hang{b.position, b.committed, h.now - b.since, *hung}
	}
	d := v.Diagnosis // without the references of the verdict
	return &d
}

func (v *verdict) note(format string, args ...any) {
	v.notes = append(v.notes, fmt.Sprintf(format, args...))
}

func (v *verdict) addTopic(partitions []Partition, tracks []*track) {
	read := slices.ContainsFunc(tracks, func(t *track) bool { return t.readSince != 0 })
	v.read = v.read || read
	if !read && len(v.o.Members) > 0 && partitions[0].Member == nil {
		if v.o.Stable && len(v.UnusedTopics) < MaxListed {
			v.UnusedTopics = append(v.UnusedTopics, partitions[0].Topic)
		}
		return
	}
	for i, t := range tracks {
		e := entry{&partitions[i], t}
		if t.records > 0 {
			v.unread = append(v.unread, e)
		}
		switch {
		case t.stuck:
			v.stuck = append(v.stuck, e)
		case t.behind && t.records > 0:
			v.behind = append(v.behind, e)
		case !e.Known:
			v.unknown++
		case t.records > 0 && v.h.fetchesKeepUp(t):
			v.fetched++
		case t.records > 0:
			if read && (!t.keptUp || v.h.now-t.waitingSince >= max(minLate, v.h.cadence*5/4)) {
				v.late = append(v.late, e)
			}
		case e.Committed < 0 && t.start > e.Start:
			v.uncommitted++
		case t.next == e.Stable && e.Stable < e.End:
			v.withheld++
		}
	}
}

// findLoop returns the loop that makes the group rebalance repeatedly, or the zero Loop. Members that leave on their own may be short
// jobs, so they count only while the group makes no progress.
func (h *History) findLoop(o *Observation) Loop {
	inherited := h.resumed.continueLoop(h, o)
	switch {
	case inherited.Count > 0:
		return inherited
	case o.Failures.continues():
		return o.Failures
	case o.Restores && o.Restarts.Cause == Rejoined: // Kafka Streams probes whether state has been restored
		return Loop{}
	case o.Restarts.continues() && o.Restarts.Count-h.restarts >= loopCount && h.now-h.progressAt >= minStuck:
		return o.Restarts
	}
	return Loop{}
}

func (v *verdict) rebalancing(l *Loop) {
	v.State = Rebalancing
	v.Warning = true
	v.note("%d times in a row, last %s ago: %s", l.Count, span(l.Ago), l.Departure.String())
	v.list(slices.DeleteFunc(slices.Clone(v.unread), func(e entry) bool { return v.h.now-e.track.waitingSince < max(minLate, 2*l.Cycle) }))
	v.noteRetention(v.unread)
}

func (v *verdict) stuckAtOffset() {
	v.State = Stuck
	v.Warning = true
	v.list(v.stuck)
	first := v.stuck[0]
	what := "no progress for"
	if first.Committed < 0 {
		what = "no first commit after"
	}
	v.note("%s %s, %s%s", what, span(v.h.now-max(first.track.waitingSince, first.track.readSince)), describeUnread(v.stuck), inPartitions(v.stuck))
	if l := &v.o.Failures; l.Count > 0 {
		v.note("%s ago, %s", span(l.Ago), l.Departure.String())
	}
	v.noteRetention(v.unread)
}

// list sorts partitions by their wait, and names the first ones.
func (v *verdict) list(entries []entry) {
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.rank(), b.rank()) })
	for _, e := range entries[:min(len(entries), MaxListed)] {
		v.Partitions = append(v.Partitions, e.position())
	}
}

func (v *verdict) noMembers() {
	v.State = NoMembers
	if len(v.unread) > 0 {
		v.note("%s", describeUnread(v.unread))
	}
	v.noteRetention(v.unread)
}

func (v *verdict) lagging() {
	lag := sumRecords(v.behind)
	recent, whole := v.h.trend.over(shortWindow), v.h.trend.over(longWindow)
	worst := slices.MaxFunc(v.behind, func(a, b entry) int { return cmp.Compare(a.track.records, b.track.records) })
	v.Partitions = []Position{worst.position()}
	switch recent.direction(lag) {
	case 1:
		v.State = FallingBehind
		v.Warning = whole.At >= longWindow && whole.direction(lag) > 0
		v.note("%s, %s arrive and %s are consumed per second", describeUnread(v.behind),
			rate(recent.perSecond(recent.Consumed+recent.Growth)), rate(recent.perSecond(recent.Consumed)))
	case -1:
		v.State = CatchingUp
		v.CatchUpSeconds = int64(min(float64(lag)/recent.perSecond(-recent.Growth), maxEstimate.Seconds())) + 1
		v.note("%s, about %s to go", describeUnread(v.behind), span(time.Duration(v.CatchUpSeconds)*time.Second))
	default:
		v.State = Behind
		v.note("%s, consumed as fast as they arrive", describeUnread(v.behind))
	}
	v.noteRetention(v.behind)
	// A consumer that starts at the earliest offset is always next to retention, and escapes it by catching up.
	if v.RetentionNear && v.State != CatchingUp && recent.At >= shortWindow {
		v.Warning = true
	}
}

// maxEstimate keeps an estimate within the range of a time.Duration.
const maxEstimate = 999 * 24 * time.Hour

// waiting describes a group with unread records and without a trend.
func (v *verdict) waiting() {
	v.State = Behind
	entries := slices.Concat(v.behind, v.late)
	first := slices.MinFunc(entries, func(a, b entry) int { return cmp.Compare(a.track.waitingSince, b.track.waitingSince) })
	v.Partitions = []Position{first.position()}
	wait := v.h.now - max(first.track.waitingSince, first.track.readSince)
	if wait < minLate {
		v.note("%s, no trend yet", describeUnread(entries))
		return
	}
	v.note("%s, no progress for %s", describeUnread(entries), span(wait))
	switch {
	case v.h.mayRestore(first.track, v.o):
		v.note("Kafka Streams may be restoring state")
	case v.o.Backoff:
		v.note("records may be in redelivery backoff")
	}
	v.noteRetention(entries)
}

func (v *verdict) current() {
	v.State = Current
	if len(v.UnusedTopics) > 0 {
		v.State = UnusedOffsets
		v.note("current, but has offsets of topics that it no longer reads")
	}
	if v.uncommitted > 0 {
		v.note("nothing committed in %s, where no new record has arrived", count(v.uncommitted, "partition"))
	}
	if v.fetched > 0 {
		v.note("records of %s are fetched, but not committed", count(v.fetched, "partition"))
	}
	if v.withheld > 0 {
		v.note("an open transaction holds back records in %s", count(v.withheld, "partition"))
	}
}

func (v *verdict) noteRetention(entries []entry) {
	var soonest int32
	var deleted int64
	for _, e := range entries {
		if e.Committed >= 0 && e.Start-e.Committed > 1 { // a single offset may be a marker
			deleted += e.Start - e.Committed
		}
		if e.Expiring && (!v.RetentionNear || e.ExpiresIn < soonest) {
			v.RetentionNear = true
			soonest = e.ExpiresIn
		}
	}
	switch {
	case v.RetentionNear && soonest > 0:
		v.note("retention can remove unread records in %s", span(time.Duration(soonest)*time.Second))
	case v.RetentionNear:
		v.note("retention is about to remove unread records")
	}
	if deleted > 0 {
		v.note("%s were deleted unread", count(deleted, "offset"))
	}
}

func sumRecords(entries []entry) (records int64) {
	for _, e := range entries {
		records += e.track.records
	}
	return records
}

func describeUnread(entries []entry) string { return count(sumRecords(entries), "unread record") }

func inPartitions(entries []entry) string {
	if len(entries) == 1 {
		return ""
	}
	return " in " + count(len(entries), "partition")
}

func count[N int | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func rate(perSecond float64) string {
	if perSecond < 10 {
		return fmt.Sprintf("%.2g", perSecond)
	}
	return fmt.Sprintf("%.0f", perSecond)
}

// span formats a duration with at most two units.
func span(d time.Duration) string {
	seconds := int64(d.Round(time.Second) / time.Second)
	for _, u := range []struct {
		large, small int64
		names        string
	}{{24 * 3600, 3600, "dh"}, {3600, 60, "hm"}, {60, 1, "ms"}} {
		large, small := seconds/u.large, seconds%u.large/u.small
		switch {
		case large > 0 && small > 0:
			return fmt.Sprintf("%d%c%d%c", large, u.names[0], small, u.names[1])
		case large > 0:
			return fmt.Sprintf("%d%c", large, u.names[0])
		}
	}
	return fmt.Sprintf("%ds", seconds)
}
