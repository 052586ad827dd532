package partition

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// Span is what a log has at one moment, as a backup needs to know it.
type Span struct {
	Epoch  kafkaproto.LeaderEpoch
	Start  kafkaproto.Offset // log start offset
	Local  kafkaproto.Offset // the first one on this disk
	Tiered kafkaproto.Offset // up to here an object store has the log, -1: it has nothing
	High   kafkaproto.Offset // high watermark
}

// SpanOf returns that of a partition that this node leads, else an error.
func SpanOf(p *Partition) (Span, error) {
	v := p.snapshot(kafkaproto.NoLeaderEpoch)
	ends := p.log().Ends()
	return Span{Epoch: v.metadataLeader.epoch, Start: ends.Start, Local: ends.Local, Tiered: tieredEnd(p.log()), High: v.high}, v.err
}

// MayHaveExpired is log.Carried.MayHaveExpired for the partition's log.
func MayHaveExpired(p *Partition, from kafkaproto.Offset, since kafkaproto.Timestamp) bool {
	return log.Carry(p.log()).MayHaveExpired(from, time.UnixMilli(int64(since)))
}
