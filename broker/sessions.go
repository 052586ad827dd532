package broker

import (
	"time"

	"github.com/streambus/streambus/broker/internal/fetchsession"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

// Fetch sessions (KIP-227). The broker remembers which partitions a client fetches, and which offsets it last sent for
// them. An incremental request then lists only the partitions whose fetch position has changed, and its response only
// those with records or other changes.
//
// A session is reused across requests, and holds the working state of the current fetch as well. Package
// fetchsession validates session epochs and evicts sessions. fetch_parking.go keeps the cost of a fetch independent of the
// number of idle partitions.
//
// A session outlives a client that is killed, so it must not refer to a metadata image, which no quota would count.

// partitionKey identifies a partition as the client does, by topic id or by topic name. byID specifies which, because a
// client may also send an all-zero id.
type partitionKey struct {
	byID      bool
	id        kafkaproto.TopicID
	name      string
	partition int32
}

// sessionPartition is one partition of a session.
type sessionPartition struct {
	key        partitionKey
	prev, next *sessionPartition

	// Values from the last request that listed the partition.
	offset             kafkaproto.Offset
	maxBytes           int
	currentEpoch       kafkaproto.LeaderEpoch
	lastEpoch          kafkaproto.LeaderEpoch
	report             kafkaproto.FollowerReport
	gotCorrupt         bool              // the follower received a CRC mismatch at offset; cleared once the partition is notified
	followerStart      kafkaproto.Offset // a follower's log start offset
	offer              replication.Offer
	knownHighWatermark kafkaproto.Offset // a high watermark above this ends a follower's wait (KIP-1166); responses raise it

	// Values from the last response. They are -1 before the first response and after an error, which forces the
	// partition into the next response.
	sentHighWatermark kafkaproto.Offset
	sentLogStart      kafkaproto.Offset
	sentTieredEnd     kafkaproto.Offset

	notedOffset    kafkaproto.Offset    // or -1; see fetch.notePositions
	part           *partition.Partition // nil if it must be looked up
	resolvedIn     uint64               // the metadata's index at that lookup
	cursor         log.Cursor
	result         partition.ReadResult // of the current fetch
	unknownAtFirst bool                 // the partition was unknown when the current fetch arrived; see isUnknown
	lastRequested  uint32               // value of fetchSession.fullFetches when a request last listed it
	waitedIn       uint32               // value of fetchSession.waits when a fetch last registered its waiter
	watch          *watch               // may be nil; see fetch_parking.go
	parked         bool                 // it is not in the session's list
	updateDue      bool                 // a deferred offset update must now be sent to the follower
}

// dropResult releases a read result that is not going to be sent.
func (p *sessionPartition) dropResult() {
	if p.result.Read != nil {
		p.result.Read.Release()
	}
	p.result = partition.ReadResult{}
}

// forgetSent forces the partition into the next response. A follower may request a different offset before the response
// to its previous request has arrived. It then ignores that response's entry for the partition, so the broker must send
// the offsets again.
func (p *sessionPartition) forgetSent() {
	p.sentHighWatermark, p.sentLogStart, p.sentTieredEnd = kafkaproto.NoOffset, kafkaproto.NoOffset, kafkaproto.NoOffset
}

// fetchSession is a list of partitions, in the order in which they are read. A partition that returns records moves to
// the end of the list, so that none starves when the first few fill each response. Parked partitions are in the map but
// not in the list.
//
// The partitions belong to the session's current fetch, and are guarded by that fetch's mutex. There is only one at a
// time: fetchsession.Cache.BeginFetch returns the previous fetch, and the caller completes it first.
//
// A sessionless fetch also uses a fetchSession, which is not in the cache; see takeSessionless.
type fetchSession struct {
	entry           fetchsession.Entry[*fetchSession, *fetch]
	follower        bool
	followerSession *partition.FollowerSession // evidence that the follower still follows this leader; nil unless entry.Privileged
	partitions      map[partitionKey]*sessionPartition
	first           *sessionPartition
	last            *sessionPartition
	hasRead         bool             // a fetch has read the partitions
	fullFetches     uint32           // counts the full fetch requests
	loan            log.Loan         // files that sockets may still read for responses to a follower; see fetch.lend
	waits           uint32           // counts the fetches that have waited
	backlogged      int              // partitions whose last read reached its limit of spans
	sentRecords     bool             // the last response had records
	topicsNoted     time.Time        // see fetch.noteTopics
	positionsNoted  monotime.Instant // see fetch.notePositions
	parking         parking
	footprint       footprint
}

func newFetchSession(byTopicID, follower bool) *fetchSession {
	s := &fetchSession{follower: follower, partitions: map[partitionKey]*sessionPartition{}}
	s.entry.Session = s
	s.entry.ByTopicID = byTopicID
	return s
}

func (f *fetchSession) size() fetchsession.Size {
	return fetchsession.Size{Partitions: len(f.partitions), Bytes: f.footprint.bytes()}
}

func (f *fetchSession) key(id kafkaproto.TopicID, name string, partition int32) partitionKey {
	return partitionKey{byID: f.entry.ByTopicID, id: id, name: name, partition: partition}
}

// put returns the partition with this key. It adds the partition if it is missing, and unparks it otherwise.
func (f *fetchSession) put(key partitionKey) *sessionPartition {
	if p := f.partitions[key]; p != nil {
		f.unpark(p)
		return p
	}
	p := &sessionPartition{key: key, knownHighWatermark: kafkaproto.AnyHighWatermark, notedOffset: kafkaproto.NoOffset}
	p.forgetSent()
	f.partitions[key] = p
	f.topicsNoted = time.Time{}
	f.footprint.add(key, len(f.partitions))
	f.link(p)
	return p
}

func (f *fetchSession) remove(key partitionKey) {
	if p := f.partitions[key]; p != nil {
		delete(f.partitions, key)
		f.footprint.remove(key)
		f.followerSession.Forget(p.part)
		p.endWatch()
		f.unpark(p)
		f.unlink(p)
	}
}

func (f *fetchSession) link(p *sessionPartition) {
	p.prev, p.next = f.last, nil
	if f.last == nil {
		f.first = p
	} else {
		f.last.next = p
	}
	f.last = p
}

func (f *fetchSession) unlink(p *sessionPartition) {
	if p.prev == nil {
		f.first = p.next
	} else {
		p.prev.next = p.next
	}
	if p.next == nil {
		f.last = p.prev
	} else {
		p.next.prev = p.prev
	}
	p.prev, p.next = nil, nil
}

// maxSessionlessPartitions limits the partitions that a connection keeps between fetches without a session.
const maxSessionlessPartitions = 1000

// takeSessionless returns the state of the connection's last sessionless fetch, or nil. Most such fetches list the same
// partitions as the previous one and continue where it ended, so reusing the state saves the lookups.
func (c *conn) takeSessionless(byTopicID, follower bool) *fetchSession {
	s := c.sessionless.Swap(nil)
	if s == nil || s.entry.ByTopicID != byTopicID || s.follower != follower {
		s.release()
		return nil
	}
	return s
}

// storeSessionless saves the state of a sessionless fetch for the connection's next one. The caller must not use s
// afterwards.
func (c *conn) storeSessionless(s *fetchSession) {
	if len(s.partitions) > maxSessionlessPartitions || !s.entry.Charge.Resize(s.footprint.bytes()) {
		s.release()
		return
	}
	c.sessionless.Swap(s).release()
	if c.ctx.Err() != nil { // conn.finish may have run already
		c.sessionless.Swap(nil).release()
	}
}

// release returns the memory charge of a discarded session. f may be nil.
func (f *fetchSession) release() {
	if f != nil {
		f.entry.Charge.Release()
	}
}

// footprint estimates the memory of a fetch or share session.
type footprint struct {
	entries int64 // bytes of the current partitions
	peak    int   // highest partition count so far, because a map never shrinks
}

const sessionEntryCost, sessionSlotCost = 512, 96

func (f *footprint) add(key partitionKey, partitions int) {
	f.entries += sessionEntryCost + int64(len(key.name))
	f.peak = max(f.peak, partitions)
}

func (f *footprint) remove(key partitionKey) { f.entries -= sessionEntryCost + int64(len(key.name)) }

func (f *footprint) bytes() int64 { return f.entries + int64(f.peak)*sessionSlotCost }

// moveToEnd makes p the last to be read next time.
func (f *fetchSession) moveToEnd(p *sessionPartition) {
	if f.last != p {
		f.unlink(p)
		f.link(p)
	}
}
