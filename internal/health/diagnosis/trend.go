package diagnosis

import "time"

const (
	// checkInterval is the minimum time between two comparisons of a partition's lag.
	checkInterval = 15 * time.Second
	// shortWindow decides whether a group is catching up or falling behind.
	shortWindow = time.Minute
	// longWindow is how long a group must fall behind before that is a warning. Shorter periods are bursts.
	longWindow = 5 * time.Minute
	// steadyDivisor defines a steady lag: it changes by less than this fraction of the consumed records.
	steadyDivisor = 20
	// largeBacklog is the amount of work from which every change of the lag counts.
	largeBacklog = 10 * time.Minute
)

// mark is a partition's position and lag at the last comparison.
type mark struct {
	at                instant // 0 if there is none
	position, records int64
}

// check decides whether a partition is behind, and adds the change of its lag to the trend.
//
// The lag of a healthy consumer rises between its commits and then falls, so it is compared only when the member has just committed. A
// consumer keeps up if that commit covers all records that the log had at the comparison before. A slow one that commits once per batch
// can do so too, with ever larger batches. It leaves more records than it has consumed, twice in a row.
func (h *History) check(t *track, memberAdvanced bool) {
	now := mark{h.now, t.next + t.completed, t.records}
	wasBehind := t.behind
	switch {
	case t.readSince == 0 || t.records == 0:
		if wasBehind && t.readSince != 0 && t.mark.at != 0 {
			h.trend.add(t.mark.at, point{h.now, -t.mark.records, t.mark.records})
		}
		t.mark = mark{}
		t.keptUp = t.records == 0
		t.behind = false
		t.growing = false
	case t.mark.at == 0:
		t.mark = now
	case memberAdvanced && h.now-t.mark.at >= checkInterval:
		consumed := now.position - t.mark.position
		growing := t.records > consumed
		t.behind = consumed < t.mark.records || (growing && t.growing)
		t.growing = growing
		t.keptUp = true
		if t.behind || wasBehind {
			h.trend.add(t.mark.at, point{h.now, t.records - t.mark.records, consumed})
		}
		t.mark = now
	case t.advanced && now.position-t.mark.position >= t.mark.records:
		t.keptUp = true
	}
	if t.advanced && (t.behind || wasBehind) {
		if h.busyAt == nil {
			h.busyAt = map[string]instant{}
		}
		h.busyAt[t.owner] = h.now
	}
}

// trend has running totals of the partitions that are behind, for slightly more than longWindow. It is empty, or has two or more points.
type trend []point

type point struct {
	At       instant `json:"at"`
	Growth   int64   `json:"growth"` // of the lag
	Consumed int64   `json:"consumed"`
}

// add adds the change of one partition between since and change.At.
func (tr *trend) add(since instant, change point) {
	points := *tr
	if len(points) == 0 {
		points = trend{{At: since}}
	}
	n := len(points)
	last := points[n-1]
	if n > 1 && (last.At == change.At || last.At-points[n-2].At < checkInterval) {
		points = points[:n-1]
	}
	points = append(points, point{change.At, last.Growth + change.Growth, last.Consumed + change.Consumed})
	for points[1].At <= change.At-longWindow {
		points = points[1:]
	}
	*tr = points
}

// over returns the change in the shortest period of at least a window, or else in the whole trend. Its At is the length of the period.
func (tr trend) over(window time.Duration) point {
	first, last := tr[0], tr[len(tr)-1]
	for _, p := range tr {
		if p.At <= last.At-window {
			first = p
		}
	}
	return point{last.At - first.At, last.Growth - first.Growth, last.Consumed - first.Consumed}
}

// direction returns 1 if the lag has grown in a period, -1 if it has shrunk, and 0 if it is steady.
func (p point) direction(lag int64) int {
	margin := p.Consumed / steadyDivisor
	if float64(lag) > p.perSecond(p.Consumed)*largeBacklog.Seconds() {
		margin = 0
	}
	switch {
	case p.Growth > margin:
		return 1
	case p.Growth < -margin:
		return -1
	}
	return 0
}

func (p point) perSecond(records int64) float64 { return float64(records) / max(p.At.Seconds(), 1) }
