package broker

import (
	"errors"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Trace holds the details of a request that was sampled for tracing (trace.sample.ratio). Only Produce requests have
// append times.
type Trace struct {
	partition.AppendTimes
	Topic  string // the last topic in the request
	Parent string // the traceparent of the first record that has one
}

// traceThreshold scales a sampling ratio to the range of uint64, for isSampled.
func traceThreshold(ratio float64) uint64 {
	if ratio >= 1 {
		return math.MaxUint64
	}
	return uint64(ratio * (1 << 63) * 2)
}

// isSampled reports whether the request with this sequence number is traced. The multiplicative hash spreads the
// samples evenly, so that they do not align with a periodic pattern of requests. A threshold of 0 disables tracing.
func isSampled(threshold uint64, number int64) bool {
	return threshold > 0 && uint64(number)*0x9E3779B97F4A7C15 <= threshold
}

// tracedRecords is the number of records searched for a traceparent header. Clients add it to all records or to none.
const tracedRecords = 8

// tracedBytes limits the decompression for that search, which happens before authorization.
const tracedBytes = 1 << 20

var errSeen = errors.New("seen")

// noteRecords takes the parent trace from the first records of a Produce request. It must be called before the records
// are passed to the log.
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
	_ = kafkaproto.RecordsWithin(b, tracedBytes, func(r kafkaproto.Record) error { // the append rejects an invalid batch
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
