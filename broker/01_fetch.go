package broker

// Fetch (key 1): sends record batches from the log to the socket, without a copy in this process
//
// Versions: 0-18. Sessions (KIP-227) from 7, leader epochs (KIP-320) from 9, diverging epochs (KIP-595) from 12, topic ids (KIP-516) from 13,
// the new leader's address beside NOT_LEADER_OR_FOLLOWER (KIP-951) from 16.
//
// Behaviour:
//   - A fetch waits until min.bytes are there or max.wait.ms have passed. It needs no goroutine while it waits (fetch_wait.go).
//   - No response is larger than fetch.max.bytes, whatever the client asks for. Only the first batch of a response may be larger, in every
//     version, so that a consumer always makes progress.
//   - The memory budget limits the number of spans in a response (response_memory.go). A response that reaches the limit is sent
//     immediately, even if it has less than min.bytes.
//   - Versions 0-3 get message sets (fetch_convert.go). Those can't hold zstd: the response ends before the first such batch, and is
//     UNSUPPORTED_COMPRESSION_TYPE if that batch would come first.
//   - From version 4 on, batches are sent as they are, in any codec, as Kafka 4 does: many clients that ask in an old version can read zstd.
//   - INCONSISTENT_TOPIC_ID does not occur. Logs are found by topic id, so an id without a log is UNKNOWN_TOPIC_ID.
//   - From version 11 on a consumer may be sent to a follower in its rack (KIP-392, KIP-1166; partition/nearest.go).
//
// Not implemented: without replica.selector.class a follower rejects a consumer that names no rack, where Kafka's serves it. Such a
// consumer is there only because it has missed a change of the leader.

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// maxConvertedBytes limits the responses to versions 0-3, which are built in memory.
const maxConvertedBytes = 8 << 20

func handleFetch(s *Server, r *request) {
	req := r.req.(*kmsg.FetchRequest)
	f := newFetch(s, r, req)
	// Locked before the session names this fetch: the session's next fetch calls answerNow, which must wait until this one has read.
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.openSession(req); err != nil {
		r.releaseFrame()
		f.answerError(err)
		return
	}
	if contact := f.session.contact; contact != nil {
		contact.Requested(kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagAllReceived), r.conn.ctx.Done())
	}
	r.releaseFrame()
	f.answerOrWait()
}

func newFetch(s *Server, r *request, req *kmsg.FetchRequest) *fetch {
	f := &fetch{
		s: s, r: r, version: req.Version, replica: replicaID(req), brokerEpoch: -1,
		readCommitted: req.Version >= 4 && req.IsolationLevel == 1,
		maxBytes:      s.limits.fetchBytes,
		wait:          time.Duration(max(req.MaxWaitMillis, 0)) * time.Millisecond,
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

// inRack returns a function that says whether the consumer should prefer a broker: it is in the rack, has the consumer's listener, and is not
// about to stop.
func (f *fetch) inRack(rack string) func(int32) bool {
	return func(id int32) bool {
		if !f.s.limits.readsByRack {
			return false
		}
		b, ok := f.session.image.Broker(id)
		return ok && b.Rack != nil && *b.Rack == rack && f.r.conn.topology(f.session.image).stays(id)
	}
}

func replicaID(req *kmsg.FetchRequest) int32 {
	if req.Version >= 15 {
		return req.ReplicaState.ID
	}
	return req.ReplicaID
}

// openSession finds or makes the session of the request, and stores in it what the request says of partitions.
func (f *fetch) openSession(req *kmsg.FetchRequest) error {
	byTopicID := req.Version >= 13
	full := req.SessionEpoch == initialEpoch || req.SessionEpoch == finalEpoch || req.Version < 7
	if full {
		if req.SessionID != noSession && req.Version >= 7 {
			f.s.sessions.drop(req.SessionID) // a full fetch ends the session it names
		}
		f.full = true
		f.cacheSession = req.Version >= 7 && req.SessionEpoch == initialEpoch
		if !f.cacheSession {
			f.session = f.r.conn.takeSessionless(byTopicID, f.replica >= 0)
		}
		if f.session == nil {
			f.session = f.newSession(byTopicID)
		}
		f.session.renew(req)
		return nil
	}
	now := f.s.env.Clock.Now()
	session, previous, err := f.s.sessions.beginFetch(req.SessionID, req.SessionEpoch, byTopicID, now, f)
	if err != nil {
		return err
	}
	if previous != nil {
		previous.answerNow()
	} else if session.follower && kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagAllReceived) {
		session.loan.Return() // see lend
	}
	if session.follower && session.sentRecords && kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagPipelined) {
		f.reportOnly = true
		f.maxBytes = 0
	}
	f.session = session
	session.update(req)
	if len(session.partitions) == 0 {
		f.s.sessions.drop(session.id)
		f.session, f.full = f.newSession(byTopicID), true
	}
	return nil
}

// newSession returns an empty session that is charged to the request's principal.
func (f *fetch) newSession(byTopicID bool) *fetchSession {
	s := newFetchSession(byTopicID, f.replica >= 0)
	quota := clientSessions
	if s.follower && f.r.may(clusterAction, theCluster) {
		quota = followerSessions
		s.privileged = true
		s.contact = new(partition.FollowerSession)
	}
	s.charge = f.s.memory.charge(f.r.conn, quota)
	return s
}

// renew makes the session's partitions those that a full request names, in the request's order.
func (f *fetchSession) renew(req *kmsg.FetchRequest) {
	f.fullFetches++
	f.update(req)
	for f.first != nil && f.first.lastNamed != f.fullFetches { // update has moved the named ones to the end
		f.remove(f.first.key)
	}
}

// update stores what the request says of its partitions.
func (f *fetchSession) update(req *kmsg.FetchRequest) {
	allFlushed := len(req.Topics) > 0 && kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagAllFlushed)
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			from := &t.Partitions[j]
			p := f.put(f.key(t.TopicID, t.Topic, from.Partition))
			if p.lastNamed = f.fullFetches; f.id == noSession {
				f.moveToEnd(p)
			}
			if f.follower {
				p.forgetSent()
				p.offer, p.knownHigh = partition.OfferIn(&from.UnknownTags), kafkaproto.Offset(from.HighWatermark)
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
