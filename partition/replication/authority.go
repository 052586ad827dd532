package replication

import "slices"

// Authority specifies which client requests a leader may serve. It lets partitions stay available while the controller
// is unreachable, without letting a replaced leader accept writes indefinitely.
//
// The controller replaces a leader whose broker session has expired. So for one session timeout after its last
// acknowledged heartbeat, a broker knows that it has not been replaced for missing heartbeats: it holds a lease.
// The lease is suspended while its connection to the controller is broken (quorum.Lease).
// Without a lease, it cannot distinguish two cases. Either the controller is down, so nothing changes and the broker
// should keep serving. Or the broker is isolated and has been replaced. Its followers provide the missing evidence,
// because a follower that learns of a new leader epoch stops fetching in the old one.
//
// The rule: a leader without a lease keeps serving while each of its rivals either follows it or has stopped. The
// rivals are the replicas that could have replaced it: the other members of the maximal ISR (see ISR) or, if there are
// none, all other replicas. A replica has stopped if its host refuses TCP connections. A silent host may be running on
// the other side of a network partition.
//
// The rule is safe for each kind of request:
//
//   - acks=all, with followers in the ISR. Safety does not depend on the rule. A record is acknowledged only after
//     every member of the ISR has fetched it in this leader epoch, and the ISR shrinks only through the controller. A
//     replica fetches nothing in this epoch once it leads or follows in a later one. So any member that the controller
//     elects has every record that this leader acknowledges, before or after the election. The rule only fails writes
//     early that would otherwise wait for their timeout.
//   - acks=all, with an ISR of one. No follower takes part in the acknowledgement. A clean election cannot replace the
//     leader, but an unclean one can. The leader would then keep acknowledging records that are truncated when it
//     reconnects. That is why all replicas are rivals, unless a majority of the voters has stopped, in which case no
//     controller can hold such an election.
//   - acks=1 and acks=0. As in Kafka, a change of leader can lose the last records, but a replaced leader must stop
//     accepting more. Its successor notifies it by dropping the partition from its fetch session, or by closing its
//     connection. If that signal is lost, the successor stops counting as a follower after 3/4 of a session timeout (or
//     three times replica.fetch.wait.max.ms, if that is longer).
//   - Coordinators. Offset commits and transaction states are acks=all writes. A replaced coordinator could serve
//     reads, such as OffsetFetch, from stale state, but only for as long as it could accept acks=1.
//   - Consumers. Records below the high watermark are committed, so every leader serves them. A leader without
//     authority only rejects the fetches that would wait for further records.
//
// For example, broker 1 leads with the ISR {1, 2, 3}, and its lease expires. If the controllers are down, 2 and 3 keep
// fetching, and 1 stays Confirmed. If instead 1 has lost only its route to the controllers, they elect 2. Brokers 2 and
// 3 learn of the new epoch and stop fetching from 1, which becomes Isolated and rejects writes with
// NOT_LEADER_OR_FOLLOWER.
//
// As in Kafka, an unclean election of a replica outside a larger ISR is not detected. It discards whatever the old ISR
// commits, even after the election if its members still reach each other. Nor is any unclean election detected behind a
// firewall that rejects connections, which makes running hosts look stopped.
type Authority int8

const (
	// Confirmed means that the leader serves all requests.
	Confirmed Authority = iota
	// Unconfirmed means that the leader rejects writes and serves only committed records. A rival still follows it, or all
	// rivals refuse connections, so its clients may find no other leader.
	Unconfirmed
	// Isolated is like Unconfirmed, but no rival follows the leader and at least one may be running, so the leader has
	// probably been replaced. Its clients should request metadata from other brokers.
	Isolated
)

// Contact is what a leader knows about another replica of its partition.
type Contact int8

const (
	// Silent is a replica that has neither fetched nor refused a connection recently.
	Silent Contact = iota
	// Following is a replica that has recently fetched the partition in the leader's epoch.
	Following
	// Stopped is a replica whose host has recently refused a connection.
	Stopped
)

// rivals returns the replicas that could have replaced the leader, and whether they are members of the maximal ISR.
func (s *ISR) rivals() (rivals []int32, inISR bool) {
	for _, id := range s.decided.Replicas {
		if id != s.self && (slices.Contains(s.decided.ISR, id) || s.pending != nil && slices.Contains(s.pending.Joins, id)) {
			rivals = append(rivals, id)
		}
	}
	if len(rivals) > 0 {
		return rivals, true
	}
	return slices.DeleteFunc(slices.Clone(s.decided.Replicas), func(id int32) bool { return id == s.self }), false
}

// AuthorityWithoutLease applies the rule of Authority to a leader whose lease has expired. contact returns the state of
// another replica, and quorumStopped reports whether a majority of the metadata quorum has stopped. The first case that
// matches decides:
//
//  1. A rival is silent, the leader is alone in the maximal ISR, and the quorum has stopped: Confirmed. Only an unclean
//     election could replace this leader, and no controller is running to hold one.
//  2. A rival is silent and none follows: Isolated. A new leader epoch looks exactly like this.
//  3. A rival is silent and another follows: Unconfirmed. The silent one may have been elected, and the follower may
//     not know it yet.
//  4. The ISR has other members, and all of them have stopped: Unconfirmed. The leader cannot shrink the ISR without the
//     controller, so it could neither commit nor replicate a record. Behind a proxy that is down, it has been replaced.
//  5. Every rival follows or has stopped: Confirmed.
func (s *ISR) AuthorityWithoutLease(contact func(replica int32) Contact, quorumStopped func() bool) Authority {
	rivals, inISR := s.rivals()
	var following, silent int
	for _, id := range rivals {
		switch contact(id) {
		case Following:
			following++
		case Silent:
			silent++
		case Stopped:
		}
	}
	switch {
	case silent > 0 && !inISR && quorumStopped():
		return Confirmed
	case silent > 0 && following == 0:
		return Isolated
	case silent > 0:
		return Unconfirmed
	case inISR && following == 0: // all other members of the ISR have stopped
		return Unconfirmed
	default:
		return Confirmed
	}
}
