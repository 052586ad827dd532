package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/internal/readcursor"
	"github.com/streambus/streambus/admin/recordfilter"
	"github.com/streambus/streambus/admin/schemas"
	"github.com/streambus/streambus/internal/text/timetext"
)

const (
	searchTimeout        = 10 * time.Second // of a page's search
	initialSearchTimeout = time.Second      // on the first page, after which the script continues
	shortValue           = 200              // bytes of a value that a row shows
	longValue            = 4 << 10          // bytes of each value that are kept for that
	wholeValue           = 4 << 20          // bytes that the page of one record reads
	maxRangesBytes       = 4000             // of the offset ranges in a URL
)

var isolationLevels = []string{"read_uncommitted", "read_committed"}

type ranges = map[int32]cli.OffsetRange

// search is a call that reads records. It keeps the newest that fit on a page, and tracks the offsets at which to resume.
type search struct {
	call
	readRequest   *v1.ReadRequest
	backward      bool // scan the newest records first, see runBackward
	newest        bool // keep the last records received instead of the first
	selectable    bool // rows have checkboxes that select records for replay
	maxValueBytes int  // bytes of a value to keep
	maxRecords    int  // records to keep
	records       []row
	scanned       int64
	found         int64
	initial       ranges          // the ranges at the start of the search
	remaining     ranges          // the ranges not yet scanned
	times         *timetext.Range // selects records within the ranges
	cursor        string          // of the last progress message
	offsets       int64           // number of remaining offsets at the last progress message
	done          bool
	full          bool // there may be more
	shown         int  // records that runBackward has found
	dropped       int  // received records that did not fit
	flooded       bool // the previous live tail interval dropped records
	onUpdate      func() error
	registry      *schemas.Registry // may be nil
	columns       fieldColumns

	undecoded   int64
	decodeError string
	gap         *v1.SkippedOffsets // the first
	misread     string             // see ReadProgress.FilterWarning
}

// counts are the totals of a search, which the script passes from each request to the next.
type counts struct {
	Looked    int64 `json:"looked"`
	Found     int64 `json:"found"`
	Undecoded int64 `json:"undecoded"`
}

func (s *search) total(before counts) counts {
	scanned, _ := s.scanProgress()
	return counts{before.Looked + scanned, before.Found + s.found, before.Undecoded + s.undecoded}
}

// warning is empty if this request has read all of its offsets, decoded all the records that its filter needed, and taken no
// apparent condition as text.
func (s *search) warning(before int64) string {
	var sentences []string
	if s.misread != "" {
		sentences = append(sentences, "Filter: "+s.misread+".")
	}
	if s.gap != nil {
		sentences = append(sentences, "Topic "+s.gap.Message+".")
	}
	if s.undecoded > 0 {
		sentences = append(sentences, capitalized(recordfilter.Incomplete(before+s.undecoded, s.decodeError))+".")
	}
	return strings.Join(sentences, " ")
}

// row is a record without the bytes that the page doesn't show.
type row struct {
	*v1.Record
	size   int    // of the value
	fields []cell // of the search's columns
}

var errFull = errors.New("the page is full")

// Send implements connect.ServerStream.
func (s *search) Send(msg any) error {
	m := msg.(*v1.ReadResponse)
	if m.Progress != nil {
		s.applyProgress(m.Progress)
		return s.updated()
	}
	record := m.Record
	if len(s.records) == s.maxRecords && !s.newest {
		s.full = true
		return errFull
	}
	s.found++
	s.remaining[record.GetPartition()] = cli.OffsetRange{Start: record.GetOffset() + 1, End: s.remaining[record.GetPartition()].End}
	fields := s.columns.cells(record)
	// The message shares its bytes with the fetched batch, so it is copied to release that memory.
	size := len(record.Value)
	record.Value, record.Key, record.Headers = truncateUTF8(record.Value, s.maxValueBytes), truncateUTF8(record.Key, s.maxValueBytes), schemaHeaders(record.Headers)
	s.records = append(s.records, row{proto.Clone(record).(*v1.Record), size, fields})
	if len(s.records) >= 2*s.maxRecords {
		s.sortAndTrim()
	}
	return nil
}

