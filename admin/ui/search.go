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
	"github.com/streambus/streambus/admin/schemas"
	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/internal/recordfilter"
)

const (
	readTime   = 10 * time.Second // how long a page looks for records
	firstTime  = time.Second      // how long it does so at first: then a script goes on
	shortValue = 200              // bytes of a value that a row shows
	longValue  = 4 << 10          // bytes of each value that are kept for that
	wholeValue = 4 << 20          // bytes that the page of one record reads
	longestAt  = 4000             // bytes of an address that ranges may have
)

type ranges = map[int32]cli.OffsetRange

// search is a call that reads records. It keeps the newest that fit on a page, and knows where to go on.
type search struct {
	call
	asked    *v1.ReadRequest
	back     bool // look at the newest records first, see runBack
	newest   bool // keep the last records that come, else the first
	ticks    bool // rows have boxes, by which records are replayed
	longest  int  // bytes of a value to keep
	most     int  // records to keep
	records  []row
	looked   int64
	found    int64
	began    ranges // what there was to read
	left     ranges // what remains of it
	offsets  int64  // how many offsets that is, at the last progress
	done     bool
	full     bool // there may be more
	shown    int  // records that runBack has found
	dropped  int  // records that came and had no place
	flooded  bool // the last interval of following had such records
	onUpdate func() error
	registry *schemas.Registry // may be nil
	columns  fieldColumns

	undecoded   int64
	decodeError string
	gap         *v1.SkippedOffsets // the first
}

// counts are the totals of a search, which the script passes from each request to the next.
type counts struct {
	Looked    int64 `json:"looked"`
	Found     int64 `json:"found"`
	Undecoded int64 `json:"undecoded"`
}

func (s *search) total(before counts) counts {
	looked, _ := s.reached()
	return counts{before.Looked + looked, before.Found + s.found, before.Undecoded + s.undecoded}
}

// warning is empty if this request has read all of its offsets, and decoded all the records that its filter needed.
func (s *search) warning(before int64) string {
	var sentences []string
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
		s.progressed(m.Progress)
		return s.updated()
	}
	record := m.Record
	if len(s.records) == s.most && !s.newest {
		s.full = true
		return errFull
	}
	s.found++
	s.left[record.GetPartition()] = cli.OffsetRange{Start: record.GetOffset() + 1, End: s.left[record.GetPartition()].End}
	fields := s.columns.cells(record)
	// The message shares its bytes with the batch that it came in, so only a copy lets go of that.
	size := len(record.Value)
	record.Value, record.Key, record.Headers = start(record.Value, s.longest), start(record.Key, s.longest), schemaHeaders(record.Headers)
	s.records = append(s.records, row{proto.Clone(record).(*v1.Record), size, fields})
	if len(s.records) >= 2*s.most {
		s.cut()
	}
	return nil
}

func (s *search) updated() error {
	if s.onUpdate == nil {
		return nil
	}
	return s.onUpdate()
}

func (s *search) progressed(p *v1.ReadProgress) {
	left, err := cli.ParseRanges(p.Remaining)
	if err != nil {
		return // the call has made them
	}
	s.looked, s.offsets, s.done, s.left = p.Looked, p.RemainingOffsets, p.Done, left
	s.undecoded = p.GetUndecoded()
	s.decodeError = p.GetDecodeError()
	s.gap = cmp.Or(s.gap, p.Skipped)
	if s.began == nil {
		s.began = maps.Clone(left)
	}
}

// cut sorts the records, the newest first, and drops those that don't fit.
func (s *search) cut() {
	slices.SortStableFunc(s.records, func(a, b row) int {
		return cmp.Or(cmp.Compare(b.GetTimestamp(), a.GetTimestamp()), cmp.Compare(a.GetPartition(), b.GetPartition()), cmp.Compare(b.GetOffset(), a.GetOffset()))
	})
	if more := len(s.records) - s.most; more > 0 {
		clear(s.records[s.most:])
		s.records, s.dropped = s.records[:s.most], s.dropped+more
	}
}

