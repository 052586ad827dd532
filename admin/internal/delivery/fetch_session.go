package delivery

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchSession is what a broker remembers of a consumer's Fetch requests (KIP-227), so that those list only changed partitions. It
// belongs to the broker's running request.
type fetchSession struct {
	id         int32 // 0 until the broker has created it
	epoch      int32
	partitions map[*partition]*sessionEntry
}

type sessionEntry struct {
	offset      int64
	leaderEpoch int32
}

// A session takes one of the broker's slots until it is evicted, which pays only for a lasting consumer of many partitions.
const (
	minSessionPartitions = 32
	minSessionAge        = 10 * time.Second
)

// update makes a request part of the session, and returns those of the wanted partitions that it must list.
func (s *fetchSession) update(req *kmsg.FetchRequest, wanted []*partition) (changed []*partition) {
	if s.partitions == nil {
		s.partitions = make(map[*partition]*sessionEntry, len(wanted))
	}
	for _, p := range wanted {
		known := s.partitions[p]
		if known == nil {
			known = &sessionEntry{offset: -1}
			s.partitions[p] = known
		}
		if known.offset != p.fetchOffset || known.leaderEpoch != p.leader.epoch {
			changed = append(changed, p)
		}
		*known = sessionEntry{p.fetchOffset, p.leader.epoch}
	}
	if len(s.partitions) > len(wanted) { // rare, so the session starts over instead of listing the others as forgotten
		*s = fetchSession{id: s.id}
		return s.update(req, wanted)
	}
	req.SessionID = s.id
	req.SessionEpoch = s.epoch
	return changed
}

// advance notes the result of a request. resp is nil after an error.
func (s *fetchSession) advance(resp *kmsg.FetchResponse) {
	if resp == nil || resp.SessionID == 0 { // the next request lists all partitions, and replaces any session with that id
		*s = fetchSession{id: s.id}
		return
	}
	s.id = resp.SessionID
	s.epoch = s.epoch%math.MaxInt32 + 1
}
