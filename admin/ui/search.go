package ui

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/readcursor"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/config"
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

// search finds one page of records. search_merge.go explains how.
type search struct {
	call
	caveats
	searchCursor
	v           *visit
	ctx         context.Context // of the current call
	selection   *v1.ReadRequest
	oldestFirst bool
	delay       time.Duration // that the topic adds to timestamps in lookups
	selectable  bool          // rows have checkboxes that select records for replay
	decoder     recordDecoder
	columns     fieldColumns
	tail        string // the query that follows the topic from the search's end offsets, if the search has just begun there

	wanted            int // rows that the page still lacks
	rows, candidates  []row
	admitted          int64           // candidates of the last window
	unread, postponed ranges          // postponed contains the matches that did not fit on the page
	reached           map[int32]int64 // see sortKey
}

// searchCursor is the position after a row, on any node. Found counts the rows so far, and Incomplete means that partitions were offline.
type searchCursor struct {
	readcursor.Cursor
	total int64 // offsets of the whole search
	last  sortKey
}

const cursorSuffix = "%d.%d.%d.%d"

func (c *searchCursor) encode() string {
	return c.Cursor.String() + "." + fmt.Sprintf(cursorSuffix, c.total, c.last.time, c.last.partition, c.last.offset)
}

func (c *searchCursor) decode(text string, t *v1.TopicDescription) error {
	text, suffix, _ := strings.Cut(text, ".")
	cursor, err := readcursor.Parse(text)
	_, suffixErr := fmt.Sscanf(suffix, cursorSuffix, &c.total, &c.last.time, &c.last.partition, &c.last.offset)
	if err != nil || suffixErr != nil || cursor.Topic != readcursor.TopicChecksum(t.Id) {
		return invalid("cursor: it is malformed, or the topic was deleted and created again: repeat the search")
	}
	c.Cursor = *cursor
	return nil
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

func (v *visit) newSearch(selection *v1.ReadRequest, wanted int) *search {
	return &search{v: v, selection: selection, wanted: wanted, decoder: newRecordDecoder(v.Schemas), unread: ranges{}, postponed: ranges{}, reached: map[int32]int64{}}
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

// begin continues at a cursor. Without one, it fixes the offsets of the search in the partitions that have a leader.
func (s *search) begin(ctx context.Context, t *v1.TopicDescription, cursor string) error {
	s.delay = config.DeliveryDelay(t.Configs)
	if cursor != "" {
		if err := s.decode(cursor, t); err != nil {
			return err
		}
		s.unread = s.Ranges
		s.wanted -= int(s.Found % pageSize)
		return nil
	}
	r := s.selection
	s.Topic = readcursor.TopicChecksum(t.Id)
	partitions := r.Partitions
	if offline := unavailablePartitions(t, r.Partitions); len(offline) > 0 && len(r.Ranges) == 0 {
		s.Incomplete = true
		for _, p := range t.Partitions {
			if len(r.Partitions) == 0 && !slices.Contains(offline, p.Partition) {
				partitions = append(partitions, p.Partition)
			}
		}
		if len(offline) == len(t.Partitions) || len(r.Partitions) > 0 {
			return nil
		}
	}
	// The tail's start is needed where the search's range is empty. It is looked up first, so that no record falls between the two.
	tail := readcursor.Cursor{Topic: s.Topic, Fixed: s.Incomplete}
	var err error
	if !s.oldestFirst && r.Until == "" && len(r.Ranges) == 0 {
		tail.Ranges, _, err = s.v.resolve(ctx, &v1.ReadRequest{Topic: r.Topic, Partitions: partitions, From: "latest", Follow: true, ReadCommitted: r.ReadCommitted})
		if err != nil {
			return err
		}
	}
	s.unread, s.Times, err = s.v.resolve(ctx, &v1.ReadRequest{
		Topic: r.Topic, Partitions: partitions, From: r.From, Until: r.Until, Ranges: r.Ranges, ReadCommitted: r.ReadCommitted,
	})
	s.total = offsetCount(s.unread)
	if tail.Ranges != nil {
		for p, span := range s.unread {
			tail.Advance(p, span.End, 0)
		}
		s.tail = s.listQuery(tail.String(), "follow", "true")
	}
	if strings.HasPrefix(r.From, "-") && !s.Incomplete {
		s.pinOffsets()
	}
	return err
}

// pinOffsets replaces a start that counts back from the end with the offsets of the search, if they fit into a URL beside a cursor.
// Otherwise its export and its replay would count back again, and take other records than the listed ones.
func (s *search) pinOffsets() {
	r := s.selection
	at := s.Times.AppendTo(operations.FormatRanges(s.unread))
	if len(s.unread) > 0 && len(buildURL("", "at", strings.Join(at, ","))) <= maxRangesBytes/2 {
		s.selection = &v1.ReadRequest{Topic: r.Topic, Filter: r.Filter, ReadCommitted: r.ReadCommitted, Ranges: at, Announce: true}
	}
}

// runFor is run for a page, which shows what was found until a timeout.
func (s *search) runFor(t *v1.TopicDescription, cursor string, timeout time.Duration) error {
	if err := s.begin(s.v.r.Context(), t, cursor); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(s.v.r.Context(), timeout)
	defer cancel()
	if err := s.run(ctx, func() error { return nil }); ctx.Err() == nil {
		return err
	}
	return nil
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
	s.Ranges = s.remaining()
	scanned := s.total - offsetCount(s.unread)
	p := progress{Share: 100, Runs: s.wanted > 0 && len(s.Ranges) > 0, Tail: s.tail, Warning: s.warning()}
	if len(s.Ranges) > 0 {
		p.Share = int(100 * scanned / max(s.total, 1))
		cursor := s.encode()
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
	total := "up to " + plural(int(s.total), "record") // compaction and transaction markers leave offsets without one
	switch all := s.selection.Filter == "" && s.Times == nil; {
	case all && len(s.Ranges) == 0:
		p.Text = plural(int(s.Found), "record")
	case len(s.Ranges) == 0:
		p.Text = "Scanned " + grouped(s.total) + ", matched " + grouped(s.Found)
	case p.Runs:
		p.Text = "Scanned " + grouped(scanned) + " of " + grouped(s.total) + ", matched " + grouped(s.Found+int64(len(s.candidates)))
	case all:
		p.Text = first + grouped(s.Found) + " of " + total
	default:
		p.Text = first + grouped(s.Found) + " matches in " + total
	}
	if s.Incomplete {
		p.Text += withoutOffline
	}
	return p
}
