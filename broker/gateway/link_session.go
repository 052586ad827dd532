package gateway

// Each fetch link has a session with its leader, whether or not the client has one, so that only changes pass between the nodes. The
// rest of the package sees full requests and responses. The leader closes the session with the connection.

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// minSessionPartitions is the number of partitions from which a session is worth one of the leader's slots.
const minSessionPartitions = 4

// linkSession is the fetch session of a link. Requests may be pipelined, and their responses arrive in order.
type linkSession struct {
	mu        sync.Mutex
	id, epoch int32 // 0 without a session; epoch is that of the next request
	opening   bool  // a request for a session is in flight
	version   int16
	wanted    map[item]position   // what the leader has
	offsets   map[item]logOffsets // what it last reported
}

// reduce returns the request to send in place of a full one, whose partitions are wanted.
func (s *linkSession) reduce(req kmsg.FetchRequest, wanted map[item]position) *kmsg.FetchRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	isConsumer := req.ReplicaID < 0 && req.ReplicaState.ID < 0
	switch {
	case req.Version < fetchSessionVersion || !isConsumer || s.opening || s.id == 0 && len(wanted) < minSessionPartitions:
		return &req
	case s.id == 0 || s.version != req.Version:
		req.SessionID, req.SessionEpoch = s.id, firstEpoch
		s.id, s.opening, s.version, s.wanted = 0, true, req.Version, wanted
		return &req
	}
	all := req.Topics
	req.SessionID, req.SessionEpoch, req.Topics = s.id, s.epoch, nil
	for _, t := range all {
		for _, p := range t.Partitions {
			it := item{topic: t.Topic, topicID: t.TopicID, partition: p.Partition}
			if before, known := s.wanted[it]; !known || before != wanted[it] {
				req.Topics = appendPartition(req.Topics, it, p)
			}
		}
	}
	for it := range s.wanted {
		if _, still := wanted[it]; !still {
			req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{Topic: it.topic, TopicID: it.topicID, Partitions: []int32{it.partition}})
		}
	}
	s.epoch, s.wanted = nextEpoch(s.epoch), wanted
	return &req
}

// complete adds the partitions that the response to a reduced request has left out. If the leader has evicted the session, that is
// all of them, and the next request opens another.
func (s *linkSession) complete(req *kmsg.FetchRequest, resp *kmsg.FetchResponse, wanted map[item]position) {
	if req.SessionEpoch == lastEpoch {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if req.SessionEpoch == firstEpoch {
		s.id, s.epoch, s.opening = resp.SessionID, nextEpoch(firstEpoch), false
	} else if req.SessionID == s.id && (resp.ErrorCode != 0 || resp.SessionID == 0) {
		s.id = 0
	}
	offsets := make(map[item]logOffsets, len(wanted))
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			offsets[item{topic: t.Topic, topicID: t.TopicID, partition: p.Partition}] = logOffsets{p.HighWatermark, p.LastStableOffset, p.LogStartOffset}
		}
	}
	for it := range wanted {
		known, ok := s.offsets[it]
		if _, listed := offsets[it]; listed || !ok {
			continue
		}
		offsets[it] = known
		p := kmsg.NewFetchResponseTopicPartition()
		p.Partition, p.HighWatermark, p.LastStableOffset, p.LogStartOffset = it.partition, known.highWatermark, known.lastStable, known.logStart
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].Topic != it.topic || resp.Topics[n-1].TopicID != it.topicID {
			resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{Topic: it.topic, TopicID: it.topicID})
		}
		last := &resp.Topics[len(resp.Topics)-1]
		last.Partitions = append(last.Partitions, p)
	}
	s.offsets = offsets
}
