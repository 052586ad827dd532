package broker

import (
	"sync"
	"time"

	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/replication"
)

// Fetch sessions (KIP-227): the broker remembers which partitions a client fetches and what the last responses said of them. So a request
// names only the partitions whose position has changed, and a response only those with something new.

// sessionKey names a partition as the client does: by topic id (Fetch from version 13 on) or by topic name. byID says which, because a
// client may also send an id of zeros.
type sessionKey struct {
	byID      bool
	id        kafkaproto.TopicID
	name      string
	partition int32
}

// sessionPartition is one partition of a session.
type sessionPartition struct {
	key        sessionKey
	prev, next *sessionPartition

	// What the client's last request for the partition said.
	offset        kafkaproto.Offset
	maxBytes      int
	currentEpoch  kafkaproto.LeaderEpoch
	lastEpoch     kafkaproto.LeaderEpoch
	report        kafkaproto.FollowerReport
	gotCorrupt    bool              // what a follower received at offset had a wrong CRC; cleared when it was reported
	followerStart kafkaproto.Offset // a follower's log start offset
	offer         replication.Offer
	knownHigh     kafkaproto.Offset // a higher high watermark ends a follower's wait (KIP-1166); answers raise it

	// What the last response said. -1 if there was none or it was an error: the next response then names the partition again.
	sentHighWatermark kafkaproto.Offset
	sentLogStart      kafkaproto.Offset
	sentTieredEnd     kafkaproto.Offset

	part           *partition.Partition // nil if it must be looked up
	foundIn        uint32               // fetchSession.images when it was
	cursor         log.Cursor
	result         partition.ReadResult // of the current fetch
	unknownAtFirst bool                 // the partition was unknown when the current fetch came; see isUnknown
	lastNamed      uint32               // fetchSession.fullFetches when a request named it last
	waitedIn       uint32               // fetchSession.waits when a fetch waited for it last
	watch          *watch               // nil: it has no waiter of its own (fetch_parking.go)
	parked         bool                 // it is not in the list
	due            bool                 // the follower has waited long enough for what no response has told it
}

// dropResult releases what was read and is not sent.
func (p *sessionPartition) dropResult() {
	if p.result.Read != nil {
		p.result.Read.Release()
	}
	p.result = partition.ReadResult{}
}

// forgetSent makes the next response name the partition again. A follower may ask for another offset of a partition before the response to its
// last request has come. It then ignores what that answer says of the partition, so the broker must say it again.
func (p *sessionPartition) forgetSent() {
	p.sentHighWatermark, p.sentLogStart, p.sentTieredEnd = kafkaproto.NoOffset, kafkaproto.NoOffset, kafkaproto.NoOffset
}

// fetchSession is a list of partitions in the order in which they are read. Partitions with records in a response move to the end of the
// list. So every partition gets its turn, even if each response is full after a few of them. Parked partitions are not in the list.
//
// The partitions belong to the current fetch. There is only one: sessionCache.beginFetch returns the previous one, and the caller ends it.
//
// A fetch without a session uses a fetchSession, too, which is not in the cache; see takeSessionless.
type fetchSession struct {
	id          int32 // 0: not in the cache
	byTopicID   bool
	follower    bool
	privileged  bool                       // a follower with the right to replicate
	contact     *partition.FollowerSession // nil unless it is privileged
	partitions  map[sessionKey]*sessionPartition
	first       *sessionPartition
	last        *sessionPartition
	image       *controller.Image // the metadata of the last round of reads
	images      uint32            // counts its changes
	fullFetches uint32            // counts the requests that named all partitions
	loan        log.Loan          // files that sockets may still read for answers to a follower; see lend
	waits       uint32            // counts the fetches that have waited
	backlogged  int               // partitions whose last read reached its limit of spans
	sentRecords bool              // the last response had records
	parking     parking
	footprint   footprint

	// Guarded by sessionCache.mu, or by its read lock together with mu.
	mu       sync.Mutex
	epoch    int32
	size     int
	created  time.Time
	used     time.Time
	fetching *fetch
	charge   fairshare.Charge
}

func newFetchSession(byTopicID, follower bool) *fetchSession {
	return &fetchSession{byTopicID: byTopicID, follower: follower, partitions: map[sessionKey]*sessionPartition{}}
}

func (f *fetchSession) key(id kafkaproto.TopicID, name string, partition int32) sessionKey {
	return sessionKey{byID: f.byTopicID, id: id, name: name, partition: partition}
}

// put returns the partition with this key, which it adds if it is missing.
func (f *fetchSession) put(key sessionKey) *sessionPartition {
	if p := f.partitions[key]; p != nil {
		f.unpark(p)
		return p
	}
	p := &sessionPartition{key: key, knownHigh: kafkaproto.AnyHighWatermark}
	p.forgetSent()
	f.partitions[key] = p
	f.footprint.add(key, len(f.partitions))
	f.link(p)
	return p
}

func (f *fetchSession) remove(key sessionKey) {
	if p := f.partitions[key]; p != nil {
		delete(f.partitions, key)
		f.footprint.remove(key)
		f.contact.Forget(p.part)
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

// takeSessionless returns the fetchSession of the connection's last fetch without a session, nil if there is none. Most such fetches name
// the same partitions as the one before and go on where it ended, so what is known of the partitions saves looking them up again.
func (c *conn) takeSessionless(byTopicID, follower bool) *fetchSession {
	s := c.sessionless.Swap(nil)
	if s == nil || s.byTopicID != byTopicID || s.follower != follower {
		s.release()
		return nil
	}
	return s
}

// storeSessionless stores the fetchSession of a fetch without a session for the next one. The caller must not use it any more.
func (c *conn) storeSessionless(s *fetchSession) {
	if len(s.partitions) > maxSessionlessPartitions || !s.charge.Resize(s.footprint.bytes()) {
		s.release()
		return
	}
	c.sessionless.Swap(s).release()
	if c.ctx.Err() != nil { // conn.finish may have run already
		c.sessionless.Swap(nil).release()
	}
}

// release ends the charge of a session that is no longer kept. f may be nil.
func (f *fetchSession) release() {
	if f != nil {
		f.charge.Release()
	}
}

// footprint estimates the memory of a fetch or share session.
type footprint struct {
	entries int64 // bytes of the current partitions
	peak    int   // the most partitions that it has had: a map does not shrink
}

const sessionEntryCost, sessionSlotCost = 512, 96

func (f *footprint) add(key sessionKey, partitions int) {
	f.entries += sessionEntryCost + int64(len(key.name))
	f.peak = max(f.peak, partitions)
}

func (f *footprint) remove(key sessionKey) { f.entries -= sessionEntryCost + int64(len(key.name)) }

func (f *footprint) bytes() int64 { return f.entries + int64(f.peak)*sessionSlotCost }

// moveToEnd makes p the last to be read next time.
func (f *fetchSession) moveToEnd(p *sessionPartition) {
	if f.last != p {
		f.unlink(p)
		f.link(p)
	}
}
