package gateway

// A client's fetch session (KIP-227) belongs to its connection. The gateway turns each incremental request into a full one, and leaves
// the unchanged partitions out of the response. After a reconnect the session is not found, and the client opens another.

import (
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

const (
	fetchSessionVersion = 7
	fetchByIDVersion    = 13
	// maxSessionGrowth limits the memory that incremental requests may add to a session. Beyond it, the client must send a full one.
	maxSessionGrowth = 1 << 20
	// sessionEntryBytes estimates the memory of a partition, apart from its topic's name.
	sessionEntryBytes = 256
)

// clientSession is the fetch session of a client.
type clientSession struct {
	id, epoch  int32 // epoch is that of the next request
	byID       bool
	order      []*sessionEntry // partitions that return records move to the end, so that none starves
	partitions map[item]*sessionEntry
	growth     int
}

type sessionEntry struct {
	item
	request    kmsg.FetchRequestTopicPartition
	sent       logOffsets
	isSent     bool // the client has got sent, without an error
	hadRecords bool
}

// nextEpoch returns the successor of a session's epoch.
func nextEpoch(epoch int32) int32 { return epoch%math.MaxInt32 + 1 }

// joinSession returns the full request that req stands for, and its session or nil.
func (c *Client) joinSession(req *kmsg.FetchRequest) (*kmsg.FetchRequest, *clientSession, *kafkaproto.Error) {
	s, byID := c.session, req.Version >= fetchByIDVersion
	switch {
	case req.Version < fetchSessionVersion:
		return req, nil, nil
	case req.SessionEpoch == lastEpoch:
		c.session = nil
		return req, nil, nil
	case req.SessionEpoch == firstEpoch:
		s = &clientSession{id: int32(c.o.Clock.Now().UnixNano()%math.MaxInt32) + 1, byID: byID, partitions: map[item]*sessionEntry{}}
	case s == nil || s.id != req.SessionID:
		return nil, nil, kafkaproto.ErrFetchSessionIDNotFound
	case s.epoch != req.SessionEpoch:
		return nil, nil, kafkaproto.ErrInvalidFetchSessionEpoch
	case s.byID != byID:
		return nil, nil, kafkaproto.ErrFetchSessionTopicIDError
	}
	s.update(req)
	if c.session = s; s.growth > maxSessionGrowth {
		c.session = nil
		return nil, nil, kafkaproto.ErrFetchSessionIDNotFound
	}
	if len(s.order) == 0 {
		c.session = nil
	}
	full := *req
	full.Topics = nil
	for _, e := range s.order {
		full.Topics = appendPartition(full.Topics, e.item, e.request)
	}
	return &full, c.session, nil
}

func (s *clientSession) update(req *kmsg.FetchRequest) {
	s.epoch = nextEpoch(req.SessionEpoch)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			it := item{topic: t.Topic, topicID: t.TopicID, partition: p.Partition}
			e := s.partitions[it]
			if e == nil {
				e = &sessionEntry{item: it}
				s.partitions[it] = e
				s.order = append(s.order, e)
				s.growth += sessionEntryBytes + len(it.topic)
			}
			p.UnknownTags = kmsg.Tags{} // they point into the client's frame
			e.request = p
		}
	}
	if req.SessionEpoch == firstEpoch {
		s.growth = 0
		return
	}
	for _, t := range req.ForgottenTopics {
		for _, number := range t.Partitions {
			if it := (item{topic: t.Topic, topicID: t.TopicID, partition: number}); s.partitions[it] != nil {
				delete(s.partitions, it)
				s.growth -= sessionEntryBytes + len(it.topic)
			}
		}
	}
	if len(s.order) > len(s.partitions) {
		s.order = slices.DeleteFunc(s.order, func(e *sessionEntry) bool { return s.partitions[e.item] == nil })
	}
}

// mustSend reports whether a response must include a partition, and notes that it does.
func (s *clientSession) mustSend(it item, r row) bool {
	e, p := s.partitions[it], r.data.FetchResponseTopicPartition
	failed := p != nil && (p.ErrorCode != 0 || p.DivergingEpoch.Epoch >= 0)
	e.hadRecords = p != nil && len(p.RecordBatches)+len(r.data.detached) > 0
	changed := !e.isSent || e.sent != r.logOffsets
	e.sent, e.isSent = r.logOffsets, !failed
	return changed || failed || e.hadRecords
}

// rotate moves the partitions that had records in the last response to the end.
func (s *clientSession) rotate() {
	var served []*sessionEntry
	waiting := s.order[:0]
	for _, e := range s.order {
		if e.hadRecords {
			served = append(served, e)
		} else {
			waiting = append(waiting, e)
		}
	}
	s.order = append(waiting, served...)
}

// appendPartition adds a partition to the topics of a Fetch request, and keeps the order of the calls.
func appendPartition(topics []kmsg.FetchRequestTopic, it item, p kmsg.FetchRequestTopicPartition) []kmsg.FetchRequestTopic {
	if n := len(topics); n == 0 || topics[n-1].Topic != it.topic || topics[n-1].TopicID != it.topicID {
		topics = append(topics, kmsg.FetchRequestTopic{Topic: it.topic, TopicID: it.topicID})
	}
	last := &topics[len(topics)-1]
	last.Partitions = append(last.Partitions, p)
	return topics
}
