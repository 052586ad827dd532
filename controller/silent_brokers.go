package controller

import (
	"cmp"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// A power failure stops all brokers at once, but the controller learns of it one broker at a time, as sessions expire or brokers register
// again. If it shrank the ISR each time, as Kafka does, the last member would be whichever broker it noticed last, possibly the one that
// never returns. Nothing could prove afterwards that the others are complete: the last member may only have been cut off from the
// controller, seen the smaller ISR, and committed records on its own.
//
// So the controller does not leave a partition to silent brokers. If a member leaves and it hears from none of the others, it suspends the
// partition instead: there is no leader, and every member stays a candidate in the ELR. The first that it hears from again leads, unless it
// has restarted and needs a comparison of logs (unproven.go).
//
// The invariant is that of KIP-966: every candidate has all committed records. A suspension keeps it, because it publishes no smaller ISR.
// A leader that still runs, with or without a lease, can commit only what all members of its last ISR have fetched, and a member stops
// fetching before it reports its log or leads. Shrinking keeps the invariant too. Timing only chooses between the two, so a wrong guess
// costs a round trip: a broker that runs reports its log as soon as it sees the partition without a leader, and is elected.
//
// That round trip would delay every failover after a kill, which is noticed before the others' next heartbeats. So while their silence is
// still short, the ISR shrinks as long as two members remain. The leaving member becomes a witness. It cannot vouch for the partition alone,
// but confirms that a candidate's disk was not rolled back. A leader that runs ends that with a report as soon as it sees the fencing
// (witnesses.go). If it fails before that takes effect, the witness may lack its last records, which matters only if the candidate
// that it confirms is a restored snapshot.

// attendance is what the controller can assume about a registered broker.
type attendance int

const (
	present     attendance = iota
	unconfirmed            // not heard from since the controller's election, or since another broker failed
	overdue                // not heard from for half a session, which is longer than the heartbeat interval
)

func (t sessionTable) attendance(id int32, now time.Time, timeout time.Duration) attendance {
	s, ok := t[id]
	switch {
	case !s.confirmed.IsZero() && now.Sub(s.confirmed) < timeout/2:
		return present
	case ok && now.Sub(s.last) < timeout/2:
		return unconfirmed
	}
	return overdue
}

// confirm notes a message other than a heartbeat, which does not extend the session.
func (t sessionTable) confirm(id int32, now time.Time) {
	if s, ok := t[id]; ok {
		s.confirmed = now
		t[id] = s
	}
}

// suspectCommonFailure is called when a broker refuses connections or registers again before its session has ended. Whatever stopped it may
// have stopped the others, so their heartbeats from that time prove nothing.
func (t sessionTable) suspectCommonFailure(failed *Broker, now time.Time, timeout time.Duration) {
	own := t[failed.ID]
	if !failed.Active() || !own.seen {
		return
	}
	failedBy := own.last.Add(min(timeout/2, now.Sub(own.last)))
	for id, s := range t {
		if s.confirmed.Before(failedBy) {
			s.confirmed = time.Time{}
			t[id] = s
		}
	}
}

func (e election) silent(id int32) bool {
	return e.attendance[id] != present && !planted.Is(planted.SurvivorsIgnored)
}

func (e election) allSilent(ids []int32) bool {
	return !slices.ContainsFunc(ids, func(id int32) bool { return e.attendance[id] == present })
}

// leftToSilent reports whether a change takes the leaving broker from the candidates in favor of an ISR that is entirely silent.
func (e election) leftToSilent(before, after *Partition) bool {
	if planted.Is(planted.SurvivorsIgnored) {
		return false
	}
	return before.Leader != NoLeader && slices.Contains(before.ISR, after.Leader) && !e.leavingServes && !e.lostData &&
		slices.Contains(before.ISR, e.leaving) && !slices.Contains(after.candidates(), e.leaving) && e.allSilent(after.ISR)
}

// mustSuspend reports whether a partition is suspended instead of being changed to after.
func (e election) mustSuspend(topic kafkaproto.TopicID, before, after *Partition) bool {
	switch {
	case !e.leftToSilent(before, after):
		return false
	case !slices.ContainsFunc(after.ISR, func(r int32) bool { return e.attendance[r] != overdue }):
		return true
	case len(after.ISR) > 1:
		return false
	}
	// A killed process is fenced before the next heartbeat of any other broker. If that is the only failure, the other replica leads at once.
	return e.registering != NoLeader || UnprovenReplicas{e.img}.hasWitness(topic, before)
}

// suspended returns the partition without a leader, and with all its candidates in the ELR. That list is used even if the cluster has not
// enabled the feature. The last known leader is the member that a shrinking ISR would have ended with.
func (e election) suspended(p *Partition) Partition {
	n := *p
	n.Leader = NoLeader
	n.ISR = nil
	n.ELR = removeIf(p.Replicas, func(r int32) bool { return !slices.Contains(p.ISR, r) && !slices.Contains(p.ELR, r) })
	n.LastKnownELR = []int32{slices.MaxFunc(without(p.ISR, e.leaving), func(a, b int32) int {
		return cmp.Or(e.sessions[a].last.Compare(e.sessions[b].last), cmp.Compare(a, b))
	})}
	return n
}
