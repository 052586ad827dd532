package ui

import (
	"cmp"
	"maps"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/recordfilter"
	"github.com/streambus/streambus/internal/text/timetext"
)

type ranges = map[int32]operations.OffsetRange

func offsetCount(of ranges) (n int64) {
	for _, span := range of {
		n += span.End - span.Start
	}
	return n
}

// scan is the position of one call of Read.
type scan struct {
	call
	caveats
	initial, remaining ranges
	times              *timetext.Range // selects records within the ranges
	done               bool
}

func (s *scan) applyProgress(p *v1.ReadProgress) {
	offsets, times, _ := timetext.CutRange(p.Remaining) // the API has formatted them
	s.remaining, _ = operations.ParseRanges(offsets)
	s.done = p.Done
	s.note(p)
	if s.initial == nil {
		s.initial = maps.Clone(s.remaining)
		s.times = times
	}
}

func (s *scan) advance(past *v1.Record) {
	s.remaining[past.GetPartition()] = operations.OffsetRange{Start: past.GetOffset() + 1, End: s.remaining[past.GetPartition()].End}
}

// caveats are the reasons why a result may be incomplete.
type caveats struct {
	undecoded   int64
	decodeError string
	gap         *v1.SkippedOffsets // the first
	moreGaps    bool
	misread     string // see ReadProgress.FilterWarning
}

// caveatSource is the progress of Read or of Search.
type caveatSource interface {
	GetUndecoded() int64
	GetDecodeError() string
	GetFilterWarning() string
	GetSkipped() *v1.SkippedOffsets
}

func (c *caveats) note(p caveatSource) {
	c.undecoded = p.GetUndecoded()
	c.decodeError = cmp.Or(c.decodeError, p.GetDecodeError())
	c.misread = cmp.Or(p.GetFilterWarning(), c.misread)
	c.moreGaps = c.moreGaps || (c.gap != nil && p.GetSkipped() != nil)
	c.gap = cmp.Or(c.gap, p.GetSkipped())
}

func (c *caveats) warning() string {
	var sentences []string
	if c.misread != "" {
		sentences = append(sentences, "Filter: "+c.misread+".")
	}
	if c.gap != nil {
		sentences = append(sentences, "Topic "+c.gap.Message+".")
	}
	if c.moreGaps {
		sentences = append(sentences, "Further offsets are missing too.")
	}
	if c.undecoded > 0 {
		sentences = append(sentences, capitalized(recordfilter.Incomplete(c.undecoded, c.decodeError))+".")
	}
	return strings.Join(sentences, " ")
}
