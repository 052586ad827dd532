package operations

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/text/timetext"
)

// OffsetRange is a part of a partition: from Start up to, not including, End.
type OffsetRange struct{ Start, End int64 }

// NoEnd is the End of a range that extends to the end of the partition.
const NoEnd = math.MaxInt64

// ParseRanges reads ranges such as 0:100-150, or 0:100- for one without an end. The error is a UsageError.
func ParseRanges(list []string) (map[int32]OffsetRange, error) {
	ranges := make(map[int32]OffsetRange, len(list))
	for _, text := range list {
		partition, offsets, ok := strings.Cut(text, ":")
		from, to, also := strings.Cut(offsets, "-")
		p, err := strconv.ParseInt(partition, 10, 32)
		r := OffsetRange{End: NoEnd}
		if err == nil {
			r.Start, err = strconv.ParseInt(from, 10, 64)
		}
		if err == nil && to != "" {
			r.End, err = strconv.ParseInt(to, 10, 64)
		}
		if !ok || !also || err != nil || p < 0 || r.Start < 0 || r.End < r.Start {
			return nil, Usagef("%.60q is not PARTITION:FIRST-END", text)
		}
		if _, twice := ranges[int32(p)]; twice {
			return nil, Usagef("partition %d has two ranges", p)
		}
		ranges[int32(p)] = r
	}
	return ranges, nil
}

// FormatRanges writes ranges as ParseRanges reads them, and leaves out those that are empty.
func FormatRanges(ranges map[int32]OffsetRange) []string {
	list := make([]string, 0, len(ranges))
	for _, p := range slices.SortedFunc(maps.Keys(ranges), cmp.Compare[int32]) {
		switch r := ranges[p]; {
		case r.Start >= r.End:
		case r.End == NoEnd:
			list = append(list, fmt.Sprintf("%d:%d-", p, r.Start))
		default:
			list = append(list, fmt.Sprintf("%d:%d-%d", p, r.Start, r.End))
		}
	}
	return list
}

// spansOfRanges clamps o.Ranges to the offsets that exist.
func spansOfRanges(o ReadOptions, starts, ends kadm.ListedOffsets) (map[int32]span, error) {
	all := make(map[int32]span, len(o.Ranges))
	for p, r := range o.Ranges {
		start, ok := starts.Lookup(o.Topic, p)
		if !ok {
			return nil, fmt.Errorf("topic %s has no partition %d", o.Topic, p)
		}
		end, _ := ends.Lookup(o.Topic, p)
		first := max(r.Start, start.Offset)
		if !o.UntilEnd {
			first = min(first, end.Offset)
		}
		all[p] = span{first, min(r.End, end.Offset)}
	}
	return all, nil
}

// End is where consume ends in each partition. The zero value is no limit.
type End struct {
	last *int64    // the last offset
	time time.Time // of the last records
}

// ParseEnd reads an offset, a time, or a duration before now, such as 15m. The error is a UsageError.
func ParseEnd(s string, now time.Time) (End, error) {
	if last, err := strconv.ParseInt(s, 10, 64); err == nil && last >= 0 {
		return End{last: &last}, nil
	}
	t, err := parseTime(s, now)
	if err != nil {
		return End{}, &UsageError{err}
	}
	return End{time: t}, nil
}

// timeRange returns the timestamps to select if o ends at a time. Producers choose timestamps, so a record of that range can follow any
// number of later ones, and the partitions must be read to their ends. A delayed topic is the exception: its times are due times, which
// only the broker knows, and which increase with the offsets.
func timeRange(ctx context.Context, client *kgo.Client, o ReadOptions, ends map[int32]kadm.ListedOffset) *timetext.Range {
	if o.End.time.IsZero() || len(o.Ranges) > 0 {
		return nil
	}
	times := &timetext.Range{Start: max(o.Start.time.UnixMilli(), 0), End: max(o.End.time.UnixMilli()+1, 0)}
	available := map[topicPartition]struct{}{}
	for p, end := range ends {
		if end.Err == nil {
			available[topicPartition{o.Topic, p}] = struct{}{}
		}
	}
	queryWaiting(ctx, client, available, func(struct{}, int64, *WaitingRecords) { times = nil })
	return times
}

// selectTimes adds a time range to the filter, unless the caller compares timestamps itself.
func (o *ReadOptions) selectTimes(times *timetext.Range) {
	switch filter := o.Filter; {
	case times == nil:
	case o.CompareTimes != nil:
		o.CompareTimes(times.Start, times.End)
	default:
		o.Filter = func(r *kgo.Record) bool {
			return times.Contains(r.Timestamp.UnixMilli()) && (filter == nil || filter(r))
		}
	}
}

// limit returns the end offsets of the partitions, lowered to e where that is earlier.
func (e End) limit(ctx context.Context, admin *kadm.Client, o ReadOptions, ends kadm.ListedOffsets) (kadm.ListedOffsets, error) {
	var later kadm.ListedOffsets
	if !e.time.IsZero() {
		var err error
		later, err = listOffsets(ctx, o, func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
			return admin.ListOffsetsAfterMilli(ctx, max(e.time.UnixMilli()+1, 0), topics...)
		})
		if err != nil {
			return nil, fmt.Errorf("find %s: %w", e.time.Format(time.RFC3339), err)
		}
	} else if e.last == nil {
		return ends, nil
	}
	for p, end := range ends[o.Topic] {
		if e.last != nil {
			end.Offset = min(end.Offset-1, *e.last) + 1
		} else if after, ok := later.Lookup(o.Topic, p); ok && after.Err == nil {
			end.Offset = min(end.Offset, after.Offset)
		}
		ends[o.Topic][p] = end
	}
	return ends, nil
}
