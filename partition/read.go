package partition

import (
	"errors"
	"math"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

// ReadRequest is a request to read record batches.
type ReadRequest struct {
	Offset        kafkaproto.Offset
	MaxBytes      int
	MinOneBatch   bool // the first batch is returned even if it is larger than MaxBytes
	ReadCommitted bool
	Undelayed     bool // ignore delivery.delay.ms, as followers always do
	// SkipLost makes a consumer's read continue after offsets whose loss the operator has accepted, as after compacted
	// ones. Readers that must notice every missing record leave it unset.
	SkipLost bool
	// Polling is set for a client that waits for new records. At the end of the committed records, a leader without
	// authority returns NOT_LEADER_OR_FOLLOWER to it. An empty response would keep the client on this broker while
	// another leader accepts records.
	Polling bool
	// CurrentLeaderEpoch is the leader epoch that the reader expects, and LastFetchedEpoch is the epoch of the last
	// record that it has. -1 skips the respective check.
	CurrentLeaderEpoch kafkaproto.LeaderEpoch
	LastFetchedEpoch   kafkaproto.LeaderEpoch
	// ReplicaID is the broker ID of a follower, or negative for a consumer.
	ReplicaID int32
	// Report holds the follower's positions. The queued one equals Offset.
	Report kafkaproto.FollowerReport
	// FlushedEnd is for callers that leave Report zero. It is the follower's flushed position, or -1 if unknown, and
	// Offset is then its in-file position.
	FlushedEnd kafkaproto.Offset
	// FollowerStart is the follower's log start offset.
	FollowerStart kafkaproto.Offset
	// BrokerEpoch is the follower's broker epoch; 0 or negative if unknown.
	BrokerEpoch int64
	// Session is the follower's fetch session. Without one, the fetch does not confirm a leader whose lease has
	// expired.
	Session *FollowerSession
	// Suspect is set if the follower has received a batch with a wrong CRC, or offsets that descend, from Offset on.
	Suspect bool
	// Offer specifies which offsets the follower serves to consumers.
	Offer replication.Offer
	// AnyReplica allows a follower to serve a consumer. Near reports whether a broker is in the consumer's rack, and is
	// nil if the consumer has no rack. Near is called under the partition's lock.
	AnyReplica bool
	Near       func(broker int32) bool
	// Cursor caches where the last read ended, for sequential readers. May be nil.
	Cursor *log.Cursor
	// MaxUnpackedBytes, unless it is 0, lowers MaxBytes for a consumer's result that Finish must unpack, and so memory.
	MaxUnpackedBytes int
	// MaxSpans and Deferrable are as in log.ReadRequest.
	MaxSpans   int
	Deferrable bool
	// References applies to consumers of diskless topics.
	References ReferenceMode
	// Overbooked limits the downloads of a fetch to what it can deliver. It is 0 if the response has room for this
	// partition beside the earlier ones that are Postponed. Otherwise it is the partition's place in the queue for later responses.
	Overbooked int
}

// positions returns the positions of the follower that sent the request.
func (r *ReadRequest) positions() kafkaproto.Positions {
	if r.Report != (kafkaproto.FollowerReport{}) {
		return r.Report.Positions
	}
	return kafkaproto.Positions{
		Queued: kafkaproto.QueuedOffset(r.Offset), InFile: kafkaproto.InFileOffset(r.Offset), Durable: kafkaproto.DurableOffset(r.FlushedEnd),
	}
}

// ReadResult is the result of a read. Read is nil if Err, Diverging or Redirected is set. Otherwise it may be empty,
// and the caller must release it. A caller that sends it to a client first passes it to Finish.
type ReadResult struct {
	Err           error
	Read          *log.Read
	HighWatermark kafkaproto.Offset // -1 with most errors (OFFSET_OUT_OF_RANGE too, as in Kafka), as are the next two
	LastStable    kafkaproto.Offset
	LogStart      kafkaproto.Offset
	TieredEnd     kafkaproto.Offset // for followers: the end offset of tiered storage, or -1 if it has nothing
	Aborted       []log.AbortedTxn  // only with ReadCommitted; sorted by first offset
	Diverging     *replication.EpochEnd
	LeaderID      int32 // the leader according to the metadata, for redirecting the reader
	LeaderEpoch   kafkaproto.LeaderEpoch
	Redirected    bool // the consumer should read from the broker Preferred (nearest.go)
	Preferred     int32
	// AtEnd indicates that the leader has no more records for the reader and, for a follower, that it is in the ISR.
	// Until a Waiter fires, repeating the read would only show the leader that the follower is alive.
	AtEnd bool
	// SyncRequired notifies a relaxed follower that this leader counts only durable records (follower_report.go).
	SyncRequired bool
	// More indicates that further records are readable but did not fit.
	More bool
	// Postponed indicates that the next records are tiered, and were not cached or did not fit.
	Postponed bool

	referencedBytes int  // how much larger Read becomes when a gateway resolves its references, or probably does in Finish
	downloading     bool // the next records are not readable yet

	// For Finish, and only in a consumer's result.
	from     kafkaproto.Offset
	maxBytes int
	packing  *packingState
}

// RecordBytes returns the size of the records that the client receives. It exceeds Read.Bytes if a gateway resolves references,
// and is an estimate before Finish.
func (r *ReadResult) RecordBytes() int { return r.Read.Bytes + r.referencedBytes }

// FailedRead returns the result for a partition that could not be read. As in Kafka, its list of aborted transactions
// is empty rather than null.
func FailedRead(err error) ReadResult {
	return ReadResult{
		Aborted: []log.AbortedTxn{},
		Err:     err, HighWatermark: kafkaproto.NoOffset, LastStable: kafkaproto.NoOffset, LogStart: kafkaproto.NoOffset,
		TieredEnd: kafkaproto.NoOffset, LeaderID: -1, LeaderEpoch: kafkaproto.NoLeaderEpoch,
	}
}

// discard releases the records of a consumer's result, and leaves it empty.
func (r *ReadResult) discard() {
	r.More = r.More || r.Read.Bytes > 0
	r.Read.Release()
	r.Read = &log.Read{Next: r.from}
	r.referencedBytes = 0
}

// SyncIsDue reports whether a follower must get the result immediately, because it has unsynced records and does not
// know that syncs are required. A follower that knows it never reports an in-file position above its durable one.
// report is the report in the request.
func (r *ReadResult) SyncIsDue(report kafkaproto.FollowerReport) bool {
	return r.SyncRequired && report.InFile > kafkaproto.InFileOffset(report.Durable)
}

// Read reads batches from an offset, like Kafka's Partition.fetchRecords. It does not wait for new records: see Wait.
// The upper bound depends on the reader:
//
//   - A follower reads up to the leader's written position. Its read also reports its own positions
//     (updateFollowerState).
//   - A consumer reads up to the high watermark or, with ReadCommitted, the last stable offset. In a delayed topic, it
//     reads up to the due offset (delay.go).
//
// An offset at or above the bound but within the log returns an empty result, and one outside the log returns
// OFFSET_OUT_OF_RANGE. If the reader's log diverges, the result has only the diverging epoch, and a follower's
// positions are not recorded. FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, NOT_LEADER_OR_FOLLOWER,
// UNKNOWN_TOPIC_OR_PARTITION and KAFKA_STORAGE_ERROR are returned as in Kafka.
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
			p.manager.corruption.add(p, r.Offset)
		}
	} else if r.Polling && v.lacksAuthority && (r.Offset >= v.high || r.ReadCommitted && r.Offset >= p.lastStable(v.high)) {
		res.Err = errUnconfirmedLeader
		return res
	}
	ends := p.log().Ends()
	if res.Diverging, res.Err = p.checkFetchOffset(&r, ends); res.Err != nil {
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
		member := p.updateFollowerState(&r, v.metadataLeader.epoch, &res)
		if res.Err != nil {
			return res
		}
		res.AtEnd = member && r.Offset >= bound && !res.SyncIsDue(r.Report)
		return p.readForFollower(&r, bound, res)
	case r.Near != nil && p.redirectToFollower(&r, &res):
		return res
	}
	res.AtEnd = p.Gate.read(&r, &res)
	return res
}