// searchFor makes the call that the fields of the page stand for. It is there with an error, too. Without a start, the newest records come first.
func (v *visit) searchFor(t *v1.TopicDescription) (*search, *v1.ReadRequest, error) {
	request := &v1.ReadRequest{Topic: t.Name, From: v.get("from"), Until: v.get("to"), Filter: v.get("filter"), Announce: true}
	s := &search{longest: longValue, most: pageSize, left: ranges{}, registry: v.Schemas}
	s.request, s.asked = request, request
	paths, err := parseColumns(v.get("columns"))
	if err != nil {
		return s, request, err
	}
	s.columns = fieldColumns{paths, WithSchemalessFormats(v.Schemas.NewDecoder(v.r.Context()))}
	if at := v.get("at"); at != "" {
		request.Ranges, request.From, request.Until = strings.Split(at, ","), "", ""
		s.back = v.get("back") != ""
		return s, request, nil
	}
	if p := v.get("partition"); p != "" && p != "all" {
		n, err := strconv.ParseInt(p, 10, 32)
		if err != nil || n < 0 {
			return s, request, invalid("partition: %.40q is not a valid partition number", p)
		}
		request.Partitions = []int32{int32(n)}
	}
	s.newest, s.back = strings.HasPrefix(request.From, "-"), request.From == ""
	return s, request, nil
}

// run reads until the page is full or the time is over.
func (v *visit) run(s *search, t *v1.TopicDescription, most time.Duration) error {
	ctx, cancel := context.WithTimeout(v.r.Context(), most)
	defer cancel()
	if s.back {
		return v.runBack(ctx, s, t)
	}
	err := v.Server.Call(ctx, v1.RecordServiceReadProcedure, nil, s)
	s.cut()
	if s.full || errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil
	}
	return err
}

// reached returns how many records were looked at, and how many there are.
func (s *search) reached() (looked, whole int64) {
	moved, left := int64(0), s.offsets
	if !s.back {
		for p, its := range s.began {
			if now, ok := s.left[p]; ok && its.End != cli.NoEnd {
				moved += now.Start - its.Start
			}
		}
		left = max(left-max(moved-s.looked, 0), 0) // the last progress may be a second old
	}
	looked = max(s.looked, moved)
	return looked, looked + left
}

// share returns how much of all was looked at, in percent. before is what earlier parts of the search have looked at.
func (s *search) share(before int64) int {
	looked, whole := s.reached()
	if s.done || before+whole == 0 {
		return 100
	}
	return int(100 * (before + looked) / (before + whole))
}

// summary says how far a search is. before and found are those of its earlier parts.
func (s *search) summary(before, found int64) string {
	looked, whole := s.reached()
	found += s.found
	switch filter := s.asked.GetFilter(); {
	case filter == "" && s.back && !s.done:
		return fmt.Sprintf("Newest %s of %s", grouped(found), plural(int(before+whole), "record"))
	case filter == "":
		return plural(int(found), "record")
	}
	return fmt.Sprintf("Scanned %s, matched %s", about(before+looked, before+whole), grouped(found))
}

// about writes how much of a number was reached: 1.2 of 3 million.
func about(part, whole int64) string {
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

// next returns where each partition goes on.
func (s *search) next(t *v1.TopicDescription, only []int32) map[int32]int64 {
	next := map[int32]int64{}
	for _, p := range t.Partitions {
		its, unread := s.left[p.Partition]
		whole, began := s.began[p.Partition]
		switch {
		case unread && !s.back:
			next[p.Partition] = its.Start
		case began:
			next[p.Partition] = whole.End
		case p.End != nil && (len(only) == 0 || slices.Contains(only, p.Partition)):
			next[p.Partition] = *p.End
		}
	}
	return next
}

// neighbours returns the offsets before those that the page has, and after them.
func (s *search) neighbours(t *v1.TopicDescription) (older, newer ranges) {
	if s.back {
		return s.left, nil
	}
	older, newer = ranges{}, ranges{}
	for _, p := range t.Partitions {
		its, ok := s.began[p.Partition]
		if !ok || p.Start == nil || p.End == nil {
			continue
		}
		older[p.Partition] = cli.OffsetRange{Start: *p.Start, End: its.Start}
		newer[p.Partition] = cli.OffsetRange{Start: its.End, End: *p.End}
		if left, ok := s.left[p.Partition]; ok {
			newer[p.Partition] = cli.OffsetRange{Start: left.Start, End: *p.End}
		}
	}
	return older, newer
}

// at makes the address of this page with other offsets. It is empty if there are none, or if there are too many to name them.
func (v *visit) at(of ranges, back bool) string {
	list, newest := joined(of), ""
	if list == "" {
		return ""
	}
	if back {
		newest = "true"
	}
	return address(topicPage(v.r.PathValue("topic"), ""), "at", list, "back", newest, "filter", v.get("filter"), "columns", v.get("columns"))
}

// joined writes ranges for an address. It is empty if they are too long for one.
func joined(of ranges) string {
	list := strings.Join(cli.FormatRanges(of), ",")
	if len(list) > longestAt {
		return ""
	}
	return list
}
