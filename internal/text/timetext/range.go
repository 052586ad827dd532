package timetext

import (
	"fmt"
	"strconv"
	"strings"
)

// Range selects records by their timestamps, in epoch milliseconds: from Start up to, not including, End. A Start of 0 also selects the
// records without a timestamp. A nil Range selects all records.
//
// Timestamps need not increase with offsets, so offsets alone cannot express what remains of a time range. A list of offset ranges
// therefore carries it as one more element, time:START-END.
type Range struct{ Start, End int64 }

const rangePrefix = "time:"

// Contains reports whether the range selects a timestamp.
func (r *Range) Contains(millis int64) bool {
	return r == nil || r.Start <= max(millis, 0) && millis < r.End
}

// AppendTo adds the range to a list of offset ranges. An empty list stays empty.
func (r *Range) AppendTo(offsets []string) []string {
	if r == nil || len(offsets) == 0 {
		return offsets
	}
	return append(offsets, fmt.Sprintf("%s%d-%d", rangePrefix, r.Start, r.End))
}

// CutRange splits a list into its offset ranges and its time range, which is nil if there is none.
func CutRange(list []string) (offsets []string, r *Range, err error) {
	for _, text := range list {
		bounds, isTime := strings.CutPrefix(text, rangePrefix)
		if !isTime {
			offsets = append(offsets, text)
			continue
		}
		from, to, _ := strings.Cut(bounds, "-")
		start, startErr := strconv.ParseUint(from, 10, 63)
		end, endErr := strconv.ParseUint(to, 10, 63)
		if startErr != nil || endErr != nil || r != nil || len(list) == 1 {
			return nil, nil, fmt.Errorf("%.60q must be time:START-END in milliseconds, given once and with offset ranges", text)
		}
		r = &Range{int64(start), int64(end)}
	}
	return offsets, r, nil
}
