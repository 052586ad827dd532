package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect/v2"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/recordsearch"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/timetext"
)

const modelEpoch = 1_700_000_000_000

var errInterrupted = errors.New("interrupted")

// modelTopic serves Search from memory. A nil record is a gap, as compaction leaves one. A filter is a prefix of the value.
type modelTopic struct {
	v1.UnimplementedSearchServiceHandler
	random     *rand.Rand
	partitions [][]*v1.Record
	failures   float64 // the probability that a window fails midway
	scanned    int
	filter     string // of the current search
}

func (m *modelTopic) add(partition int, timestamp int64, value string) {
	offset := int64(len(m.partitions[partition]))
	m.partitions[partition] = append(m.partitions[partition], &v1.Record{Partition: new(int32(partition)), Offset: &offset, Timestamp: &timestamp, Value: []byte(value)})
}

// selected returns the offsets and timestamps that a request selects, as the API defines them.
func (m *modelTopic) selected(request *v1.ReadRequest) (ranges, *timetext.Range) {
	offsets, times, _ := timetext.CutRange(request.Ranges)
	spans, _ := operations.ParseRanges(offsets)
	from, notTime := timetext.Parse(request.From, time.Time{})
	if until, err := timetext.Parse(request.Until, time.Time{}); err == nil {
		times = &timetext.Range{Start: max(from.UnixMilli(), 0), End: until.UnixMilli() + 1}
	}
	for p, records := range m.partitions {
		if len(offsets) > 0 || (len(request.Partitions) > 0 && !slices.Contains(request.Partitions, int32(p))) {
			continue
		}
		span := operations.OffsetRange{End: int64(len(records))}
		for notTime == nil && span.Start < span.End && records[span.Start].GetTimestamp() < from.UnixMilli() {
			span.Start++
		}
		if request.Follow {
			span = operations.OffsetRange{Start: span.End, End: operations.NoEnd}
		}
		spans[int32(p)] = span
	}
	return spans, times
}

func matches(r *v1.Record, filter string, times *timetext.Range) bool {
	return r != nil && strings.HasPrefix(string(r.Value), filter) && times.Contains(r.GetTimestamp())
}

func (m *modelTopic) Search(ctx context.Context, request *v1.SearchRequest, stream v1.SearchServiceSearchServerStream) error {
	m.filter = request.Filter
	return recordsearch.Run(ctx, request, recordsearch.Topic{Source: m}, stream.Send)
}

func (m *modelTopic) Resolve(_ context.Context, request *v1.ReadRequest) (ranges, *timetext.Range, error) {
	spans, times := m.selected(request)
	return spans, times, nil
}

func (m *modelTopic) Scan(_ context.Context, offsets ranges, times *timetext.Range, send func(*v1.ReadResponse) error) error {
	spans := maps.Clone(offsets)
	failsAfter := int64(-1)
	if m.random.Float64() < m.failures {
		failsAfter = m.random.Int64N(offsetCount(spans))
	}
	for ; len(spans) > 0; failsAfter-- { // the partitions arrive interleaved
		if failsAfter == 0 {
			return errInterrupted
		}
		p := slices.Sorted(maps.Keys(spans))[m.random.IntN(len(spans))]
		m.scanned++
		if r := m.partitions[p][spans[p].Start]; matches(r, m.filter, times) {
			if err := send(&v1.ReadResponse{Record: r}); err != nil {
				return err
			}
		}
		spans[p] = operations.OffsetRange{Start: spans[p].Start + 1, End: spans[p].End}
		maps.DeleteFunc(spans, func(_ int32, span operations.OffsetRange) bool { return span.Start >= span.End })
	}
	return nil
}

