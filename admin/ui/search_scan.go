package ui

import (
	"cmp"
	"context"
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

// rangeProbe is a scan that ends before its first record.
type rangeProbe struct {
	scan
	cancel func()
}

// Send implements connect.ServerStream.
func (p *rangeProbe) Send(msg any) error {
	if p.initial == nil {
		p.applyProgress(msg.(*v1.ReadResponse).Progress)
	}
	p.cancel()
	return context.Canceled
}

// resolve returns the ranges that a request would read, except for the empty ones.
func (v *visit) resolve(ctx context.Context, request *v1.ReadRequest) (ranges, *timetext.Range, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	request.Announce = true
	p := &rangeProbe{cancel: cancel}
	p.request = request
	if err := v.Server.Call(ctx, v1.RecordServiceReadProcedure, nil, p); p.initial == nil {
		return nil, nil, err
	}
	return p.initial, p.times, nil
}

// caveats are the reasons why a result may be incomplete.
type caveats struct {
	undecoded, undecodedBefore int64 // in all calls of Read, and in the earlier ones
	decodeError                string
	gap                        *v1.SkippedOffsets // the first
	moreGaps                   bool
	misread                    string // see ReadProgress.FilterWarning
}

func (c *caveats) note(p *v1.ReadProgress) {
	c.undecoded = c.undecodedBefore + p.GetUndecoded()
	c.decodeError = cmp.Or(c.decodeError, p.GetDecodeError())
	c.misread = cmp.Or(p.GetFilterWarning(), c.misread)
	c.moreGaps = c.moreGaps || (c.gap != nil && p.Skipped != nil)
	c.gap = cmp.Or(c.gap, p.Skipped)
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
