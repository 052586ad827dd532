package replication

import "github.com/streambus/streambus/kafkaproto"

// Offer is a follower's advertisement that it serves consumers (KIP-392). From is the first offset that it serves,
// because a follower does not read from tiered storage. The zero value means that the follower serves no consumers.
type Offer struct {
	Serves bool
	From   kafkaproto.Offset
}

// ReportOffer records which offsets a follower serves to consumers.
func (l *Leader) ReportOffer(id int32, o Offer) {
	if r := l.find(id); r != nil {
		r.offer = o
	}
}

// Nearest returns the preferred read replica for a consumer at an offset. Among the followers in the ISR that are near
// the consumer and serve the offset, it selects the one with the longest log. It returns false if the leader itself is
// near, or if no follower qualifies.
func (l *Leader) Nearest(offset kafkaproto.Offset, near func(id int32) bool) (int32, bool) {
	if near(l.self) {
		return 0, false
	}
	var best *replica
	for i := range l.replicas {
		r := &l.replicas[i]
		has := r.offer.Serves && r.offer.From <= offset && offset <= kafkaproto.Offset(r.positions.Queued)
		if r.inSync && has && (best == nil || r.positions.Queued > best.positions.Queued) && near(r.id) {
			best = r
		}
	}
	if best == nil {
		return 0, false
	}
	return best.id, true
}

// LeaderHighWatermark returns the high watermark in the leader's last response, or -1 if there was none.
func (f *Follower) LeaderHighWatermark() kafkaproto.Offset { return f.leaderHigh }
