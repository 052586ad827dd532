package ui

import (
	"cmp"
	"context"
	"errors"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/cli"
)

const (
	maxWindowMatches = 2 * pageSize           // a window with more matches is retried with a smaller size
	shortWindow      = 150 * time.Millisecond // a window that took less is followed by a much larger one
	longWindow       = 400 * time.Millisecond // a slower one is followed by a smaller one, because matches appear only when it ends
	windowGrowth     = 8
)

// runBackward scans the newest records first. Kafka only reads forwards, so it reads successively older windows, starting with one page of
// records and then growing. Matches are ordered by window, and newest first within each.
func (v *visit) runBackward(ctx context.Context, s *search, t *v1.TopicDescription) error {
	request := s.readRequest
	if err := v.beginBackward(ctx, s, t); err != nil {
		return err
	}
	for size := int64(pageSize); len(s.remaining) > 0 && !s.full; {
		count := int64(len(s.remaining))
		step, window := (size+count-1)/count, ranges{}
		for p, span := range s.remaining {
			window[p] = cli.OffsetRange{Start: max(span.Start, span.End-step), End: span.End}
		}
		part := &search{maxValueBytes: s.maxValueBytes, maxRecords: max(maxWindowMatches, len(s.remaining)), remaining: ranges{}, columns: s.columns}
		part.request = &v1.ReadRequest{
			Topic: request.Topic, Filter: request.Filter, ReadCommitted: request.ReadCommitted, Ranges: s.times.AppendTo(cli.FormatRanges(window)), Announce: true,
		}
		began := time.Now()
		err := v.Server.Call(ctx, v1.RecordServiceReadProcedure, nil, part)
		took := time.Since(began)
		switch {
		case part.full && size > maxWindowMatches:
			size = max(size/windowGrowth, maxWindowMatches)
			continue
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			return nil
		case err != nil:
			return err
		case took < shortWindow && 4*part.found < size: // otherwise the same size suffices
			size *= windowGrowth
		case took > longWindow:
			size = max(size/2, pageSize)
		}
		s.mergeWindow(part, window)
		if err := s.updated(); err != nil {
			return err
		}
	}
	s.done = len(s.remaining) == 0
	return nil
}

// beginBackward determines the ranges to scan: those of the request, or from the start of each partition to the requested end.
func (v *visit) beginBackward(ctx context.Context, s *search, t *v1.TopicDescription) error {
	request := s.readRequest
	if len(request.Ranges) > 0 || request.Until != "" || request.ReadCommitted || len(t.Partitions) == 0 {
		whole := &rangeProbe{search: search{remaining: ranges{}}}
		whole.request = &v1.ReadRequest{
			Topic: request.Topic, Partitions: request.Partitions, Until: request.Until, Ranges: request.Ranges,
			ReadCommitted: request.ReadCommitted, Announce: true,
		}
		if err := v.Server.Call(ctx, v1.RecordServiceReadProcedure, nil, whole); err != nil && whole.initial == nil {
			return err
		}
		s.initial = whole.initial
		s.times = whole.times
	} else {
		s.initial = ranges{}
		for _, p := range t.Partitions {
			if p.Start != nil && p.End != nil && *p.Start < *p.End && (len(request.Partitions) == 0 || p.Partition == request.Partitions[0]) {
				s.initial[p.Partition] = cli.OffsetRange{Start: *p.Start, End: *p.End}
			}
		}
	}
	for p, span := range s.initial {
		s.remaining[p] = span
		s.offsets += span.End - span.Start
	}
	return nil
}

// rangeProbe is a search that only resolves the offset ranges to scan.
type rangeProbe struct{ search }

// Send implements connect.ServerStream.
func (l *rangeProbe) Send(msg any) error {
	if p := msg.(*v1.ReadResponse).Progress; p != nil {
		l.applyProgress(p)
	}
	return errFull
}

// mergeWindow adds the matches of a window, and removes the window from the remaining ranges.
func (s *search) mergeWindow(part *search, window ranges) {
	part.sortAndTrim()
	s.records = append(s.records, part.records...)
	s.shown += len(part.records)
	s.found += part.found
	s.undecoded += part.undecoded
	s.decodeError = cmp.Or(s.decodeError, part.decodeError)
	s.misread = cmp.Or(part.misread, s.misread)
	s.gap = cmp.Or(s.gap, part.gap)
	for p, span := range window {
		s.scanned += span.End - span.Start
		s.offsets -= span.End - span.Start
		if left := s.remaining[p]; span.Start > left.Start {
			s.remaining[p] = cli.OffsetRange{Start: left.Start, End: span.Start}
		} else {
			delete(s.remaining, p)
		}
	}
	s.full = s.shown >= s.maxRecords && len(s.remaining) > 0
}
