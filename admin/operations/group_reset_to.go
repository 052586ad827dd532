package operations

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/text/timetext"
)

// ResetTo specifies where to move offsets. Exactly one field is set, as on the command line.
type ResetTo struct {
	Earliest, Latest, Current bool
	Offset, ShiftBy           string // numbers
	Datetime                  string // see parseResetTime
	Duration                  string // see parseISODuration
	File                      string // path of a CSV file, see readResetFile
}

type resetKind int

const (
	resetToEarliest resetKind = iota
	resetToLatest
	resetToCurrent
	resetToOffset
	resetByShift
	resetToTime
	resetToFile
)

// resetScenario is a ResetTo whose texts have been parsed.
type resetScenario struct {
	kind   resetKind
	number int64
	time   time.Time
	file   map[string]map[topicPartition]int64 // by group
	// allowsNoOffset lets a partition keep or get NoOffset. Kafka's tools cannot express that.
	allowsNoOffset bool
	// shiftsPartly makes a shift leave out the partitions without an offset, because the user has not selected them.
	shiftsPartly bool
}

// scenario parses the field that is set. The error is a UsageError, except if a file can't be read.
func (to ResetTo) scenario(now time.Time, oneGroup bool, groups []string) (s resetScenario, err error) {
	count := 0
	is := func(set bool, kind resetKind) bool {
		if set {
			s.kind = kind
			count++
		}
		return set
	}
	is(to.Earliest, resetToEarliest)
	is(to.Latest, resetToLatest)
	is(to.Current, resetToCurrent)
	if is(to.Offset != "", resetToOffset) {
		s.number, err = parseNumber("to-offset", to.Offset)
	}
	if is(to.ShiftBy != "", resetByShift) {
		s.number, err = parseNumber("shift-by", to.ShiftBy)
	}
	if is(to.Datetime != "", resetToTime) {
		s.time, err = parseResetTime(to.Datetime, now)
	}
	if is(to.Duration != "", resetToTime) {
		var d time.Duration
		d, err = parseISODuration(to.Duration)
		s.time = now.Add(-d)
	}
	if is(to.File != "", resetToFile) && count == 1 {
		group := ""
		if oneGroup {
			group = groups[0]
		}
		s.file, err = openResetFile(to.File, group)
	}
	if count != 1 {
		return s, Usagef("specify exactly one of --to-earliest, --to-latest, --to-current, --to-offset, --shift-by, --to-datetime, --by-duration, --from-file")
	}
	return s, err
}

func parseNumber(flag, s string) (int64, error) {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 0, Usagef("--%s %q is not a number", flag, s)
	}
	return n, nil
}

// parseResetTime reads a time or a duration ago. A time without a zone is UTC, as in Kafka's tool.
func parseResetTime(s string, now time.Time) (time.Time, error) { return ParseTime(s, now.UTC()) }

// parseISODuration reads a duration ago. A negative one lies in the future, and so skips all records: it is accepted only in the form of
// Kafka's tool, PnDTnHnMnS. The error is a UsageError.
func parseISODuration(s string) (time.Duration, error) {
	d, err := timetext.ParseDuration(s)
	if err != nil {
		return 0, &UsageError{err}
	}
	if d < 0 && !strings.ContainsAny(s, "Pp") {
		return 0, Usagef("%q is negative: write a duration ago without a sign, such as 15m", s)
	}
	return d, nil
}

func openResetFile(path, group string) (map[string]map[topicPartition]int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	plan, err := readResetFile(f, group)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return plan, nil
}

// newOffset is the new offset of one partition.
type newOffset struct {
	offset  int64
	warning string
}

