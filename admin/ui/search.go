package ui

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/readcursor"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/timetext"
)

const (
	searchTimeout        = 10 * time.Second // of a page's search
	initialSearchTimeout = time.Second      // on the first page, after which the script continues
	shortValue           = 200              // bytes of a value that a row shows
	longValue            = 4 << 10          // bytes of each value that are kept for that
	wholeValue           = 4 << 20          // bytes that the page of one record reads
	maxRangesBytes       = 6000             // of offset ranges or a cursor in a URL; nginx rejects one above 8 KiB
)

// withoutOffline ends the status of a search that lacks partitions, and that of its tail.
const withoutOffline = " · without the partitions that were offline when the search began"

var isolationLevels = []string{"read_uncommitted", "read_committed"}

// partialMark ends the cursor in the links of a search that lacks partitions. The API's cursors never end so.
const partialMark = ".partial"

// search builds one page of records from a call of Search.
type search struct {
	call
	caveats
	v           *visit
	ctx         context.Context // of the current call
	selection   *v1.ReadRequest
	count       int // rows of a page
	oldestFirst bool
	selectable  bool // rows have checkboxes that select records for replay
	decoder     recordDecoder
	columns     fieldColumns
	partial     bool   // partitions were offline when the search began
	tail        string // the query that follows the topic from the search's end offsets, if the search has just begun there

	state            *v1.SearchProgress // the last one; nil before the first
	report           func() error       // called after each change of state
	rows, candidates []row              // the settled and the provisional part of the list
}

// selection reads the fields that select records for a search, its tail, its export and its replay. It returns the request even with an error.
func (v *visit) selection(topic string) (*v1.ReadRequest, error) {
	isolation := v.get("isolation")
	request := &v1.ReadRequest{Topic: topic, Filter: v.get("filter"), ReadCommitted: isolation == "read_committed", Announce: true}
	if isolation != "" && !slices.Contains(isolationLevels, isolation) {
		return request, invalid("isolation: %.40q is neither read_uncommitted nor read_committed", isolation)
	}
	if at := v.get("at"); at != "" {
		request.Ranges = strings.Split(at, ",")
		return request, nil
	}
	request.From = pinAge(v.get("from"))
	request.Until = pinAge(v.get("to"))
	if isReversed(request.From, request.Until) {
		return request, invalid("from: %.40q is later than %.40q in To: swap them", v.get("from"), v.get("to"))
	}
	if p := v.get("partition"); p != "" && p != "all" {
		n, err := strconv.ParseInt(p, 10, 32)
		if err != nil || n < 0 {
			return request, invalid("partition: %.40q is not a valid partition number", p)
		}
		request.Partitions = []int32{int32(n)}
	}
	return request, nil
}

// pinAge replaces an age with its time, so that the links of a page keep its range.
func pinAge(position string) string {
	_, notOffset := operations.ParseStart(position)
	if at, err := timetext.Parse(position, time.Now()); err == nil && notOffset != nil {
		return timetext.Format(at)
	}
	return position
}

// isReversed reports whether two positions are both offsets or both times, and the first is the later one.
func isReversed(from, to string) bool {
	first, fromErr := strconv.ParseInt(from, 10, 64)
	last, toErr := strconv.ParseInt(to, 10, 64)
	if fromErr == nil || toErr == nil {
		return fromErr == nil && toErr == nil && first > last
	}
	now := time.Now()
	start, fromErr := timetext.Parse(from, now)
	end, toErr := timetext.Parse(to, now)
	return fromErr == nil && toErr == nil && start.After(end)
}

// query returns the fields of the selection and further ones, as names and values.
func (s *search) query(pairs ...string) []string {
	r := s.selection
	return append(pairs, "filter", r.Filter, "from", r.From, "to", r.Until, "partition", ids(r.Partitions), "at", strings.Join(r.Ranges, ","))
}

// listQuery returns the query for the same list at a cursor, which it omits if it is too long.
func (s *search) listQuery(cursor string, pairs ...string) string {
	pairs = append(pairs, when(len(cursor) <= maxRangesBytes, "cursor", cursor)...)
	return buildURL("", s.query(append(pairs, "order", s.v.get("order"), "columns", s.v.get("columns"), "isolation", s.v.get("isolation"))...)...)
}

func (v *visit) newSearch(selection *v1.ReadRequest, count int) *search {
	return &search{v: v, selection: selection, count: count, decoder: newRecordDecoder(v.Schemas)}
}

// searchFor builds a search from the form. It returns the search even with an error.
func (v *visit) searchFor(topic string) (*search, error) {
	selection, err := v.selection(topic)
	s := v.newSearch(selection, pageSize)
	paths, columnsErr := parseColumns(v.get("columns"))
	s.columns = fieldColumns{paths, WithSchemalessFormats(v.Schemas.NewDecoder(v.r.Context()))}
	order := cmp.Or(v.get("order"), "newest")
	s.oldestFirst = order == "oldest"
	if orderLabels[order] == "" {
		return s, invalid("order: %.40q is neither newest nor oldest", order)
	}
	return s, cmp.Or(err, columnsErr)
}