// readForFollower reads for a follower. The result is empty while the replication throttle delays the follower.
func (p *Partition) readForFollower(r *ReadRequest, bound kafkaproto.Offset, res ReadResult) ReadResult {
	wait, throttled := p.throttleFollower(r)
	if wait {
		bound = r.Offset
	}
	p.readUpTo(r, bound, &res)
	if throttled && res.Read != nil {
		p.manager.throttles.outgoing.record(res.Read.Bytes, p.manager.now())
	}
	return res
}

// readUpTo reads the records between the request's offset and bound.
func (p *Partition) readUpTo(r *ReadRequest, bound kafkaproto.Offset, res *ReadResult) {
	if r.Offset >= bound { // no records yet
		res.Read = &log.Read{Next: r.Offset}
		return
	}
	request := log.ReadRequest{
		From: r.Offset, UpTo: bound, MaxBytes: r.MaxBytes, MinOneBatch: r.MinOneBatch, Cursor: r.Cursor,
		MaxSpans: r.MaxSpans, Deferrable: r.Deferrable, Consumer: r.ReplicaID < 0, Follower: r.ReplicaID >= 0,
	}
	if request.Consumer {
		request.PackedMaxBytes = p.packing.storedLimit(r.maxUnpacked())
	}
	var read *log.Read
	var err error
	if r.ReplicaID < 0 && p.HasReferences() {
		read, err = p.readDiskless(request, r.References, res)
	} else {
		read, err = p.readLog(request)
	}
	if r.ReplicaID < 0 && errors.Is(err, kafkaproto.ErrOffsetMovedToTieredStorage) {
		p.readTiered(r, bound, res)
		res.More = res.Read != nil && res.Read.Bytes > 0 && res.Read.Next < bound
		return
	}
	if err != nil {
		if next, ok := p.afterAcceptedLoss(r, err); ok {
			p.readAfterLoss(r, next, bound, res)
		} else {
			res.Err = p.readError(err)
		}
		return
	}
	if r.ReadCommitted && r.ReplicaID < 0 && read.Bytes > 0 {
		// Without a complete list, the reader would treat aborted records as committed.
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
	if res.Read = read; request.Consumer {
		p.packing.setConsumerRead(r, read, res)
	}
	res.More = read.Next < bound && !res.downloading
}

// readLog reads from the log. If the replica was moved to another directory during the read, it retries there.
func (p *Partition) readLog(r log.ReadRequest) (*log.Read, error) {
	for {
		l := p.log()
		read, err := l.Read(r)
		if err != nil && p.log() != l {
			continue
		}
		if errors.Is(err, kafkaproto.ErrKafkaStorageError) {
			p.manager.corruption.add(p, r.From) // a repair may have become possible since the engine reported the corruption
		}
		return read, err
	}
}

// Available returns how many bytes a consumer could read now from an offset, for the min_bytes of a fetch.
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
	if p.HasReferences() {
		return p.availableDiskless(offset, bound)
	}
	read, err := p.readLog(log.ReadRequest{From: offset, UpTo: bound, MaxBytes: math.MaxInt32, MinOneBatch: true})
	if errors.Is(err, kafkaproto.ErrOffsetMovedToTieredStorage) {
		tiered := ReadResult{}
		p.readTiered(&ReadRequest{Offset: offset, MaxBytes: maxTieredAvailable, MinOneBatch: true}, bound, &tiered)
		read, err = tiered.Read, tiered.Err
	}
	if err != nil {
		return 0
	}
	defer read.Release()
	if read.Limited {
		return math.MaxInt32 // waiting would not make the read longer
	}
	return read.Bytes + p.packing.expansion(read)
}