func (s *search) updated() error {
	if s.onUpdate == nil {
		return nil
	}
	return s.onUpdate()
}

func (s *search) applyProgress(p *v1.ReadProgress) {
	offsets, times, timesErr := timetext.CutRange(p.Remaining)
	left, err := cli.ParseRanges(offsets)
	if err != nil || timesErr != nil {
		return // unreachable: the API formatted these ranges
	}
	s.scanned, s.offsets, s.done, s.remaining = p.Looked, p.RemainingOffsets, p.Done, left
	s.cursor = p.Cursor
	s.undecoded = p.GetUndecoded()
	s.decodeError = p.GetDecodeError()
	s.misread = p.GetFilterWarning()
	s.gap = cmp.Or(s.gap, p.Skipped)
	if s.initial == nil {
		s.initial = maps.Clone(left)
		s.times = times
	}
}

// sortAndTrim sorts the records, the newest first, and drops those that don't fit.
func (s *search) sortAndTrim() {
	slices.SortStableFunc(s.records, func(a, b row) int {
		return cmp.Or(cmp.Compare(b.GetTimestamp(), a.GetTimestamp()), cmp.Compare(a.GetPartition(), b.GetPartition()), cmp.Compare(b.GetOffset(), a.GetOffset()))
	})
	if more := len(s.records) - s.maxRecords; more > 0 {
		clear(s.records[s.maxRecords:])
		s.records, s.dropped = s.records[:s.maxRecords], s.dropped+more
	}
}

// searchFor builds a search from the form. It returns the search and its request even with an error. Without a start position, the newest
// records come first.
func (v *visit) searchFor(t *v1.TopicDescription) (*search, *v1.ReadRequest, error) {
	request := &v1.ReadRequest{Topic: t.Name, From: v.get("from"), Until: v.get("to"), Filter: v.get("filter"), Announce: true}
	s := &search{maxValueBytes: longValue, maxRecords: pageSize, remaining: ranges{}, registry: v.Schemas}
	s.request, s.readRequest = request, request
	isolation := v.get("isolation")
	if isolation != "" && !slices.Contains(isolationLevels, isolation) {
		return s, request, invalid("isolation: %.40q is neither read_uncommitted nor read_committed", isolation)
	}
	request.ReadCommitted = isolation == "read_committed"
	paths, err := parseColumns(v.get("columns"))
	if err != nil {
		return s, request, err
	}
	s.columns = fieldColumns{paths, WithSchemalessFormats(v.Schemas.NewDecoder(v.r.Context()))}
	if at := v.get("at"); at != "" {
		request.Ranges, request.From, request.Until = strings.Split(at, ","), "", ""
		s.backward = v.get("back") != ""
		return s, request, nil
	}
	if p := v.get("partition"); p != "" && p != "all" {
		n, err := strconv.ParseInt(p, 10, 32)
		if err != nil || n < 0 {
			return s, request, invalid("partition: %.40q is not a valid partition number", p)
		}
		request.Partitions = []int32{int32(n)}
	}
	s.newest, s.backward = strings.HasPrefix(request.From, "-"), request.From == ""
	return s, request, nil
}

// run reads until the page is full or the timeout expires.
func (v *visit) run(s *search, t *v1.TopicDescription, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(v.r.Context(), timeout)
	defer cancel()
	if s.backward {
		return v.runBackward(ctx, s, t)
	}
	err := v.Server.Call(ctx, v1.RecordServiceReadProcedure, nil, s)
	s.sortAndTrim()
	if s.full || errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil
	}
	return err
}

// scanProgress returns the number of scanned records, and the total.
func (s *search) scanProgress() (scanned, whole int64) {
	moved, left := int64(0), s.offsets
	if !s.backward {
		for p, span := range s.initial {
			if now, ok := s.remaining[p]; ok && span.End != cli.NoEnd {
				moved += now.Start - span.Start
			}
		}
		left = max(left-max(moved-s.scanned, 0), 0) // the last progress may be a second old
	}
	scanned = max(s.scanned, moved)
	return scanned, scanned + left
}

