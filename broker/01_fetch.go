package broker

// Fetch (key 1): sends record batches from the log to consumers and followers, without copying large ranges through
// this process
//
// Versions: 0-18. Fetch sessions (KIP-227) from 7, leader epochs (KIP-320) from 9, diverging epochs (KIP-595) from 12,
// topic ids (KIP-516) from 13, the new leader's address with NOT_LEADER_OR_FOLLOWER (KIP-951) from 16.
//
// Behaviour:
//   - A fetch is delayed until min.bytes are available or max.wait.ms has passed. It needs no goroutine while it waits
//     (fetch_wait.go).
//   - The broker's fetch.max.bytes caps every response, regardless of the request. In all versions the first batch may
//     exceed the limits, so that a consumer always makes progress.
//   - The memory budget limits the number of spans (contiguous ranges of log data) in a response; see
//     response_memory.go. A response that reaches this limit is sent immediately, even with less than min.bytes.
//   - A consumer's batches are verified if they may have come from the disk. A corrupt one gives KAFKA_STORAGE_ERROR.
//   - Versions 0-3 are down-converted to message sets (fetch_convert.go), which cannot hold zstd. The response ends
//     before the first zstd batch, or fails with UNSUPPORTED_COMPRESSION_TYPE if that batch comes first.
//   - From version 4 on, batches are sent unchanged in any codec, as in Kafka 4. Many clients that use an old version
//     can read zstd.
//   - INCONSISTENT_TOPIC_ID is never returned. Logs are looked up by topic id, so an id without a log gets
//     UNKNOWN_TOPIC_ID.
//   - From version 11 on, a consumer may be redirected to a follower in its rack (KIP-392, KIP-1166;
//     partition/nearest.go).
//
// Limitations: without replica.selector.class, a follower rejects a consumer that specifies no rack, whereas Kafka
// serves it. Such a consumer reaches a follower only if it has missed a leader change.
//
// This file decodes the request into a session (sessions.go). fetch_wait.go reads and waits, and fetch_response.go
// builds the response.

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/fetchsession"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// maxConvertedBytes limits the responses to versions 0-3, which are built in memory.
const maxConvertedBytes = 8 << 20

// handleFetch resolves the fetch session, and then responds or delays the fetch. The session holds copies of all that
// the fetch needs, so the frame is released before the first read.
func handleFetch(s *Server, r *request) {
	req := r.req.(*kmsg.FetchRequest)
	f := newFetch(s, r, req)
	// Lock before the session refers to this fetch. The session's next fetch calls forceComplete, which must wait until
	// this one has done its first read.
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.openSession(req); err != nil {
		r.releaseFrame()
		f.respondError(err)
		return
	}
	if contact := f.session.followerSession; contact != nil {
		contact.Requested(kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagAllReceived), r.conn.ctx.Done())
		f.idleFollower = len(req.Topics) == 0 && kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagIdle)
	}
	r.releaseFrame()
	f.respondOrWait()
}

// newFetch derives a fetch's parameters from the request, its version, and the broker's limits and quotas.
func newFetch(s *Server, r *request, req *kmsg.FetchRequest) *fetch {
	f := &fetch{
		s: s, r: r, version: req.Version, replica: replicaID(req), brokerEpoch: -1,
		readCommitted: req.Version >= 4 && req.IsolationLevel == 1,
		maxBytes:      s.limits.fetchBytes,
		maxWait:       time.Duration(max(req.MaxWaitMillis, 0)) * time.Millisecond,
	}
	if req.Version >= 15 {
		f.brokerEpoch = req.ReplicaState.Epoch
	}
	if req.Version >= 3 {
		f.maxBytes = min(f.maxBytes, int(max(req.MaxBytes, 0)))
	}
	if f.replica < 0 {
		f.maxBytes = r.fetchLimit(f.maxBytes)
		f.undelayed = kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagUndelayed)
		f.memberKey = r.memberKey()
		f.anyReplica = req.Version >= 11 && (req.Rack != "" || s.limits.readsByRack)
		if req.Rack != "" {
			f.near = f.inRack(strings.Clone(req.Rack)) // the frame is released before the response
		}
	}
	if req.Version < 4 {
		f.maxBytes = min(f.maxBytes, maxConvertedBytes, r.responsePool().recordAllowance())
	}
	f.minBytes = min(int(req.MinBytes), f.maxBytes)
	return f
}

// inRack returns a predicate for the brokers that the consumer should prefer: those that are in its rack, have its
// listener, and are not shutting down.
func (f *fetch) inRack(rack string) func(int32) bool {
	return func(id int32) bool {
		if !f.s.limits.readsByRack {
			return false
		}
		b, ok := f.image.Broker(id)
		return ok && b.Rack != nil && *b.Rack == rack && f.r.conn.topology(f.image).isServing(id)
	}
}