// maxTieredAvailable limits how many bytes in tiered storage count as available. A fetch with a larger min_bytes gets
// at most this much after its wait.
const maxTieredAvailable = 1 << 20

// lastStable returns the last stable offset for a high watermark.
func (p *Partition) lastStable(high kafkaproto.Offset) kafkaproto.Offset {
	return min(p.log().LastStable(high), high)
}

// checkFetchOffset validates the reader's offset, and returns the diverging epoch if its log differs from this one. The
// divergence check precedes the check of the log end offset. A follower with a longer log therefore gets the diverging
// epoch instead of OFFSET_OUT_OF_RANGE, and truncates exactly the records that differ.
func (p *Partition) checkFetchOffset(r *ReadRequest, ends log.Ends) (*replication.EpochEnd, error) {
	if r.Offset < ends.Start {
		return nil, outOfRange(r.Offset, ends)
	}
	if diverging, err := p.diverging(r); diverging != nil || err != nil {
		return diverging, err
	}
	if r.Offset > ends.Next {
		return nil, outOfRange(r.Offset, ends)
	}
	return nil, nil
}

// diverging returns the diverging epoch if the reader has records that this log lacks, and otherwise nil (KIP-595,
// replication.Diverges).
func (p *Partition) diverging(r *ReadRequest) (*replication.EpochEnd, error) {
	if r.LastFetchedEpoch < 0 || planted.Is(planted.NoDivergence) {
		return nil, nil
	}
	local := p.endOfEpoch(r.LastFetchedEpoch)
	if !local.Known() {
		return nil, kafkaproto.ErrOffsetOutOfRange.With("no end offset for last fetched leader epoch %d", r.LastFetchedEpoch)
	}
	if replication.Diverges(r.LastFetchedEpoch, r.Offset, local) {
		diverging := local
		return &diverging, nil
	}
	return nil, nil
}

// checkFollower rejects a reader whose ReplicaID is not a replica of the partition. If the request has the current
// leader epoch, this node's metadata may be older than the reader's, so the error makes the reader retry, as in Kafka.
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

// readError maps an error of the log to a Kafka error.
func (p *Partition) readError(err error) error {
	if errors.Is(err, kafkaproto.ErrOffsetOutOfRange) || errors.Is(err, kafkaproto.ErrOffsetMovedToTieredStorage) {
		return err
	}
	v := p.snapshot(kafkaproto.NoLeaderEpoch)
	if v.err != nil {
		return v.err // the partition was deleted or has failed during the read
	}
	return storageError(err)
}

func outOfRange(o kafkaproto.Offset, ends log.Ends) error {
	return kafkaproto.ErrOffsetOutOfRange.With("offset %d is outside the log, which holds %d to %d", o, ends.Start, ends.Next)
}
