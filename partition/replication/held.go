package replication

// A leader is held while it does not know yet whether tiered storage has committed records that contradict the end of its log. It commits
// nothing meanwhile, so the records above its high watermark can still be replaced without any consumer having seen them.

import "github.com/streambus/streambus/kafkaproto"

// Held reports whether the leader is held.
func (l *Leader) Held() bool { return l.held }

// Release ends the hold, and reports whether the high watermark advanced.
func (l *Leader) Release() bool {
	l.held = false
	return l.advance()
}

// Restart begins the epoch again at next, after the records above a held leader's high watermark have been replaced. All replicas,
// including the leader, must report their positions again.
func (l *Leader) Restart(next kafkaproto.Offset) {
	l.epochStart = next
	l.syncUpTo = next
	for i := range l.replicas {
		l.replicas[i].positions = unknownPositions
		l.replicas[i].offer = Offer{}
	}
	l.isrEnd = l.lowestEnd(false)
}