// replicaID returns the fetching broker's id, which is negative for a consumer. Version 15 moved the field (KIP-903).
func replicaID(req *kmsg.FetchRequest) int32 {
	if req.Version >= 15 {
		return req.ReplicaState.ID
	}
	return req.ReplicaID
}

// openSession sets f.session, and applies the request's partitions to it. A full fetch gets a session that is not in
// the cache. An incremental fetch gets its cached session, after it has completed any previous fetch that is still
// waiting on it.
func (f *fetch) openSession(req *kmsg.FetchRequest) error {
	byTopicID := req.Version >= 13
	full := req.SessionEpoch == fetchsession.InitialEpoch || req.SessionEpoch == fetchsession.FinalEpoch || req.Version < 7
	if full {
		if req.SessionID != fetchsession.NoID && req.Version >= 7 {
			f.s.sessions.Drop(req.SessionID) // a full fetch closes the session that it names
		}
		f.full = true
		f.cacheSession = req.Version >= 7 && req.SessionEpoch == fetchsession.InitialEpoch
		if !f.cacheSession {
			f.session = f.r.conn.takeSessionless(byTopicID, f.replica >= 0)
		}
		if f.session == nil {
			f.session = f.newSession(byTopicID)
		}
		f.session.resetPartitions(req)
		return nil
	}
	now := f.s.env.Clock.Now()
	entry, previous, err := f.s.sessions.BeginFetch(req.SessionID, req.SessionEpoch, byTopicID, now, f)
	if err != nil {
		return err
	}
	session := entry.Session
	if previous != nil {
		previous.forceComplete()
	} else if session.follower && kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagAllReceived) {
		session.loan.Return() // see fetch.lend
	}
	if session.follower && session.sentRecords && kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagPipelined) {
		f.reportOnly = true
		f.maxBytes = 0
	}
	f.session = session
	session.update(req)
	if len(session.partitions) == 0 {
		f.s.sessions.Drop(entry.ID())
		f.session, f.full = f.newSession(byTopicID), true
	}
	return nil
}

// newSession returns an empty session that is charged to the request's principal.
func (f *fetch) newSession(byTopicID bool) *fetchSession {
	s := newFetchSession(byTopicID, f.replica >= 0)
	quota := clientSessions
	if s.follower && f.r.may(clusterAction, clusterResource) {
		quota = followerSessions
		s.entry.Privileged = true
		s.followerSession = new(partition.FollowerSession)
	}
	s.entry.Charge = f.s.memory.charge(f.r.conn, quota)
	return s
}

// resetPartitions replaces the session's partitions with those of a full fetch, in request order. It keeps the cached
// state of those that remain.
func (f *fetchSession) resetPartitions(req *kmsg.FetchRequest) {
	f.fullFetches++
	f.update(req)
	for f.first != nil && f.first.lastRequested != f.fullFetches { // update has moved the requested partitions to the end
		f.remove(f.first.key)
	}
}

// update stores the request's fetch positions in the session, and removes its forgotten partitions.
func (f *fetchSession) update(req *kmsg.FetchRequest) {
	allFlushed := len(req.Topics) > 0 && kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagAllFlushed)
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			from := &t.Partitions[j]
			p := f.put(f.key(t.TopicID, t.Topic, from.Partition))
			p.lastRequested = f.fullFetches
			if f.entry.ID() == fetchsession.NoID {
				f.moveToEnd(p)
			}
			if f.follower {
				p.forgetSent()
				p.offer, p.knownHighWatermark = partition.OfferIn(&from.UnknownTags), kafkaproto.Offset(from.HighWatermark)
			}
			p.offset, p.followerStart = kafkaproto.Offset(from.FetchOffset), kafkaproto.Offset(from.LogStartOffset)
			p.maxBytes = int(from.PartitionMaxBytes)
			p.currentEpoch, p.lastEpoch = kafkaproto.NoLeaderEpoch, kafkaproto.NoLeaderEpoch
			if req.Version >= 9 {
				p.currentEpoch = kafkaproto.LeaderEpoch(from.CurrentLeaderEpoch)
			}
			if req.Version >= 12 {
				p.lastEpoch = kafkaproto.LeaderEpoch(from.LastFetchedEpoch)
			}
			p.report = kafkaproto.ReadFollowerReport(from, allFlushed)
			p.gotCorrupt = kafkaproto.TaggedOffset(&from.UnknownTags, kafkaproto.TagCorruptAt) == p.offset && p.offset >= 0
		}
	}
	for i := range req.ForgottenTopics {
		t := &req.ForgottenTopics[i]
		for _, n := range t.Partitions {
			f.remove(f.key(t.TopicID, t.Topic, n))
		}
	}
}
