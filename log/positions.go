package log

// The positions of a log
//
// An append gets its offsets (Ends.Next), and then passes the three positions of kafkaproto.Positions:
//
//	position  reached                                            survives
//	queued    when its frame is published (Ends.Written)         nothing for certain
//	in file   at once in a buffered file. In a direct file at    kill -9
//	          once if it is written through, else with its sync
//	durable   with its sync (Ends.Flushed)                       a power failure
//
// The positions are facts about the bytes, and do not depend on the flush policy. The policy only decides how soon they move: under
// FlushAlways frames stay in the ring for the sync that follows anyway, and under the others they are written through. So whoever
// acknowledges at a position needs no knowledge of the policy under which a record was appended, or of the file that it went to.
//
// The obvious alternative is to acknowledge what is published, and to write through whenever the policy relies on that. It fails because
// the policy that decides on an acknowledgement is the leader's at that moment, whereas the one that decides on the write is each
// replica's own at an earlier moment.
//
// Two rules keep the positions moving without further appends:
//
//   - A frame that stays in the ring requests a sync, whatever the policy is by then (writer.publishData).
//   - A change of the policy requests a sync of the records that were published before it (Log.SetConfig).

import (
	"math"

	"github.com/streambus/streambus/kafkaproto"
)

// nothingInRing is offsets.ringStart while all published records are known to be in the file.
const nothingInRing offset = math.MaxInt64

// Positions returns how far the log's records are queued, in the file and durable. Acknowledgements, and reports that may lead to one, must
// use these instead of Ends. It also returns the log start offset, so that a listener gets all that may have moved with one lock.
func (l *Log) Positions() (_ kafkaproto.Positions, start kafkaproto.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return kafkaproto.Positions{
		Queued:  kafkaproto.QueuedOffset(l.written),
		InFile:  kafkaproto.InFileOffset(l.inFile()),
		Durable: kafkaproto.DurableOffset(l.flushed),
	}, l.rare().logStart(l.start)
}

// inFile returns the offset below which all records are in the file. The ring may have been flushed further, for example with the frame of
// another log, but only a sync reports that.
func (o *offsets) inFile() offset { return min(o.written, max(o.ringStart, o.flushed)) }

// RequestSync has the log's queued position become durable soon, whatever its flush policy. It does not wait; the listener is called
// when Positions has moved.
func (l *Log) RequestSync() {
	if p, _ := l.Positions(); !p.AllDurable() {
		l.e.sync.request(position(l.e.sync.publishing.Load()), 0)
	}
}
