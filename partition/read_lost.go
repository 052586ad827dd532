package partition

import (
	"errors"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// afterAcceptedLoss returns the offset at which a failed read may continue. That requires that it has failed at a hole
// whose loss the operator has accepted, and that no record lies between its offset and the hole. A follower never
// continues, because its log would look complete.
func (p *Partition) afterAcceptedLoss(r *ReadRequest, err error) (next kafkaproto.Offset, ok bool) {
	c, corrupt := errors.AsType[*log.CorruptionError](err)
	if !r.SkipLost || r.ReplicaID >= 0 || !corrupt || c.Last < r.Offset {
		return 0, false
	}
	l := p.log()
	if !slices.Contains(l.Holes(), log.Hole{First: c.First, Last: c.Last, Accepted: true}) {
		return 0, false
	}
	if r.Offset < c.First { // usually compacted offsets
		before, err := l.Read(log.ReadRequest{From: r.Offset, UpTo: c.First, MaxBytes: 1, MinOneBatch: true})
		if err != nil {
			return 0, false
		}
		defer before.Release()
		if before.Bytes > 0 {
			return 0, false
		}
	}
	return c.Last + 1, true
}

// readAfterLoss reads as if the consumer had sought to next. In particular the result omits the aborted transactions
// that end in the hole: the consumer would wait for their lost markers, and drop their producers' later records.
func (p *Partition) readAfterLoss(r *ReadRequest, next, bound kafkaproto.Offset, res *ReadResult) {
	after := *r
	after.Offset = next
	p.readUpTo(&after, bound, res)
	if res.Read != nil && res.Read.Bytes == 0 {
		res.Read.Next = r.Offset // only a batch advances a consumer
	}
}
