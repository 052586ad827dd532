package partition

import (
	"errors"
	"math"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

// ReadRequest asks for record batches.
type ReadRequest struct {
	Offset        kafkaproto.Offset
	MaxBytes      int
	MinOneBatch   bool // the first batch is returned even if it is larger than MaxBytes
	ReadCommitted bool
	Undelayed     bool // ignore delivery.delay.ms, as followers always do
	// Polling is set for a client that waits for new records. At the end of the committed records, a leader without authority answers
	// it with NOT_LEADER_OR_FOLLOWER, because an empty response would keep it here while another leader accepts records.
	Polling bool
	// CurrentLeaderEpoch is the epoch that the reader believes in, LastFetchedEpoch that of the last record it has;
	// -1 for none.
	CurrentLeaderEpoch kafkaproto.LeaderEpoch
	LastFetchedEpoch   kafkaproto.LeaderEpoch
	// ReplicaID is the reading broker's id, negative for consumers.
	ReplicaID int32
	// Report has that replica's positions. The queued one is Offset.
	Report kafkaproto.FollowerReport
	// FlushedEnd is for callers that leave Report zero: the replica is durable up to here, -1 if unknown, and in the file up to Offset.
	FlushedEnd kafkaproto.Offset
	// FollowerStart is that replica's log start offset.
	FollowerStart kafkaproto.Offset
	// BrokerEpoch is the epoch of that broker's registration; 0 or negative if unknown.
	BrokerEpoch int64
	// Session is that replica's fetch session. Without one, the fetch does not confirm a leader whose lease has expired.
	Session *FollowerSession
	// Suspect is set if that replica has received records at Offset whose CRC was wrong.
	Suspect bool
	// Offer is what that replica serves to consumers.
	Offer replication.Offer
	// AnyReplica lets a follower answer a consumer. Near says whether a broker is in the consumer's rack; nil if it has none. Near is called
	// under the partition's lock.
	AnyReplica bool
	Near       func(broker int32) bool
	// Cursor remembers where the last read ended, for readers that come again; may be nil.
	Cursor *log.Cursor
	// MaxSpans and Deferrable are as in log.ReadRequest.
	MaxSpans   int
	Deferrable bool
}

// positions returns those of the reading replica.
func (r *ReadRequest) positions() kafkaproto.Positions {
	if r.Report != (kafkaproto.FollowerReport{}) {
		return r.Report.Positions
	}
	return kafkaproto.Positions{
		Queued: kafkaproto.QueuedOffset(r.Offset), InFile: kafkaproto.InFileOffset(r.Offset), Durable: kafkaproto.DurableOffset(r.FlushedEnd),
	}
}

// ReadResult is the answer. Read is nil if Err, Diverging or Redirected is set. Else it may be empty, and the caller must release it after sending its
// spans.
type ReadResult struct {
	Err           error
	Read          *log.Read
	HighWatermark kafkaproto.Offset // -1 with most errors (OFFSET_OUT_OF_RANGE too, as in Kafka), as are the next two
	LastStable    kafkaproto.Offset
	LogStart      kafkaproto.Offset
	TieredEnd     kafkaproto.Offset // for followers: up to where an object store has the log, -1: it has nothing
	Aborted       []log.AbortedTxn  // of read committed only, sorted by first offset
	Diverging     *replication.EpochEnd
	LeaderID      int32 // the leader according to the metadata, for readers that should ask another node
	LeaderEpoch   kafkaproto.LeaderEpoch
	Redirected    bool // the consumer should read from the broker Preferred (nearest.go)
	Preferred     int32
	// AtEnd says that the leader has nothing more for the reader, and that a follower is in the ISR. Until a Waiter fires, the same read
	// will only tell the leader that the follower is still there.
	AtEnd bool
	// SyncRequired tells a relaxed follower that only durable records count here.
	SyncRequired bool
	// More reports that the reader may read further records, which did not fit.
	More bool
}

// SyncIsDue reports whether a follower must get the result at once, because it has unsynced records and does not know that syncs are
// required. A follower that knows reports no more as in the file than is durable. report is that of the request.
func (r *ReadResult) SyncIsDue(report kafkaproto.FollowerReport) bool {
	return r.SyncRequired && report.InFile > kafkaproto.InFileOffset(report.Durable)
}

// Read reads batches from an offset on: for consumers up to the high watermark, with ReadCommitted up to the last
// stable offset, for followers up to the queued position. An offset at or past that bound but within the log gives an empty
// answer; one outside the log OFFSET_OUT_OF_RANGE. FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, NOT_LEADER_OR_FOLLOWER,
// UNKNOWN_TOPIC_OR_PARTITION and KAFKA_STORAGE_ERROR as in Kafka. In a delayed topic, consumers read up to the due offset (delay.go).
func (p *Partition) Read(r ReadRequest) ReadResult {
	v := p.snapshot(r.CurrentLeaderEpoch)
	res := ReadResult{
		HighWatermark: kafkaproto.NoOffset, LastStable: kafkaproto.NoOffset, LogStart: kafkaproto.NoOffset,
		TieredEnd: kafkaproto.NoOffset, LeaderID: v.metadataLeader.id, LeaderEpoch: v.metadataLeader.epoch,
	}
	if res.Err = v.err; res.Err != nil {
		if r.AnyReplica {
			return p.readAtFollower(&r, res)
		}
		return res
	}
	follower := r.ReplicaID >= 0
	if follower {
		if res.Err = p.checkFollower(&r); res.Err != nil {
			return res
		}
		if r.Suspect {
			p.manager.suspects.add(p, r.Offset)
		}
	} else if r.Polling && v.suspended && (r.Offset >= v.high || r.ReadCommitted && r.Offset >= p.lastStable(v.high)) {
		res.Err = errUnconfirmedLeader
		return res
	}
	ends := p.log().Ends()
	if res.Diverging, res.Err = p.position(&r, ends); res.Err != nil {
		return res
	}
	res.HighWatermark, res.LogStart = v.high, ends.Start
	res.LastStable = p.lastStable(v.high)
	if res.Diverging != nil {
		return res
	}
	switch {
	case follower:
		bound := ends.Written
		res.TieredEnd = tieredEnd(p.log())
		member := p.reportFollower(&r, v.metadataLeader.epoch, &res)
		if res.Err != nil {
			return res
		}
		res.AtEnd = member && r.Offset >= bound && !res.SyncIsDue(r.Report)
		return p.readForFollower(&r, bound, res)
	case r.Near != nil && p.sendToFollower(&r, &res):
		return res
	}
	res.AtEnd = p.Gate.read(&r, &res)
	return res
}

// readForFollower reads for a follower. The answer is empty while the throttle makes the follower wait.
func (p *Partition) readForFollower(r *ReadRequest, bound kafkaproto.Offset, res ReadResult) ReadResult {
	wait, throttled := p.throttleFollower(r)
	if wait {
		bound = r.Offset
	}
	p.readUpTo(r, bound, &res)
	if throttled && res.Read != nil {
		p.manager.throttles.outgoing.took(res.Read.Bytes, p.manager.now())
	}
	return res
}

// readUpTo reads the records between the request's offset and bound.
func (p *Partition) readUpTo(r *ReadRequest, bound kafkaproto.Offset, res *ReadResult) {
	if r.Offset >= bound { // nothing yet
		res.Read = &log.Read{Next: r.Offset}
		return
	}
	read, err := p.readLog(log.ReadRequest{
		From: r.Offset, UpTo: bound, MaxBytes: r.MaxBytes, MinOneBatch: r.MinOneBatch, Cursor: r.Cursor,
		MaxSpans: r.MaxSpans, Deferrable: r.Deferrable,
	})
	if r.ReplicaID < 0 && errors.Is(err, kafkaproto.ErrOffsetMovedToTieredStorage) {
		p.readCold(r, bound, res)
		res.More = res.Read != nil && res.Read.Bytes > 0 && res.Read.Next < bound
		return
	}
	if err != nil {
		res.Err = p.readError(err)
		return
	}
	if r.ReadCommitted && r.ReplicaID < 0 && read.Bytes > 0 {
		// Without a complete list, the reader would take aborted records for committed ones.
		l := p.log()
		aborted, err := l.Aborted(r.Offset, read.Next)
		if err != nil {
			read.Release()
			res.Err = p.readError(err)
			return
		}
		if r.Offset < l.Ends().Local { // the records were deleted meanwhile, and their transactions with them
			read.Release()
			p.readUpTo(r, bound, res) // fails, or reads tiered data
			return
		}
		res.Aborted = aborted
	}
	res.Read = read
	res.More = read.Next < bound
}

// readLog reads from the log. If the replica was moved to another directory meanwhile, it tries again there.
func (p *Partition) readLog(r log.ReadRequest) (*log.Read, error) {
	for {
		l := p.log()
		read, err := l.Read(r)
		if err != nil && p.log() != l {
			continue
		}
		if errors.Is(err, kafkaproto.ErrKafkaStorageError) {
			p.manager.suspects.add(p, r.From) // a repair may have become possible since the engine reported the corruption
		}
		return read, err
	}
}

// Available returns how many bytes a consumer could read now from offset on, for the min_bytes of a fetch.
func (p *Partition) Available(offset kafkaproto.Offset, committed bool) int {
	v := p.snapshot(kafkaproto.NoLeaderEpoch)
	bound := v.high
	if v.err != nil || offset >= bound {
		return 0
	}
	if committed {
		bound = p.lastStable(bound)
	}
	due, _ := p.Gate.due(v.high) // the read reports the error
	if bound = min(bound, due.offset); offset >= bound {
		return 0
	}
	read, err := p.readLog(log.ReadRequest{From: offset, UpTo: bound, MaxBytes: math.MaxInt32, MinOneBatch: true})
	if errors.Is(err, kafkaproto.ErrOffsetMovedToTieredStorage) {
		cold := ReadResult{}
		p.readCold(&ReadRequest{Offset: offset, MaxBytes: coldAvailable, MinOneBatch: true}, bound, &cold)
		read, err = cold.Read, cold.Err
	}
	if err != nil {
		return 0
	}
	defer read.Release()
	if read.Limited {
		return math.MaxInt32 // waiting would not make the read longer
	}
	return read.Bytes
}

// coldAvailable is how much of what only an object store has counts as available. Who waits for more gets that much.
const coldAvailable = 1 << 20

// lastStable returns the last stable offset for a high watermark.
func (p *Partition) lastStable(high kafkaproto.Offset) kafkaproto.Offset {
	return min(p.log().LastStable(high), high)
}

// position checks the offset that the reader asks for. A follower whose log is longer than this one gets the diverging epoch, not
// OFFSET_OUT_OF_RANGE, so that it truncates its log instead of starting again with an empty one.
func (p *Partition) position(r *ReadRequest, ends log.Ends) (*replication.EpochEnd, error) {
	if r.Offset < ends.Start {
		return nil, outOfRange(r.Offset, ends)
	}
	if parts, err := p.diverging(r); parts != nil || err != nil {
		return parts, err
	}
	if r.Offset > ends.Next {
		return nil, outOfRange(r.Offset, ends)
	}
	return nil, nil
}

// diverging compares the reader's last epoch with the log's (KIP-595).
func (p *Partition) diverging(r *ReadRequest) (*replication.EpochEnd, error) {
	if r.LastFetchedEpoch < 0 || planted.Is(planted.NoDivergence) {
		return nil, nil
	}
	mine := p.endOfEpoch(r.LastFetchedEpoch)
	if !mine.Known() {
		return nil, kafkaproto.ErrOffsetOutOfRange.With("no end offset for last fetched leader epoch %d", r.LastFetchedEpoch)
	}
	if replication.Diverges(r.LastFetchedEpoch, r.Offset, mine) {
		told := mine
		return &told, nil
	}
	return nil, nil
}

// checkFollower refuses a reader whose ReplicaID is not a replica of the partition. If it has named the current leader epoch, the metadata
// of this node may be older than the reader's, so the error makes it try again (as in Kafka).
func (p *Partition) checkFollower(r *ReadRequest) error {
	p.mu.Lock()
	follows := p.leader.Follows(r.ReplicaID)
	p.mu.Unlock()
	switch {
	case follows:
		return nil
	case r.CurrentLeaderEpoch >= 0:
		return kafkaproto.ErrUnknownLeaderEpoch.With("broker %d is not a replica in this epoch", r.ReplicaID)
	default:
		return kafkaproto.ErrNotLeaderOrFollower.With("broker %d is not a replica", r.ReplicaID)
	}
}

// readError gives an error of the log a Kafka code.
func (p *Partition) readError(err error) error {
	if errors.Is(err, kafkaproto.ErrOffsetOutOfRange) || errors.Is(err, kafkaproto.ErrOffsetMovedToTieredStorage) {
		return err
	}
	v := p.snapshot(kafkaproto.NoLeaderEpoch)
	if v.err != nil {
		return v.err // the partition was deleted, or has failed, meanwhile
	}
	return storageError(err)
}

func outOfRange(o kafkaproto.Offset, ends log.Ends) error {
	return kafkaproto.ErrOffsetOutOfRange.With("offset %d is outside the log, which holds %d to %d", o, ends.Start, ends.Next)
}
