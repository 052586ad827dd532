package log

// The positions of a log
//
// An append gets its offsets (Ends.Next), and then reaches three positions in order:
//
//	position  reached                                            survives
//	written   when its frame is published                        nothing for certain
//	in file   at once in a buffered file. In a direct file at    kill -9
//	          once if it is written through, else with its sync
//	flushed   with its sync                                      a power failure
//
// The positions are facts about the bytes, and their meaning does not depend on the flush policy. The policy only
// decides how soon they advance: under FlushAlways frames stay in the ring until the sync that follows anyway, and
// under the other policies they are written through. So code that acknowledges at a position need not know under which
// policy a record was appended, or to which kind of file.
//
// Example: a log is flushed up to 100, and offsets 100-109 are appended.
//
//	after                                       written in file  flushed
//	publishing to the ring, under FlushAlways   110     100      100
//	publishing in any other case                110     110      100
//	the sync                                    110     110      110
//
// The obvious alternative is to acknowledge published records, and to write through whenever the policy relies on that.
// It fails when the policy changes. The leader's current policy decides on the acknowledgement, but each replica's own
// policy decided on the write, at an earlier moment. A follower that still had FlushAlways could hold an acknowledged
// record only in its ring, and lose it to kill -9.
//
// Two rules keep the positions advancing without further appends:
//
//   - A frame that stays in the ring requests a sync, whatever the policy is by then (writer.publishData).
//   - A change of the policy requests a sync of the records that were published before it (Log.SetConfig).

import (
	"math"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// nothingInRing is the value of offsets.ringStart while all published records are known to be in the file.
const nothingInRing offset = math.MaxInt64

// Positions returns how far the log's records are written, in the file and flushed. Acknowledgements, and reports that
// may lead to one, must use these instead of Ends. It also returns the log start offset, so that a listener can read
// everything that may have changed with one lock acquisition.
func (l *Log) Positions() (_ kafkaproto.Positions, start kafkaproto.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return kafkaproto.Positions{
		Queued:  kafkaproto.QueuedOffset(l.written),
		InFile:  kafkaproto.InFileOffset(l.inFile()),
		Durable: kafkaproto.DurableOffset(l.flushed),
	}, l.rare().logStart(l.start)
}

// inFile returns the offset below which all records are in the file. Records below ringStart were written through,
// records below flushed were synced, and written caps the result when nothing is in the ring. The result is
// conservative: the ring may have been flushed further, for example with a frame of another log, but only a sync
// reports that.
func (o *offsets) inFile() offset { return min(o.written, max(o.ringStart, o.flushed)) }

// RequestSync flushes the log's written records soon, whatever its flush policy. It does not wait; the listener
// is called when Positions has advanced.
func (l *Log) RequestSync() {
	if p, _ := l.Positions(); !p.AllDurable() {
		l.e.sync.request(position(l.e.sync.writtenEnd.Load()))
	}
}

// deferredSyncDelay is how long a sync may be deferred. It is part of the guarantee that docs/durability.md states.
const deferredSyncDelay = 50 * time.Millisecond

// DeferSyncs makes a log under FlushAlways write its records through to the file, and request their sync within 50 ms instead of at once.
// Truncations and other changes are still synced before they return. SetConfig, or a call with false, ends that and requests a sync.
func (l *Log) DeferSyncs(on bool) {
	l.mu.Lock()
	ends := !on && l.policy == flushDeferred
	if ends {
		l.policy = FlushAlways
	} else if on && l.policy == FlushAlways {
		l.policy = flushDeferred
	}
	l.mu.Unlock()
	if ends {
		l.RequestSync()
	}
}

// syncsControls reports whether a log's control records are synced at once.
func (p FlushPolicy) syncsControls() bool { return p == FlushAlways || p == flushDeferred }