// sorted returns the positions of all matches: sorted by timestamp for the newest first, and merged for the oldest first.
func (m *modelTopic) sorted(request *v1.ReadRequest, order string) (positions []string) {
	spans, times := m.selected(request)
	var queues [][]*v1.Record
	for _, p := range slices.Sorted(maps.Keys(spans)) {
		queues = append(queues, slices.DeleteFunc(slices.Clone(m.partitions[p][spans[p].Start:]), func(r *v1.Record) bool { return !matches(r, request.Filter, times) }))
	}
	all := slices.Concat(queues...)
	slices.SortFunc(all, func(a, b *v1.Record) int {
		return cmp.Or(cmp.Compare(*b.Timestamp, *a.Timestamp), cmp.Compare(*a.Partition, *b.Partition), cmp.Compare(*b.Offset, *a.Offset))
	})
	for _, r := range all {
		if order == "oldest" {
			queues = slices.DeleteFunc(queues, func(q []*v1.Record) bool { return len(q) == 0 })
			oldest := 0
			for i, q := range queues {
				if *q[0].Timestamp < *queues[oldest][0].Timestamp {
					oldest = i
				}
			}
			r = queues[oldest][0]
			queues[oldest] = queues[oldest][1:]
		}
		positions = append(positions, fmt.Sprintf("%d:%d", *r.Partition, *r.Offset))
	}
	return positions
}

// page runs one request, which shares nothing with earlier ones but its query.
func (m *modelTopic) page(t *testing.T, query string) (positions []string, p progress) {
	t.Helper()
	server := connect.NewServer()
	v1.RegisterSearchServiceHandler(server, m)
	v := &visit{console: &console{Options{Server: server}}, r: httptest.NewRequest("GET", "/"+query, nil)}
	parseErr := v.r.ParseForm()
	s, err := v.searchFor("orders")
	err = cmp.Or(parseErr, err, s.runFor(&v1.TopicDescription{}, v.get("cursor"), time.Hour))
	if err != nil && !errors.Is(err, errInterrupted) {
		t.Fatal(err)
	}
	for _, r := range s.rows {
		positions = append(positions, fmt.Sprintf("%d:%d", *r.Partition, *r.Offset))
	}
	p = s.progress()
	if err == nil && p.Runs {
		t.Fatalf("%s: the page is incomplete", query)
	}
	return positions, p
}

func randomTopic(random *rand.Rand) *modelTopic {
	m := &modelTopic{random: random, partitions: make([][]*v1.Record, 1+random.IntN(7))}
	for p := range m.partitions {
		clock := modelEpoch + random.Int64N(3000)
		pace := []int64{1, 2, 10, 100}[random.IntN(4)] // 1 repeats a single timestamp
		disorder := []float64{0, 0, 0.01, 0.3}[random.IntN(4)]
		for range []int{0, 3, 60, 300, 1200}[random.IntN(5)] {
			clock += random.Int64N(pace)
			timestamp := clock
			if random.Float64() < disorder {
				timestamp = []int64{clock - random.Int64N(50), clock - 5000, clock + 5000, clock * 1000, 0}[random.IntN(5)]
			}
			m.add(p, timestamp, "abc"[:[]int{0, 1, 1, 1, 1, 1, 1, 1, 2, 2 + random.IntN(5)/4}[random.IntN(10)]])
			if random.IntN(20) == 0 {
				m.partitions[p] = append(m.partitions[p], nil)
			}
		}
	}
	return m
}

// The pages of a search are the consecutive parts of one list, whatever is appended or interrupted between them.
func TestSearchPagesMatchSortedModel(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		m := randomTopic(random)
		m.failures = []float64{0, 0.3}[random.IntN(2)]
		maybeTime := func(after int64) string {
			return []string{"", "", timetext.Format(time.UnixMilli(modelEpoch + after + random.Int64N(3000)))}[random.IntN(3)]
		}
		request := &v1.ReadRequest{Filter: "abc"[:random.IntN(4)], From: maybeTime(0), Until: maybeTime(3000)}
		if random.IntN(6) == 0 {
			request.Partitions = []int32{random.Int32N(int32(len(m.partitions)))}
		}
		order := []string{"newest", "oldest"}[random.IntN(2)]
		want := m.sorted(request, order)
		var got []string
		first := buildURL("", "filter", request.Filter, "from", request.From, "to", request.Until, "partition", ids(request.Partitions), "order", order)
		for query, requests := first, 0; query != ""; requests++ {
			rows, p := m.page(t, query)
			got = append(got, rows...)
			if len(got) > len(want) || !slices.Equal(got, want[:len(got)]) || requests > 1000 || (!p.Runs && p.Next != "" && len(got)%pageSize != 0) {
				t.Fatalf("seed %d, %s: request %d has the rows %q after %d others, want %.2000q", seed, first, requests, rows, len(got)-len(rows), fmt.Sprint(want[min(len(got)-len(rows), len(want)):]))
			}
			query = p.Next
			m.add(random.IntN(len(m.partitions)), modelEpoch+random.Int64N(20_000), "abc")
		}
		if len(got) != len(want) {
			t.Fatalf("seed %d, %s: %d rows, want %d", seed, first, len(got), len(want))
		}
	}
}

