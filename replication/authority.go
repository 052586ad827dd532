package replication

import "slices"

// Authority says what a leader may do for its clients.
//
// The controller replaces a leader whose session has expired. So until one session timeout after its last answered heartbeat, a broker
// knows that it has not been replaced for being silent: it holds a lease. Without a lease it cannot tell whether the controller is gone,
// in which case nothing changes and it must keep serving, or whether it is cut off and has been replaced. Its followers can tell it,
// because a follower that learns of a new leader epoch stops fetching in the old one.
//
// The rule: a leader without a lease keeps serving while each of its rivals either follows it or has stopped. The rivals are the
// replicas that could have replaced it: the other members of the maximal ISR or, if there are none, all other replicas. A replica has
// stopped if its host refuses connections; a silent host may be running on the other side of a network partition.
//
// Why that is safe:
//
//   - acks=all, with followers in the ISR. The rule is not needed for safety. A record is acknowledged only after every member of the ISR
//     has fetched it in this leader epoch, and the ISR shrinks only through the controller. A replica fetches nothing in this epoch once
//     it leads or follows in a later one. So whichever member the controller elects has every record that this leader acknowledges,
//     before or after the election. The rule only fails writes early that would otherwise wait for their timeout.
//   - acks=all, with an ISR of one. No follower takes part in the acknowledgement. A clean election cannot replace the leader, but an
//     unclean one can, and the leader would then acknowledge records forever that are truncated when it reconnects. That is why all
//     replicas are rivals, unless a majority of the voters has stopped, so that there is no controller to hold such an election.
//   - acks=1 and acks=0. They never survive every change of leader, but a replaced leader must not go on accepting them. Its successor
//     tells it by dropping the partition from its fetch session, or by closing its connection. If that is lost, the successor stops
//     counting as a follower after a timeout that is shorter than a session.
//   - Coordinators. Their writes are acks=all writes. A replaced coordinator could answer reads, such as OffsetFetch, from outdated state,
//     but only for as long as it could accept acks=1.
//   - Consumers. Records below the high watermark are committed, so every leader serves them. Without authority it only refuses to say
//     that there are no further records.
//
// As in Kafka, an unclean election of a replica outside a larger ISR is not detected: it gives up whatever that ISR commits.
// Nor is any unclean election behind a firewall that rejects connections, which makes running hosts look stopped.
type Authority int8

const (
	// Confirmed means that the leader serves all requests.
	Confirmed Authority = iota
	// Unconfirmed means that the leader serves only committed records, but has no reason to send its clients elsewhere: a rival still
	// follows it, or all of them have stopped.
	Unconfirmed
	// Isolated is Unconfirmed for a leader that hears from no rival and has probably been replaced. Its clients should ask other brokers.
	Isolated
)

// Contact is what a leader knows about another replica of its partition.
type Contact int8

const (
	// Silent is a replica about which nothing recent is known.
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

// AuthorityWithoutLease applies the rule of Authority to a leader whose lease has expired.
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
	case inISR && following == 0: // nothing can be committed, and nothing reaches a second replica
		return Unconfirmed
	default:
		return Confirmed
	}
}
