package quorum

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	maxRoundTrip      = 2 * time.Second
	roundTripLifetime = 3 * followerPingInterval
)

// roundTrips estimates the network's latency from pings and from Raft's heartbeats, which rarely wait for a disk.
type roundTrips struct {
	mu    sync.Mutex
	peers map[raft.ServerID]roundTripSamples
}

// roundTripSamples holds a peer's last two samples. The lower one counts, because a single sample may include a
// handshake or a pause of either process.
type roundTripSamples struct {
	previous, latest time.Duration
	at               time.Time
}

func (r *roundTrips) record(id raft.ServerID, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.peers == nil {
		r.peers = map[raft.ServerID]roundTripSamples{}
	}
	old, known := r.peers[id]
	if !known {
		old.latest = took
	}
	r.peers[id] = roundTripSamples{previous: old.latest, latest: took, at: time.Now()}
}

// RoundTrip returns the longest recent round-trip time to a responding member of the quorum, at most 2 seconds, or 0 if there is none.
// A caller adds it to a timeout for each round trip that it needs, so that the timeout can stay short on a fast network.
func (q *Quorum) RoundTrip() time.Duration {
	r := &q.stream.roundTrips
	r.mu.Lock()
	defer r.mu.Unlock()
	var longest time.Duration
	for id, s := range r.peers {
		if time.Since(s.at) > roundTripLifetime {
			delete(r.peers, id)
			continue
		}
		longest = max(longest, min(s.previous, s.latest))
	}
	return min(longest, maxRoundTrip)
}
