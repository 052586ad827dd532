package partition

import (
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/tier"
)

// Span is a snapshot of a log's offsets, for backups.
type Span struct {
	Epoch  kafkaproto.LeaderEpoch
	Start  kafkaproto.Offset // log start offset
	Local  kafkaproto.Offset // local log start offset
	Tiered kafkaproto.Offset // end offset of tiered storage, or -1 if it has nothing
	End    kafkaproto.Offset // log end offset; of a held leader the high watermark, because tiered records may replace the later ones
	// Acknowledged is the end of the records that producers may have been told are written. It exceeds the high watermark while followers
	// lack acks=1 records, or records that an earlier leader may have acknowledged. Only a later leader epoch can replace those.
	Acknowledged kafkaproto.Offset

	Generation uint64         // controller.Image.Generation
	Manifest   *tier.Manifest // ends at Tiered; nil if the log has none, or it has not been read
}

// Span returns the partition's span, or an error if this node does not lead it.
func (p *Partition) Span() (Span, error) {
	topic := p.topic.Load()
	ends := p.log().Ends()
	s := Span{Start: ends.Start, Local: ends.Local, End: ends.Written, Tiered: tieredEnd(p.log()), Generation: topic.generation}
	if t := p.tiering.Load(); t != nil {
		if m := t.lead.Manifest(); m != nil && m.Next() > s.Start {
			s.Manifest = m
			s.Tiered = m.Next()
			s.Start = max(s.Start, m.Start)
		} else if m != nil {
			s.Tiered = kafkaproto.NoOffset
		}
	}
	v := p.snapshot(kafkaproto.NoLeaderEpoch)
	s.Epoch = v.metadataLeader.epoch
	s.Acknowledged = max(v.high, s.Start, s.Local, s.Tiered) // a new leader's high watermark may lag
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leader.Held() {
		s.End = s.Acknowledged
	} else if !topic.mirror { // it has no producers, and truncates with its source
		s.Acknowledged = max(s.Acknowledged, min(p.acknowledged, p.writtenEnd))
	}
	return s, v.err
}

// MayHaveExpired is log.Carried.MayHaveExpired for the partition's log.
func (p *Partition) MayHaveExpired(from kafkaproto.Offset, since kafkaproto.Timestamp) bool {
	return log.Carry(p.log()).MayHaveExpired(from, time.UnixMilli(int64(since)))
}

// EpochBelow returns the leader epoch of the partition's last record below an offset, or NoLeaderEpoch.
func (p *Partition) EpochBelow(end kafkaproto.Offset) kafkaproto.LeaderEpoch {
	for _, e := range slices.Backward(log.Carry(p.log()).Epochs()) {
		if e.Start < end {
			return e.Epoch
		}
	}
	return kafkaproto.NoLeaderEpoch
}
