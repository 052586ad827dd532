package ui

import (
	"cmp"
	"context"
	"errors"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/cli"
)

const (
	maxFound     = 2 * pageSize           // records of one window; if more are found, it is made smaller
	shortWindow  = 150 * time.Millisecond // a window that took less is followed by a much larger one
	longWindow   = 400 * time.Millisecond // and one that took more by a smaller one: what it finds is shown when it ends
	windowGrowth = 8
)

// runBack looks at the newest records first. Kafka reads forwards alone, so it reads windows, one before the other: first as many records as the page
// has rows, then more at a time. What was found comes in the order of the windows, the newest first in each.
func (v *visit) runBack(ctx context.Context, s *search, t *v1.TopicDescription) error {
	request := s.asked
	if err := v.beginBack(ctx, s, t); err != nil {
		return err
	}
	for size := int64(pageSize); len(s.left) > 0 && !s.full; {
		count := int64(len(s.left))
		step, window := (size+count-1)/count, ranges{}
		for p, its := range s.left {
			window[p] = cli.OffsetRange{Start: max(its.Start, its.End-step), End: its.End}
		}
		part := &search{longest: s.longest, most: max(maxFound, len(s.left)), left: ranges{}, columns: s.columns}
		part.request = &v1.ReadRequest{Topic: request.Topic, Filter: request.Filter, Ranges: cli.FormatRanges(window), Announce: true}
		began := time.Now()
		err := v.Server.Call(ctx, v1.RecordServiceReadProcedure, nil, part)
		took := time.Since(began)
		switch {
		case part.full && size > maxFound:
			size = max(size/windowGrowth, maxFound)
			continue
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			return nil
		case err != nil:
			return err
		case took < shortWindow && 4*part.found < size: // else as many again will do
			size *= windowGrowth
		case took > longWindow:
			size = max(size/2, pageSize)
		}
		s.takeWindow(part, window)
		if err := s.updated(); err != nil {
			return err
		}
	}
	s.done = len(s.left) == 0
	return nil
}

// beginBack finds out what there is to read: from the request's ranges, or from the start of each partition to where the request ends.
func (v *visit) beginBack(ctx context.Context, s *search, t *v1.TopicDescription) error {
	request := s.asked
	if len(request.Ranges) > 0 || request.Until != "" || len(t.Partitions) == 0 {
		whole := &look{search: search{left: ranges{}}}
		whole.request = &v1.ReadRequest{Topic: request.Topic, Partitions: request.Partitions, Until: request.Until, Ranges: request.Ranges, Announce: true}
		if err := v.Server.Call(ctx, v1.RecordServiceReadProcedure, nil, whole); err != nil && whole.began == nil {
			return err
		}
		s.began = whole.began
	} else {
		s.began = ranges{}
		for _, p := range t.Partitions {
			if p.Start != nil && p.End != nil && *p.Start < *p.End && (len(request.Partitions) == 0 || p.Partition == request.Partitions[0]) {
				s.began[p.Partition] = cli.OffsetRange{Start: *p.Start, End: *p.End}
			}
		}
	}
	for p, its := range s.began {
		s.left[p] = its
		s.offsets += its.End - its.Start
	}
	return nil
}

// look is a search that only finds out what there is to read.
type look struct{ search }

// Send implements connect.ServerStream.
func (l *look) Send(msg any) error {
	if p := msg.(*v1.ReadResponse).Progress; p != nil {
		l.progressed(p)
	}
	return errFull
}

// takeWindow adds what was found in a window, and takes it off what is left.
func (s *search) takeWindow(part *search, window ranges) {
	part.cut()
	s.records = append(s.records, part.records...)
	s.shown += len(part.records)
	s.found += part.found
	s.undecoded += part.undecoded
	s.decodeError = cmp.Or(s.decodeError, part.decodeError)
	s.gap = cmp.Or(s.gap, part.gap)
	for p, its := range window {
		s.looked += its.End - its.Start
		s.offsets -= its.End - its.Start
		if left := s.left[p]; its.Start > left.Start {
			s.left[p] = cli.OffsetRange{Start: left.Start, End: its.Start}
		} else {
			delete(s.left, p)
		}
	}
	s.full = s.shown >= s.most && len(s.left) > 0
}