// percentScanned returns the progress in percent. before is the number of records that earlier requests of the search scanned.
func (s *search) percentScanned(before int64) int {
	scanned, whole := s.scanProgress()
	if s.done || before+whole == 0 {
		return 100
	}
	return int(100 * (before + scanned) / (before + whole))
}

// summary describes the progress of a search. before and found are the records that its earlier requests scanned and matched.
func (s *search) summary(before, found int64) string {
	scanned, whole := s.scanProgress()
	found += s.found
	switch all := s.readRequest.GetFilter() == "" && s.times == nil; {
	case all && s.backward && !s.done:
		return fmt.Sprintf("Newest %s of %s", grouped(found), plural(int(before+whole), "record"))
	case all:
		return plural(int(found), "record")
	}
	return fmt.Sprintf("Scanned %s, matched %s", formatProgress(before+scanned, before+whole), grouped(found))
}

// formatProgress formats a part of a total, such as "1.2 of 3 million".
func formatProgress(part, whole int64) string {
	for _, unit := range []struct {
		size int64
		name string
	}{{1e9, " billion"}, {1e6, " million"}} {
		if whole >= unit.size {
			short := func(n int64) string {
				return strings.TrimSuffix(strconv.FormatFloat(float64(n)/float64(unit.size), 'f', 1, 64), ".0")
			}
			if part == whole {
				return short(whole) + unit.name
			}
			return short(part) + " of " + short(whole) + unit.name
		}
	}
	if part == whole {
		return grouped(whole)
	}
	return grouped(part) + " of " + grouped(whole)
}

// tailCursor returns the position at which a live tail continues the page.
func (s *search) tailCursor(t *v1.TopicDescription) string {
	cursor := readcursor.Cursor{Topic: readcursor.TopicChecksum(t.Id), Ranges: ranges{}}
	only := s.readRequest.Partitions
	for _, p := range t.Partitions {
		span, unread := s.remaining[p.Partition]
		whole, began := s.initial[p.Partition]
		var next int64
		switch {
		case len(only) > 0 && !slices.Contains(only, p.Partition):
			continue
		case unread && !s.backward:
			next = span.Start
		case began:
			next = whole.End
		case p.End != nil:
			next = *p.End
		default: // it has no leader, as the page says, and must not pass for a new partition
			cursor.Fixed = true
			continue
		}
		cursor.Advance(p.Partition, next, 0)
	}
	return cursor.String()
}

// neighbours returns the offset ranges before and after those of the page.
func (s *search) neighbours(t *v1.TopicDescription) (older, newer ranges) {
	if s.backward {
		return s.remaining, nil
	}
	older, newer = ranges{}, ranges{}
	for _, p := range t.Partitions {
		span, ok := s.initial[p.Partition]
		if !ok || p.Start == nil || p.End == nil {
			continue
		}
		older[p.Partition] = cli.OffsetRange{Start: *p.Start, End: span.Start}
		newer[p.Partition] = cli.OffsetRange{Start: span.End, End: *p.End}
		if left, ok := s.remaining[p.Partition]; ok {
			newer[p.Partition] = cli.OffsetRange{Start: left.Start, End: *p.End}
		}
	}
	return older, newer
}

// rangesURL returns the URL of this page for other offset ranges, or "" if there are none or too many for a URL.
func (v *visit) rangesURL(s *search, of ranges, backward bool) string {
	list, newest := s.encodeRanges(of), ""
	if list == "" {
		return ""
	}
	if backward {
		newest = "true"
	}
	return buildURL(topicPage(v.r.PathValue("topic"), ""), "at", list, "back", newest, "filter", v.get("filter"), "columns", v.get("columns"), "isolation", v.get("isolation"))
}

// encodeRanges formats ranges for a URL. It returns "" if they are too long.
func (s *search) encodeRanges(of ranges) string {
	list := strings.Join(s.times.AppendTo(cli.FormatRanges(of)), ",")
	if len(list) > maxRangesBytes {
		return ""
	}
	return list
}
