package broker

import (
	"errors"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Trace is what is noted of a request that was chosen to be traced (trace.sample.ratio). Only Produce has the times of an append.
type Trace struct {
	partition.AppendTimes
	Topic  string // the last one of the request
	Parent string // the traceparent of the first record that has one
}

// tracedShare is a ratio of all requests as a share of the numbers that chosen looks at.
func tracedShare(ratio float64) uint64 {
	if ratio >= 1 {
		return math.MaxUint64
	}
	return uint64(ratio * (1 << 63) * 2)
}

// chosen decides by a request's number whether it is traced. The multiplication scatters the numbers evenly, so that no pattern of clients
// meets one of ours. share is 0 where nothing is traced.
func chosen(share uint64, number int64) bool {
	return share > 0 && uint64(number)*0x9E3779B97F4A7C15 <= share
}

// tracedRecords is how many records are looked at for a traceparent. Clients put one into all or none.
const tracedRecords = 8

// tracedBytes limits the decompression for that, which precedes authorization.
const tracedBytes = 1 << 20

var errSeen = errors.New("seen")

// noteRecords notes which trace the first records of a Produce request belong to. It must be called before the log gets them.
func (t *Trace) noteRecords(req *kmsg.ProduceRequest) {
	if len(req.Topics) == 0 || len(req.Topics[0].Partitions) == 0 {
		return
	}
	records := req.Topics[0].Partitions[0].Records
	if len(records) <= magicPosition || records[magicPosition] != 2 {
		return
	}
	b, _, err := kafkaproto.NextBatch(records)
	if err != nil {
		return
	}
	left := tracedRecords
	_ = kafkaproto.RecordsWithin(b, tracedBytes, func(r kafkaproto.Record) error { // a batch that can't be read is refused when it is appended
		for _, h := range r.Headers {
			if string(h.Key) == "traceparent" {
				t.Parent = string(h.Value)
				return errSeen
			}
		}
		if left--; left == 0 {
			return errSeen
		}
		return nil
	})
}