// run continues at a cursor. Without one, it searches the partitions that have a leader. It calls report after each step, beginning
// with the lookup of the offsets.
func (s *search) run(ctx context.Context, t *v1.TopicDescription, cursor string, report func() error) error {
	r := s.selection
	request := &v1.SearchRequest{
		Topic: r.Topic, Partitions: r.Partitions, From: r.From, Until: r.Until, Ranges: r.Ranges, Filter: r.Filter, ReadCommitted: r.ReadCommitted,
		Count: int32(s.count),
	}
	if s.oldestFirst {
		request.Order = "oldest"
	}
	request.Cursor, s.partial = strings.CutSuffix(cursor, partialMark)
	if offline := unavailablePartitions(t, r.Partitions); cursor == "" && len(offline) > 0 && len(r.Ranges) == 0 {
		s.partial = true
		if len(offline) == len(t.Partitions) || len(r.Partitions) > 0 {
			s.state = &v1.SearchProgress{}
			return nil
		}
		for _, p := range t.Partitions {
			if !slices.Contains(offline, p.Partition) {
				request.Partitions = append(request.Partitions, p.Partition)
			}
		}
	}
	s.ctx = ctx
	s.request = request
	s.report = report
	return s.v.Server.Call(ctx, v1.SearchServiceSearchProcedure, nil, s)
}

// Send implements connect.ServerStream.
func (s *search) Send(msg any) error {
	m := msg.(*v1.SearchResponse)
	settled := int(s.state.GetSettled())
	if m.Progress == nil {
		s.insert(m.Record, int(m.GetRank())-settled, int(s.state.Limit)-settled)
		return nil
	}
	n := int(m.Progress.Settled) - settled
	s.rows = append(s.rows, s.candidates[:n]...)
	s.candidates = s.candidates[n:]
	s.state = m.Progress
	s.note(m.Progress)
	if err := s.setTail(m.Progress.FollowCursor); err != nil {
		return err
	}
	if strings.HasPrefix(s.selection.From, "-") && !s.partial && len(m.Progress.Ranges) > 0 && m.Progress.TotalOffsets > 0 {
		s.pinOffsets(m.Progress.Ranges)
	}
	return s.report()
}

// insert makes a record a candidate, and keeps up to limit of them.
func (s *search) insert(record *v1.Record, at, limit int) {
	s.candidates = slices.Insert(s.candidates, at, s.newRow(record))
	s.candidates = s.candidates[:min(len(s.candidates), limit)]
}

// setTail offers a live tail if the API has a cursor for it. The tail of a partial search does not wait for the missing partitions.
func (s *search) setTail(followCursor string) error {
	if followCursor == "" {
		return nil
	}
	tail, err := readcursor.Parse(followCursor)
	if err != nil {
		return err
	}
	tail.Fixed = s.partial
	s.tail = s.listQuery(tail.String(), "follow", "true")
	return nil
}

// pinOffsets replaces a start that counts back from the end with the offsets of the search, if they fit into a URL beside a cursor.
// Otherwise its export and its replay would count back again, and take other records than the listed ones.
func (s *search) pinOffsets(at []string) {
	r := s.selection
	if len(buildURL("", "at", strings.Join(at, ","))) <= maxRangesBytes/2 {
		s.selection = &v1.ReadRequest{Topic: r.Topic, Filter: r.Filter, ReadCommitted: r.ReadCommitted, Ranges: at, Announce: true}
	}
}

// runFor is run for a page, which shows what was found until a timeout. That begins once the offsets are known.
func (s *search) runFor(t *v1.TopicDescription, cursor string, timeout time.Duration) error {
	ctx, cancel := context.WithCancel(s.v.r.Context())
	defer cancel()
	var timer *time.Timer
	err := s.run(ctx, t, cursor, func() error {
		if timer == nil {
			timer = time.AfterFunc(timeout, cancel)
		}
		return nil
	})
	if timer != nil && !timer.Stop() {
		return nil
	}
	return err
}

// progress is the state of a search or a live tail, for its page and its script.
type progress struct {
	Text    string `json:"text"`
	Share   int    `json:"share"` // percentage scanned
	Runs    bool   `json:"runs"`  // the page is not complete
	Next    string `json:"next"`  // the query that continues; without a cursor, it starts again
	Tail    string `json:"tail,omitempty"`
	Warning string `json:"warning,omitempty"`
}

func (s *search) progress() progress {
	state := s.state
	done := state.Cursor == ""
	p := progress{Share: 100, Runs: state.Settled < state.Limit && !done, Tail: s.tail, Warning: s.warning()}
	if !done {
		p.Share = int(100 * state.ScannedOffsets / max(state.TotalOffsets, 1))
		cursor := state.Cursor
		if s.partial {
			cursor += partialMark
		}
		p.Next = s.listQuery(cursor)
		if len(cursor) > maxRangesBytes && !p.Runs {
			p.Next = ""
			p.Warning += " With this many partitions, only one page is listed. Select a partition, or export all matches."
		}
	}
	first := "Newest "
	if s.oldestFirst {
		first = "First "
	}
	total := "up to " + plural(int(state.TotalOffsets), "record") // compaction and transaction markers leave offsets without one
	switch all := s.selection.Filter == "" && !state.SelectsTimes; {
	case all && done:
		p.Text = plural(int(state.Found), "record")
	case done:
		p.Text = "Scanned " + grouped(state.TotalOffsets) + ", matched " + grouped(state.Found)
	case p.Runs:
		p.Text = "Scanned " + grouped(state.ScannedOffsets) + " of " + grouped(state.TotalOffsets) + ", matched " + grouped(state.Found+int64(len(s.candidates)))
	case all:
		p.Text = first + grouped(state.Found) + " of " + total
	default:
		p.Text = first + grouped(state.Found) + " matches in " + total
	}
	if s.partial {
		p.Text += withoutOffline
	}
	return p
}
