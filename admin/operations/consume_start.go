package operations

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/text/timetext"
)

// startKind determines how a Start is interpreted.
type startKind int

const (
	fromEarliest startKind = iota
	fromLatest
	fromOffset
	fromEnd // N records before the end of each partition
	fromTime
)

// Start is where consume begins in each partition.
type Start struct {
	kind   startKind
	offset int64
	time   time.Time
}

// ParseStart reads --offset: earliest (beginning), latest (end), an offset, or -N for N before the end. The error is a
// UsageError.
func ParseStart(s string) (Start, error) {
	switch s {
	case "earliest", "beginning":
		return Start{kind: fromEarliest}, nil
	case "latest", "end":
		return Start{kind: fromLatest}, nil
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return Start{}, Usagef("offset %q must be one of earliest, latest, N, -N", s)
	}
	if strings.HasPrefix(s, "-") {
		return Start{kind: fromEnd, offset: -n}, nil
	}
	return Start{kind: fromOffset, offset: n}, nil
}

// StartAtTime reads --timestamp or --since: the first record at or after it. The error is a UsageError.
func StartAtTime(s string, now time.Time) (Start, error) {
	t, err := parseTime(s, now)
	if err != nil {
		return Start{}, &UsageError{err}
	}
	return Start{kind: fromTime, time: t}, nil
}

// ForGroup returns the start of a group's partitions that have no committed offset: their end, a time, or else their beginning. The
// error is a UsageError.
func (s Start) ForGroup() (latest bool, at time.Time, err error) {
	if s.kind == fromOffset || s.kind == fromEnd {
		err = Usagef("a group starts at its committed offsets, or else at earliest, latest or a timestamp; use group reset-offsets to change them")
	}
	return s.kind == fromLatest, s.time, err
}

// ParsePartitions reads lists as "0,3-5"; empty means all. The error is a UsageError.
func ParsePartitions(lists []string) ([]int32, error) {
	var all []int32
	for _, part := range strings.Split(strings.Join(lists, ","), ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		low, high, ranged := strings.Cut(part, "-")
		first, err := strconv.ParseInt(low, 10, 32)
		last := first
		if err == nil && ranged {
			last, err = strconv.ParseInt(high, 10, 32)
		}
		if err != nil || first < 0 || last < first || last-first >= 1<<20 {
			return nil, Usagef("partition %q is neither a number nor a range such as 0-3", part)
		}
		for p := first; p <= last; p++ {
			all = append(all, int32(p))
		}
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// span is the offset range that consume reads in one partition: from start up to, not including, end.
type span struct{ start, end int64 }

// resolve returns the offsets to read in each partition, and the timestamps that select records among them.
func resolve(ctx context.Context, client *kgo.Client, o ReadOptions) (map[int32]span, *timetext.Range, error) {
	if o.Positions != nil && !o.UntilEnd {
		all := map[int32]span{}
		for p, offset := range o.Positions {
			all[p] = span{offset, offset}
		}
		return all, nil, nil
	}
	admin := kadm.NewClient(client)
	starts, err := listOffsets(ctx, o, admin.ListStartOffsets)
	if err != nil {
		return nil, nil, err
	}
	var highWatermarks kadm.ListedOffsets
	if o.Unstable != nil && o.ReadCommitted && o.UntilEnd { // first, so that records that arrive in between do not count
		highWatermarks, err = listOffsets(ctx, o, admin.ListEndOffsets)
		if err != nil {
			return nil, nil, err
		}
	}
	list := admin.ListEndOffsets
	if o.ReadCommitted {
		list = admin.ListCommittedOffsets
	}
	ends, err := listOffsets(ctx, o, list)
	if err != nil {
		return nil, nil, err
	}
	allowWaitingStart(ctx, client, o, ends[o.Topic])
	times := timeRange(ctx, client, o, ends[o.Topic])
	logEnds := maps.Clone(ends[o.Topic])
	if times == nil || o.Start.kind == fromEnd { // -N counts back from the first later record
		ends, err = o.End.limit(ctx, admin, o, ends)
		if err != nil {
			return nil, nil, err
		}
	}
	var firsts kadm.ListedOffsets
	if o.Start.kind == fromTime {
		firsts, err = listOffsets(ctx, o, func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
			return admin.ListOffsetsAfterMilli(ctx, max(o.Start.time.UnixMilli(), 0), topics...) // negative values have special meanings
		})
		if err != nil {
			return nil, nil, fmt.Errorf("find %s: %w", o.Start.time.Format(time.RFC3339), err)
		}
	}
	all, err := spans(o, starts, ends, firsts)
	for p, s := range all {
		if times != nil {
			s.end = logEnds[p].Offset
			all[p] = s
		}
		wanted := min(highWatermarks[o.Topic][p].Offset, cmp.Or(o.Ranges[p].End, NoEnd))
		if highWatermarks != nil && s.end == logEnds[p].Offset && s.end < wanted {
			o.Unstable(wanted - s.end)
		}
	}
	return all, times, err
}

// listOffsets lists the offsets of a topic. It ignores errors, such as a missing leader, in partitions that are not selected.
func listOffsets(ctx context.Context, o ReadOptions, list func(context.Context, ...string) (kadm.ListedOffsets, error)) (kadm.ListedOffsets, error) {
	listed, err := list(ctx, o.Topic)
	if err == nil {
		err = listed.Error()
	}
	selected := o.Partitions
	if len(o.Ranges) > 0 {
		selected = slices.Collect(maps.Keys(o.Ranges))
	}
	complete := len(selected) > 0
	for _, p := range selected {
		offset, ok := listed.Lookup(o.Topic, p)
		complete = complete && ok && offset.Err == nil
	}
	if err != nil && !complete {
		return nil, fmt.Errorf("consume %s: %w", o.Topic, shardError(err))
	}
	return listed, nil
}

func spans(o ReadOptions, starts, ends, times kadm.ListedOffsets) (map[int32]span, error) {
	if len(o.Ranges) > 0 {
		return spansOfRanges(o, starts, ends)
	}
	partitions := o.Partitions
	if len(partitions) == 0 {
		for p := range starts[o.Topic] {
			partitions = append(partitions, p)
		}
	}
	all := make(map[int32]span, len(partitions))
	for _, p := range partitions {
		start, ok := starts.Lookup(o.Topic, p)
		if !ok {
			return nil, fmt.Errorf("topic %s has no partition %d", o.Topic, p)
		}
		end, _ := ends.Lookup(o.Topic, p)
		at, _ := times.Lookup(o.Topic, p)
		s, err := o.Start.in(span{start.Offset, end.Offset}, at.Offset)
		if err != nil {
			return nil, fmt.Errorf("consume %s, partition %d: %w", o.Topic, p, err)
		}
		all[p] = s
	}
	return all, nil
}

// in returns the part of a partition that s selects. whole is the partition's full range, and at is the result of the timestamp lookup.
func (s Start) in(whole span, at int64) (span, error) {
	from := whole.start
	switch s.kind {
	case fromLatest:
		from = whole.end
	case fromEnd:
		from = max(whole.start, whole.end-s.offset)
	case fromTime:
		from = at
	case fromOffset:
		// A consumer would reset to the start or end, but the user has requested this offset.
		if s.offset < whole.start || s.offset > whole.end {
			return span{}, fmt.Errorf("offset %d is out of range (log start %d, end %d)", s.offset, whole.start, whole.end)
		}
		from = s.offset
	}
	return span{from, whole.end}, nil
}
