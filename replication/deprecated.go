package replication

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// UnknownEnds are the ends of a replica that has not fetched in the leader's epoch.
//
// Deprecated: A leader takes [kafkaproto.Positions].
var UnknownEnds = Ends{Written: kafkaproto.NoOffset, Flushed: kafkaproto.NoOffset}

// buffered converts e to the positions of a log whose written records are all in the file.
func (e Ends) buffered() kafkaproto.Positions {
	return kafkaproto.Positions{
		Queued: kafkaproto.QueuedOffset(e.Written), InFile: kafkaproto.InFileOffset(e.Written), Durable: kafkaproto.DurableOffset(e.Flushed),
	}
}

// Deprecated: Use [Leader.ReportPositions]. Report treats e.Written as the in-file position.
func (l *Leader) Report(id int32, e Ends) bool { return l.ReportPositions(id, e.buffered()) }

// Deprecated: Use [ISR.RecordFetch]. Fetched treats e.Written as the in-file position.
func (s *ISR) Fetched(now time.Time, id int32, brokerEpoch int64, e Ends, leaderEnd kafkaproto.Offset) (newRegistration bool, err error) {
	return s.RecordFetch(now, id, brokerEpoch, e.buffered(), leaderEnd)
}

// Deprecated: Use [Leader.CountToo].
func (l *Leader) Hold(ids []int32) bool { return l.CountToo(ids) }

// Deprecated: Use [ISR.CountedToo].
func (s *ISR) Counted(v View) []int32 { return s.CountedToo(v) }

// Deprecated: Use [FetchResponse].
type FetchAnswer = FetchResponse

// Deprecated: Use [Follower.HandleResponse].
func (f *Follower) Answered(now time.Time, req Fetch, resp FetchResponse) Action {
	return f.HandleResponse(now, req, resp)
}

// Deprecated: Use [ISR.HandleResponse].
func (s *ISR) Answered(p Proposal, d Decided, err error, now time.Time) (changed, retry bool) {
	return s.HandleResponse(p, d, err, now)
}

// Deprecated: Use [DoListOffsets].
const DoAskOffsets = DoListOffsets
