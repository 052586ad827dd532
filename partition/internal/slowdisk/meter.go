// Package slowdisk decides from the durations of syncs whether a log directory is far slower than those of other
// brokers, and when it has recovered. It is pure, and partition/slow_disks.go drives it.
//
// A directory passes through these states. All periods are multiples of one threshold, and are given here for its
// default of 250 ms.
//
//	calm       No recent sync has taken as long as the threshold.
//	unsettled  One has. The driver now keeps the directory syncing, so that no verdict depends on old measurements.
//	suspect    Slow syncs have taken 3 s more than the time between them, and 1 s more without the longest. A single
//	           sync proves nothing, however long: the cause may be a paused process, a clock step or a transient
//	           fault. The driver now requests the measurements of other brokers.
//	slow       At least half of their directories are 8 times faster. Only this state has consequences.
//
// Each broker times its own syncs, so network latency has no effect. The comparison needs fresh proof that other disks
// are fast, because the absence of slow reports may only mean that the brokers are idle, unreachable, or of an older
// release. A cause that slows all brokers, such as shared storage or an overloaded machine, therefore leads only to the
// state suspect.
//
// Recovery is harder than detection, so that a borderline disk does not flap. Syncs must be fast for 10 s, each slow
// one extends that by ten times its duration, and the period doubles with each relapse, up to 160 s.
package slowdisk

import "time"

// Periods, as multiples of the threshold.
const (
	sustainPeriod = 12   // of slow syncs, until a directory is suspect
	repeatPeriod  = 4    // of them without the longest
	settlePeriod  = 8    // of fast syncs, until an unsettled directory is calm
	bucketPeriod  = 4    // Sample covers the last two buckets
	minRecovery   = 40   // of fast syncs, until a suspect directory is calm
	maxRecovery   = 640  // after repeated relapses
	forgetPeriod  = 2400 // after a recovery, until a relapse counts as the first episode
)

const (
	// A directory becomes slow if it is slowRatio times slower than its peers, and stops being so if they come within alikeRatio.
	slowRatio  = 8
	alikeRatio = 4
	// relapseCost is the recovery time that a slow sync takes away, as a multiple of its duration.
	relapseCost = 10
	// timePerMB is what a healthy disk may need for the data of a sync. Without this allowance, a replica that catches up would look slow.
	timePerMB = 10 * time.Millisecond
)

// State is a stage of the verdict.
type State int8

// The states, in rising order.
const (
	Calm State = iota
	Unsettled
	Suspect
	Slow
)

// Sample is a broker's report to other brokers about one of its directories.
type Sample struct {
	Known   bool          `json:"known"` // false if there has been no recent sync
	Latency time.Duration `json:"latency"`
	Suspect bool          `json:"suspect,omitempty"`
}

// Meter tracks the syncs of one directory, which must not overlap. It is not safe for concurrent use.
type Meter struct {
	threshold time.Duration
	state     State

	began     time.Time     // start of the running sync; zero if there is none
	allowance time.Duration // the time that the running sync may need for its data
	ended     time.Time     // end of the last sync
	recent    [2]bucket     // the newer one first

	// longest is the longest slow sync since the directory was calm, and others is the total of the other slow syncs.
	// The time of fast syncs and of the pauses before them is deducted from others first, and then from longest.
	longest, others time.Duration
	typical         time.Duration // moving average of the slow syncs

	recovered time.Duration // progress towards the state Calm
	penalty   time.Duration // the recovery period of the last episode that reached the state Slow
	penalized bool          // the current episode has reached the state Slow
	calmSince time.Time     // the end of the last episode that reached it
}

// bucket aggregates the syncs that ended within one bucketPeriod.
type bucket struct {
	start        time.Time
	sum, squares float64
}

// NewMeter returns a Meter in the state Calm. A sync is slow if it takes at least threshold.
func NewMeter(threshold time.Duration) Meter { return Meter{threshold: threshold} }

// Began records the start of a sync that covers the given bytes.
func (m *Meter) Began(now time.Time, bytes int64) {
	m.began = now
	m.allowance = time.Duration(bytes>>20) * timePerMB
}

// Ended records the end of that sync.
func (m *Meter) Ended(now time.Time) {
	if m.began.IsZero() {
		return
	}
	took, gap := max(now.Sub(m.began), 0), max(now.Sub(m.ended), 0)
	counted := m.running(now)
	m.began = time.Time{}
	m.ended = now
	if age := now.Sub(m.recent[0].start); age < 0 || age >= bucketPeriod*m.threshold {
		m.recent = [2]bucket{{start: now}, m.recent[0]}
	}
	m.recent[0].sum += float64(took)
	m.recent[0].squares += float64(took) * float64(took)
	if counted >= m.threshold {
		m.slowSync(counted)
	} else {
		m.fastSync(now, gap)
	}
}