// offsets finds the new offset of each of the wanted partitions.
func (s *resetScenario) offsets(
	ctx context.Context, client *kgo.Client, group string, wanted []topicPartition, committed map[topicPartition]kadm.OffsetResponse,
) (map[topicPartition]newOffset, error) {
	if len(wanted) == 0 {
		return nil, nil
	}
	bounds, err := fetchOffsetBounds(ctx, kadm.NewClient(client), wanted, s)
	if err != nil {
		return nil, err
	}
	includeWaiting(ctx, client, bounds, func(p topicPartition) int64 {
		offset, _ := s.explicit(group, p, committed[p].At)
		return offset
	})
	offsets := map[topicPartition]newOffset{}
	var errs []error
	for _, p := range wanted {
		var c *int64
		if r, ok := committed[p]; ok {
			c = &r.At
		}
		o, err := s.offset(group, p, bounds[p], c)
		if err != nil {
			errs = append(errs, fmt.Errorf("%v: %w", p, err))
			continue
		}
		offsets[p] = bounds[p].warnOfWaiting(o)
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	return offsets, nil
}

// explicit returns the requested offset before it is clamped, or false if the scenario looks one up.
func (s *resetScenario) explicit(group string, p topicPartition, current int64) (int64, bool) {
	switch s.kind {
	case resetToOffset:
		return s.number, true
	case resetByShift:
		return current + s.number, true
	case resetToFile:
		return s.file[group][p], true
	}
	return 0, false
}

func (s *resetScenario) offset(group string, p topicPartition, l offsetBounds, committed *int64) (newOffset, error) {
	switch s.kind {
	case resetToEarliest:
		return newOffset{offset: l.start}, nil
	case resetToLatest:
		return newOffset{offset: l.end}, nil
	case resetToCurrent:
		if committed != nil {
			return newOffset{offset: *committed}, nil
		}
		if s.allowsNoOffset {
			return newOffset{offset: NoOffset}, nil
		}
		return newOffset{offset: l.end}, nil
	case resetByShift:
		if committed == nil && s.shiftsPartly {
			return newOffset{NoOffset, ErrNoOffset.Error()}, nil
		}
		if committed == nil {
			return newOffset{}, ErrNoOffset
		}
		return l.clamp(*committed + min(s.number, NoEnd-max(*committed, 0))), nil
	case resetToTime:
		if !l.timeFound {
			return newOffset{l.end, "no record at or after this time, using the end offset"}, nil
		}
		return newOffset{offset: l.time}, nil
	case resetToFile:
		if offset := s.file[group][p]; offset != noOffsetInFile {
			return l.clamp(offset), nil
		}
		if !s.allowsNoOffset {
			return newOffset{}, fmt.Errorf("%q is not an offset: use streambus group reset-offsets for this file", NoOffsetText)
		}
		return newOffset{offset: NoOffset}, nil
	}
	return l.clamp(s.number), nil
}

// offsetBounds are the start and end offsets of a partition, and the result of the timestamp lookup.
type offsetBounds struct {
	start, end, time int64
	timeFound        bool
	waiting          int64 // offsets before end that are not due yet; see includeWaiting
}

func (l offsetBounds) clamp(offset int64) newOffset {
	switch {
	case offset > l.end:
		return newOffset{l.end, fmt.Sprintf("offset %d is past the end offset, using %d", offset, l.end)}
	case offset < l.start:
		return newOffset{l.start, fmt.Sprintf("offset %d is before the log start offset, using %d", offset, l.start)}
	}
	return newOffset{offset: offset}
}

// warnOfWaiting adds a warning if a new offset is past the due offset of a delayed partition.
func (l offsetBounds) warnOfWaiting(o newOffset) newOffset {
	due := l.end - l.waiting
	if l.waiting == 0 || o.offset <= due {
		return o
	}
	if o.warning != "" {
		o.warning += "; "
	}
	o.warning += fmt.Sprintf("skips offsets %d to %d, which are not due yet: reset to the latest offset to keep them", due, o.offset-1)
	return o
}

func fetchOffsetBounds(ctx context.Context, admin *kadm.Client, wanted []topicPartition,
	s *resetScenario) (map[topicPartition]offsetBounds, error) {
	topics := topicsOf(wanted)
	starts, startErr := admin.ListStartOffsets(ctx, topics...)
	ends, endErr := admin.ListEndOffsets(ctx, topics...)
	var times kadm.ListedOffsets
	var timeErr error
	if s.kind == resetToTime {
		times, timeErr = admin.ListOffsetsAfterMilli(ctx, max(s.time.UnixMilli(), 0), topics...)
	}
	all := map[topicPartition]offsetBounds{}
	errs := []error{}
	for _, p := range wanted {
		start, err1 := listedOffset(starts, p)
		end, err2 := listedOffset(ends, p)
		var at *int64
		var err3 error
		if s.kind == resetToTime {
			at, err3 = listedOffset(times, p)
		}
		if err := errors.Join(err1, err2, err3); err != nil {
			errs = append(errs, fmt.Errorf("%v: %w", p, firstOf(err1, err2, err3)))
			continue
		}
		l := offsetBounds{start: *start, end: *end}
		if at != nil {
			// If there is no such record, kadm returns the end and no timestamp.
			o, _ := times.Lookup(p.topic, p.partition)
			l.time, l.timeFound = *at, o.Timestamp >= 0
		}
		all[p] = l
	}
	if len(errs) > 0 {
		if err := firstOf(startErr, endErr, timeErr); err != nil {
			return nil, shardError(err)
		}
		return nil, errors.Join(errs...)
	}
	return all, nil
}

func firstOf(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