func TestPagesOfLargeTopicScanFewRecords(t *testing.T) {
	m := &modelTopic{random: rand.New(rand.NewPCG(0, 0)), partitions: make([][]*v1.Record, 6)}
	for i := range int64(100_000) {
		m.add([]int{0, 0, 0, 0, 1, 2}[i%6]+3*int(1-i/50_000), modelEpoch+i-m.random.Int64N(20), "")
	}
	for _, query := range []string{"?order=newest", "?order=oldest", "?from=" + url.QueryEscape(timetext.Format(time.UnixMilli(modelEpoch+9000)))} {
		for page := range 20 {
			m.scanned = 0
			rows, p := m.page(t, query)
			if len(rows) != pageSize || m.scanned > 15*pageSize {
				t.Fatalf("%s: page %d has %d rows, and has scanned %d records", query, page, len(rows), m.scanned)
			}
			query = p.Next
		}
	}
}

// Late records can follow any newer ones, so the first window must already show what precedes the end of a time range.
func TestSearchBeforeTimeHasProvisionalRowsAtOnce(t *testing.T) {
	m := &modelTopic{random: rand.New(rand.NewPCG(0, 0)), partitions: make([][]*v1.Record, 1)}
	for i := range int64(20_000) {
		m.add(0, modelEpoch+i, "")
	}
	server := connect.NewServer()
	v1.RegisterSearchServiceHandler(server, m)
	v := &visit{console: &console{Options{Server: server}}, r: httptest.NewRequest("GET", "/", nil)}
	s := v.newSearch(&v1.ReadRequest{Until: timetext.Format(time.UnixMilli(modelEpoch + 5000))}, pageSize)
	err := s.run(t.Context(), &v1.TopicDescription{}, "", func() error {
		if s.state.ScannedOffsets == 0 {
			return nil
		}
		return errInterrupted // after the first window
	})
	rows, _ := s.tableRows()
	if !errors.Is(err, errInterrupted) || len(rows) != 1+pageSize || !strings.HasPrefix(rows[0][0].Text, "Provisional") || rows[1][2].Text != "0:5000" {
		t.Errorf("%v: %.300s", err, fmt.Sprint(rows))
	}
}

func TestReversedRangeIsRejected(t *testing.T) {
	for query, reversed := range map[string]bool{
		"from=10m&to=1h": true, "from=2026-02-01&to=2026-01-31": true, "from=20&to=10": true,
		"from=1h&to=10m": false, "from=1h&to=1h": false, "from=10&to=10": false, "from=-5&to=1h": false, "from=1h&to=10": false,
		"from=latest&to=1h": false, "from=20": false, "from=1h": false, "to=1h": false,
	} {
		v := &visit{r: &http.Request{}}
		v.r.Form, _ = url.ParseQuery(query)
		if _, err := v.selection("orders"); (err != nil) != reversed {
			t.Errorf("%s: %v", query, err)
		}
	}
}

func TestStatusDoesNotTakeOffsetsForRecords(t *testing.T) {
	m := &modelTopic{random: rand.New(rand.NewPCG(0, 0)), partitions: [][]*v1.Record{make([]*v1.Record, 850)}}
	for i := range int64(150) {
		m.add(0, modelEpoch+i, "")
	}
	_, first := m.page(t, "")
	if _, last := m.page(t, first.Next); first.Text != "Newest 100 of up to 1,000 records" || last.Text != "150 records" {
		t.Errorf("the pages of a compacted topic say %q and %q", first.Text, last.Text)
	}
}

func TestWarningDoesNotTakeFirstGapForAll(t *testing.T) {
	var c caveats
	for i, gap := range []*v1.SkippedOffsets{{Message: "first"}, nil, {Message: "second"}, nil} {
		c.note(&v1.ReadProgress{Skipped: gap})
		if got := c.warning(); !strings.Contains(got, "first") || strings.Contains(got, "Further") != (i >= 2) {
			t.Errorf("after message %d: %s", i, got)
		}
	}
}