// running returns the age of the running sync, minus the allowance for its data. A suspect directory gets no allowance:
// outside the ISRs, its syncs cover more data the longer they take, so it would appear to have recovered.
func (m *Meter) running(now time.Time) time.Duration {
	switch {
	case m.began.IsZero():
		return 0
	case m.state >= Suspect:
		return now.Sub(m.began)
	}
	return now.Sub(m.began) - m.allowance
}

func (m *Meter) slowSync(took time.Duration) {
	if m.state == Calm {
		m.state = Unsettled
		m.typical = took
	}
	m.typical = (m.typical + took) / 2
	if m.sustains(took) {
		m.state = max(m.state, Suspect)
	}
	m.others += min(took, m.longest)
	m.longest = max(took, m.longest)
	m.recovered = max(m.recovered-relapseCost*took, 0)
}

// sustains reports whether one more slow sync makes the directory suspect.
func (m *Meter) sustains(took time.Duration) bool {
	return m.others+m.longest+took >= sustainPeriod*m.threshold && m.others+min(took, m.longest) >= repeatPeriod*m.threshold
}

// fastSync records a fast sync. gap is the time since the end of the previous sync. A long gap counts little towards
// recovery, because nothing was measured during it.
func (m *Meter) fastSync(now time.Time, gap time.Duration) {
	if m.state == Calm {
		return
	}
	m.longest = max(m.longest-max(gap-m.others, 0), 0)
	m.others = max(m.others-gap, 0)
	m.recovered += min(gap, bucketPeriod*m.threshold)
	if m.RecoveryLeft() <= 0 || m.state == Unsettled && m.recovered >= settlePeriod*m.threshold {
		m.Reset(now)
	}
}

// Reset makes the directory calm.
func (m *Meter) Reset(now time.Time) {
	if m.penalized {
		m.calmSince = now
	}
	m.state = Calm
	m.penalized = false
	m.longest = 0
	m.others = 0
	m.recovered = 0
}

// RecoveryLeft returns how much longer the syncs of a suspect or slow directory must be fast.
func (m *Meter) RecoveryLeft() time.Duration {
	if m.penalized {
		return m.penalty - m.recovered
	}
	return minRecovery*m.threshold - m.recovered
}

// State returns the state. It takes the running sync into account, so a verdict need not wait for its end.
func (m *Meter) State(now time.Time) State {
	if age := m.running(now); m.state == Unsettled && age >= m.threshold && m.sustains(age) {
		m.state = Suspect
	}
	return m.state
}

// NeedsProbe reports whether the directory is idle, so that only a probe sync can keep its measurements fresh.
func (m *Meter) NeedsProbe(now time.Time) bool {
	return m.began.IsZero() && now.Sub(m.ended).Abs() >= m.threshold/2
}

// latency returns the duration of the recent syncs. Each is weighted by its duration, as it is for the writes that arrive meanwhile.
func (m *Meter) latency(now time.Time) (latency time.Duration, known bool) {
	var sum, squares float64
	for _, b := range m.recent {
		if now.Sub(b.start).Abs() < 2*bucketPeriod*m.threshold {
			known = true
			sum += b.sum
			squares += b.squares
		}
	}
	if sum > 0 {
		latency = time.Duration(squares / sum)
	}
	if !m.began.IsZero() {
		latency = max(latency, now.Sub(m.began))
	}
	return latency, known || latency >= m.threshold
}

// Sample describes the directory. A suspect one reports its slow syncs until it has recovered. Otherwise, when shared storage recovers,
// the broker whose last slow sync ends last would find itself slower than all others.
func (m *Meter) Sample(now time.Time) Sample {
	if m.State(now) >= Suspect {
		return Sample{Known: true, Latency: m.typical, Suspect: true}
	}
	latency, known := m.latency(now)
	return Sample{Known: known, Latency: latency}
}

// Compare moves between the states Suspect and Slow, given the directories of the brokers that have just responded.
func (m *Meter) Compare(now time.Time, peers []Sample) {
	faster, alike := 0, 0
	for _, p := range peers {
		if p.Known && p.Latency <= m.typical/slowRatio {
			faster++
		}
		if p.Suspect && p.Latency > m.typical/alikeRatio {
			alike++
		}
	}
	current, _ := m.latency(now)
	switch state := m.State(now); {
	case state == Suspect && current >= m.threshold && faster > 0 && 2*faster >= len(peers):
		m.state = Slow
		m.applyPenalty(now)
	case state == Slow && 2*alike > len(peers):
		m.state = Suspect
	}
}

// applyPenalty sets the recovery period of the current episode.
func (m *Meter) applyPenalty(now time.Time) {
	if m.penalized {
		return
	}
	if now.Sub(m.calmSince) > forgetPeriod*m.threshold {
		m.penalty = 0
	}
	m.penalized = true
	m.penalty = min(max(2*m.penalty, minRecovery*m.threshold), maxRecovery*m.threshold)
}
