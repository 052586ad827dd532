package replication

import "github.com/streambus/streambus/kafkaproto"

// Offer says that a follower serves consumers (KIP-392), and from which offset on: a follower does not read what only an object store has.
// The zero value is that of a follower that serves none.
type Offer struct {
	Serves bool
	From   kafkaproto.Offset
}

// ReportOffer records what a follower serves.
func (l *Leader) ReportOffer(id int32, o Offer) {
	if r := l.find(id); r != nil {
		r.offer = o
	}
}

// Nearest returns the follower from which a consumer should read an offset: among those in the ISR that are near it and have the offset, the
// one with the longest log. It returns false if the leader is near itself, or no follower fits.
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

// LeaderHighWatermark returns the high watermark in the leader's last answer, -1 if there was none.
func (f *Follower) LeaderHighWatermark() kafkaproto.Offset { return f.leaderHigh }
