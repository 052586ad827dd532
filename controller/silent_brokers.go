package controller

import (
	"cmp"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// This file keeps a partition recoverable when all its brokers fail together. Kafka has no counterpart.
//
// A power failure stops all brokers at once, but the controller learns of it one broker at a time, as sessions expire
// or brokers register again. If it shrank the ISR each time, as Kafka does, the last member would be whichever broker
// it noticed last, possibly one that never returns. The other replicas could not be proven complete afterwards: the
// last member may only have been disconnected from the controller, seen the smaller ISR, and committed records on its
// own.
//
// So the controller does not shrink an ISR to silent brokers. If a member leaves and all the others are silent, it
// suspends the partition instead: there is no leader, and every member stays a candidate in the ELR. The first member
// that contacts the controller again becomes the leader, unless it has restarted and needs a log comparison
// (standing.go).
//
// For example, brokers 1, 2 and 3 lose power with min.insync.replicas=1, their sessions expire in this order, and
// broker 3 never returns. Kafka's ISR goes from [1 2 3] to [2 3] to [3], and the partition stays offline. Here the
// first expiry suspends the partition with the ELR [1 2 3], so any two of the three brokers recover it, in any boot
// order.
//
// The invariant is that of KIP-966: every candidate has all committed records. A suspension preserves it, because it
// publishes no smaller ISR. A leader that is still running, with or without a lease, can commit only records that all
// members of its last ISR have fetched, and a member stops fetching before it reports its log or leads. Shrinking
// preserves the invariant too. Timing only chooses between these two safe options, so a wrong guess costs one round
// trip: a running broker reports its log as soon as it sees the leaderless partition, and is elected.
//
// That round trip would delay every failover after a killed process, which the controller detects before the other
// brokers' next heartbeats. So while their silence is still short, the ISR shrinks as long as two members remain, and
// the leaving member becomes a witness. A witness cannot prove the partition complete on its own, but it confirms that
// a candidate's disk was not rolled back. A running leader ends that role by sending a report as soon as it sees the
// fencing (witnesses.go). If the leader fails before the report takes effect, the witness may lack its last records.
// That matters only if the candidate that the witness confirms is a restored snapshot.

// liveness is the controller's estimate of whether a registered broker is running. A broker that is not responsive is
// silent.
type liveness int

const (
	// responsive means that the broker has sent a message within half a session timeout, and since the last sign of a
	// common failure.
	responsive liveness = iota
	// unconfirmed means that the broker is not overdue, but has sent nothing since the controller's election or another
	// broker's failure.
	unconfirmed
	// overdue means that the broker has sent no heartbeat for half a session timeout, which is longer than the
	// heartbeat interval.
	overdue
)

// liveness classifies a broker by its session. A broker without one is overdue.
func (t sessionTable) liveness(id int32, now time.Time, timeout time.Duration) liveness {
	s, ok := t[id]
	switch {
	case !s.confirmed.IsZero() && now.Sub(s.confirmed) < timeout/2:
		return responsive
	case ok && now.Sub(s.last) < timeout/2:
		return unconfirmed
	}
	return overdue
}

// confirm records that a broker is running, after a message other than a heartbeat. It does not extend the session.
func (t sessionTable) confirm(id int32, now time.Time) {
	if s, ok := t[id]; ok {
		s.confirmed = now
		t[id] = s
	}
}

// suspectCommonFailure is called when a broker refuses connections, or registers again, before its session has expired.
// The same failure may have stopped other brokers, so each broker that has sent no message since then becomes
// unconfirmed.
//
// It does nothing if the broker was already fenced or shutting down, or if this controller has had no message from it
// to date the failure by.
func (t sessionTable) suspectCommonFailure(failed *Broker, now time.Time, timeout time.Duration) {
	own := t[failed.ID]
	if !failed.Active() || !own.seen {
		return
	}
	// The broker failed before its next heartbeat was due, and no later than now.
	failedBy := own.last.Add(min(timeout/2, now.Sub(own.last)))
	for id, s := range t {
		if s.confirmed.Before(failedBy) {
			s.confirmed = time.Time{}
			t[id] = s
		}
	}
}

// silent reports whether a broker is unconfirmed or overdue.
func (e election) silent(id int32) bool {
	return e.liveness[id] != responsive && !planted.Is(planted.SurvivorsIgnored)
}

func (e election) allSilent(ids []int32) bool {
	return !slices.ContainsFunc(ids, func(id int32) bool { return e.liveness[id] == responsive })
}

// leavesSilentISR reports whether a change would drop the leaving broker from the candidates and leave only silent
// brokers in the ISR. All of these must hold:
//
//   - The partition had a leader, and the next leader comes from its ISR. Otherwise this is not an ordinary failover or
//     ISR shrink.
//   - The leaving broker has stopped. One that is still serving is no sign of a common failure.
//   - It was in the ISR and has lost no records. Otherwise it could not stay a candidate anyway.
//   - It is not a candidate afterwards. If it moves to the ELR, the partition can already recover from it.
//   - Every remaining member of the ISR is silent.
func (e election) leavesSilentISR(before, after *Partition) bool {
	if planted.Is(planted.SurvivorsIgnored) {
		return false
	}
	return before.Leader != NoLeader && slices.Contains(before.ISR, after.Leader) && !e.leavingServes && !e.mayLackRecords &&
		slices.Contains(before.ISR, e.leaving) && !slices.Contains(after.candidates(), e.leaving) && e.allSilent(after.ISR)
}

// mustSuspend reports whether a partition must be suspended instead of changing to after. That requires
// leavesSilentISR, and then depends on the remaining members:
//
//   - If all are overdue, they have probably failed too: suspend.
//   - If two or more remain and one is only unconfirmed, shrink. The leaving broker becomes a witness, and a later
//     failure can still suspend the partition.
//   - If one unconfirmed member remains, this is the last chance to suspend. Do so if there is a sign of more than one
//     killed process: the leaving broker has already restarted, or an earlier member has left as a witness.
func (e election) mustSuspend(topic kafkaproto.TopicID, before, after *Partition) bool {
	switch {
	case !e.leavesSilentISR(before, after):
		return false
	case !slices.ContainsFunc(after.ISR, func(r int32) bool { return e.liveness[r] != overdue }):
		return true
	case len(after.ISR) > 1:
		return false
	}
	// A killed process is fenced before the next heartbeat of any other broker. If that is the only failure, the other
	// replica leads immediately. The price is that the partition waits for that replica if it has just failed too.
	return e.registering != NoLeader || UnprovenReplicas{e.img}.hasWitness(topic, before)
}

// suspended returns the partition without a leader, and with all its candidates in the ELR. It uses the ELR even if the
// cluster has not enabled that feature. The last known leader is the remaining member with the latest heartbeat, which
// a shrinking ISR would have ended with (see trustedAlone).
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
