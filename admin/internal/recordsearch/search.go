// Package recordsearch merges the partitions of a topic into one list of pages, for the method Search of the record API. It keeps only the
// positions of records, never their bytes, and does no I/O itself: package admin/rpc supplies a Source that reads as the caller.
//
// This file has the messages of a stream, merge.go the algorithm, and cursor.go the position between two streams.
package recordsearch

import (
	"cmp"
	"context"
	"maps"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/readcursor"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/timetext"
	"github.com/streambus/streambus/kafkaproto"
)

// The default and the limit of SearchRequest.Count.
const (
	defaultCount = 100
	maxCount     = 1000
)

// Ranges has an offset range for each of some partitions.
type Ranges = map[int32]operations.OffsetRange

// Source reads the topic of one search.
type Source interface {
	// Resolve returns the offsets that Read would scan for a request, and the timestamps that select records among them, or nil for all.
	// Ranges may be empty.
	Resolve(ctx context.Context, request *v1.ReadRequest) (Ranges, *timetext.Range, error)
	// Scan passes the search's matches within offsets and times to send, and the progress, as Read does. An error of send ends it.
	Scan(ctx context.Context, offsets Ranges, times *timetext.Range, send func(*v1.ReadResponse) error) error
}

// Topic is the topic to search.
type Topic struct {
	Source
	Checksum uint32        // see readcursor.TopicChecksum
	Delay    time.Duration // that the topic adds to timestamps in lookups; a smaller value only makes the search slower
}

// search is the state of one stream.
type search struct {
	cursor
	request *v1.SearchRequest
	topic   Topic
	send    func(*v1.SearchResponse) error

	settled, wanted   int // records of this stream that are final, and that the page still lacks
	candidates        []sortKey
	admitted          int64           // candidates of the last window
	unread, postponed Ranges          // postponed contains the matches that did not fit on the page
	reached           map[int32]int64 // see sortKey

	undecoded, undecodedBefore int64 // in all windows, and in the earlier ones
	decodeError, filterWarning *string
}

// Run sends one page of a search, or the rest of one. See SearchResponse for the messages.
func Run(ctx context.Context, request *v1.SearchRequest, topic Topic, send func(*v1.SearchResponse) error) error {
	s := &search{request: request, topic: topic, send: send, postponed: Ranges{}, reached: map[int32]int64{}}
	if request.Count < 0 || request.Count > maxCount {
		return kafkaproto.ErrInvalidRequest.With("count: %d is not between 1 and %d", request.Count, maxCount)
	}
	s.wanted = cmp.Or(int(request.Count), defaultCount)
	s.oldestFirst = request.Order == "oldest"
	if !s.oldestFirst && request.Order != "" && request.Order != "newest" {
		return kafkaproto.ErrInvalidRequest.With("order: %.40q is neither newest nor oldest", request.Order)
	}
	start := s.begin
	if request.Cursor != "" {
		start = s.resume
	}
	if err := start(ctx); err != nil {
		return err
	}
	err := s.run(ctx)
	return cmp.Or(err, send(s.progress()))
}

// begin fixes the offsets of a new search.
func (s *search) begin(ctx context.Context) error {
	r := s.request
	s.Topic = s.topic.Checksum
	// The ends are needed where the search's range is empty. They are looked up first, so that no record falls between the search and its follower.
	var ends Ranges
	var err error
	if !s.oldestFirst && r.Until == "" && len(r.Ranges) == 0 {
		ends, _, err = s.topic.Resolve(ctx, &v1.ReadRequest{Topic: r.Topic, Partitions: r.Partitions, From: "latest", Follow: true, ReadCommitted: r.ReadCommitted})
		if err != nil {
			return err
		}
	}
	s.unread, s.Times, err = s.topic.Resolve(ctx, &v1.ReadRequest{
		Topic: r.Topic, Partitions: r.Partitions, From: r.From, Until: r.Until, Ranges: r.Ranges, ReadCommitted: r.ReadCommitted,
	})
	if err != nil {
		return err
	}
	maps.DeleteFunc(s.unread, isEmptyRange)
	s.total = offsetCount(s.unread)
	first := s.progress()
	first.Progress.Ranges = s.Times.AppendTo(operations.FormatRanges(s.unread))
	if ends != nil {
		follower := readcursor.Cursor{Topic: s.Topic, Ranges: Ranges{}}
		for p, span := range ends {
			follower.Advance(p, span.Start, 0)
		}
		for p, span := range s.unread {
			follower.Advance(p, span.End, 0)
		}
		first.Progress.FollowCursor = follower.String()
	}
	return s.send(first)
}

// resume continues at the request's cursor.
func (s *search) resume(context.Context) error {
	if err := s.decode(s.request.Cursor, s.topic.Checksum); err != nil {
		return err
	}
	s.unread = s.Ranges
	s.wanted -= int(s.Found % int64(s.wanted))
	return s.send(s.progress())
}

// note keeps the reasons why the result may be incomplete. It reports each gap in a message of its own.
func (s *search) note(p *v1.ReadProgress) error {
	s.undecoded = s.undecodedBefore + p.GetUndecoded()
	s.decodeError = cmp.Or(s.decodeError, p.DecodeError)
	s.filterWarning = cmp.Or(p.FilterWarning, s.filterWarning)
	s.Incomplete = s.Incomplete || p.GetIncomplete()
	if p.Skipped == nil {
		return nil
	}
	m := s.progress()
	m.Progress.Skipped = p.Skipped
	return s.send(m)
}

func (s *search) progress() *v1.SearchResponse {
	p := &v1.SearchProgress{
		Limit: int32(s.settled + s.wanted), Settled: int32(s.settled), Found: s.Found, TotalOffsets: s.total, ScannedOffsets: s.total - offsetCount(s.unread),
		SelectsTimes: s.Times != nil, DecodeError: s.decodeError, FilterWarning: s.filterWarning,
	}
	if s.undecoded > 0 {
		p.Undecoded = new(s.undecoded)
	}
	if s.Incomplete {
		p.Incomplete = new(true)
	}
	s.Ranges = s.remaining()
	if len(s.Ranges) > 0 {
		p.Cursor = s.encode()
	}
	return &v1.SearchResponse{Progress: p}
}
