package ui

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"connectrpc.com/connect/v2"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/readcursor"
	"github.com/streambus/streambus/admin/rpc"
)

// updateInterval is how often the script receives rows. Rendering each record on arrival would saturate the browser.
const updateInterval = 250 * time.Millisecond

// leaderCheckInterval is how often a live tail looks for offline partitions.
const leaderCheckInterval = 5 * time.Second

// followedRows limits the rows that the script receives per interval; more would scroll away before the user could read them. If
// consecutive intervals exceed it, the limit is floodRows, about one screen, because rendering more would make the page unresponsive.
const (
	followedRows = 100
	floodRows    = 20
)

// update is an event for the script of the page.
type update struct {
	Rows   string `json:"rows"`  // HTML
	Count  int    `json:"count"` // of the rows
	Below  bool   `json:"below"` // the rows belong below the others
	Flood  bool   `json:"flood"` // see floodRows
	Text   string `json:"text"`
	Share  int    `json:"share"`
	At     string `json:"at"`               // the remaining offset ranges
	Cursor string `json:"cursor,omitempty"` // resumes a live tail
	State  string `json:"state"`            // runs, full or done

	counts
	Warning string `json:"warning,omitempty"`
}

// streamRecords continues the search of a page, or follows the topic, and sends rows as server-sent events.
func streamRecords(v *visit) error {
	topic := v.topic()
	s, request, err := v.searchFor(&v1.TopicDescription{Name: topic})
	if err != nil {
		return err
	}
	s.selectable = v.allowed().withAnyTopic("WRITE")
	var before counts
	before.Looked, _ = strconv.ParseInt(v.get("looked"), 10, 64)
	before.Undecoded, _ = strconv.ParseInt(v.get("undecoded"), 10, 64)
	before.Found, _ = strconv.ParseInt(v.get("found"), 10, 64)
	if request.Follow = v.get("follow") != ""; request.Follow {
		s.newest, s.backward, s.maxRecords = true, false, followedRows
		request.Cursor = v.get("cursor")
		if len(request.Ranges) == 0 {
			request.From = "latest"
		}
	}
	v.w.Header().Set("Content-Type", "text/event-stream")
	v.streamed = true
	sent := time.Now()
	leaders := leaderCheck{v: v, request: request}
	defer leaders.calls.wait()
	send := func(state string) error {
		sent = time.Now()
		u := s.update(v.r.Context(), state, request.Follow, before)
		if request.Follow {
			u.Text += leaders.notice()
		}
		return sendEvent(v.w, "", u)
	}
	flush := func() error {
		if time.Since(sent) < updateInterval || s.initial == nil {
			return nil
		}
		return send("runs")
	}
	s.onUpdate = flush
	if s.backward && !request.Follow {
		s.onUpdate = func() error { return send("runs") }
		err = v.runBackward(v.r.Context(), s, &v1.TopicDescription{})
	} else {
		err = v.Server.Call(rpc.WithFlush(v.r.Context(), flush), v1.RecordServiceReadProcedure, nil, s)
	}
	switch {
	case s.full:
		return send("full")
	case err != nil && rpc.Error(err).Code() == connect.CodeUnavailable: // the script reconnects
		return sendEvent(v.w, "error", rpc.Error(err).Error())
	case err != nil:
		return sendEvent(v.w, "problem", rpc.Error(err).Error())
	}
	return send("done")
}

// leaderCheck repeats offlineNotice in the background, so that slow metadata does not hold back the records of healthy partitions.
type leaderCheck struct {
	v       *visit
	request *v1.ReadRequest
	calls   callGroup
	pending chan string // nil between two checks
	last    string
	checked time.Time
}

// notice returns the result of the last check, and starts the next one when it is due.
func (c *leaderCheck) notice() string {
	select {
	case c.last = <-c.pending:
		c.pending = nil
		c.checked = time.Now()
	default:
	}
	if c.pending == nil && time.Since(c.checked) >= leaderCheckInterval {
		result := make(chan string, 1)
		c.pending = result
		c.calls.start(func() { result <- c.v.offlineNotice(c.request) })
	}
	return c.last
}

// offlineNotice returns an addition to the status of a live tail, or "" if all its partitions have a leader.
func (v *visit) offlineNotice(request *v1.ReadRequest) string {
	topics, _, err := v.lookUpTopics(request.Topic)
	if err != nil {
		return " · cannot check for offline partitions: " + errorText(err)
	}
	var offline []int32
	for _, p := range topics[request.Topic].GetPartitions() {
		if p.Leader < 0 && (len(request.Partitions) == 0 || slices.Contains(request.Partitions, p.Partition)) {
			offline = append(offline, p.Partition)
		}
	}
	if len(offline) == 0 {
		return ""
	}
	return " · waiting for offline partitions: " + shortened(ids(offline), shortValue)
}

// update takes the rows that a search has found since the last one. before has the totals of its earlier requests.
func (s *search) update(ctx context.Context, state string, follows bool, before counts) update {
	if !s.backward {
		s.sortAndTrim()
	}
	u := update{Text: s.summary(before.Looked, before.Found), Share: s.percentScanned(before.Looked), At: s.encodeRanges(s.remaining), State: state, Below: s.backward && !follows}
	u.counts = s.total(before)
	u.Warning = s.warning(before.Undecoded)
	if follows {
		u.Text = "Live tail: " + plural(int(u.Found), "new record")
		u.Share = 100
		u.Cursor = s.advancedCursor()
		if s.dropped > 0 {
			u.Text += " · showing only the newest"
		}
		if u.Flood = s.flooded && s.dropped > 0; u.Flood {
			s.records = s.records[:floodRows]
		}
		s.flooded, s.dropped = s.dropped > 0, 0
	}
	if u.Count = len(s.records); u.Count > 0 {
		var text bytes.Buffer
		rows, _ := s.rows(ctx)
		_ = pageTemplate.ExecuteTemplate(&text, "rows", rows) // writes to a buffer cannot fail
		u.Rows = text.String()
	}
	s.records = s.records[:0]
	return u
}

// advancedCursor returns the position of a live tail after the records that it has received. The script keeps the counts.
func (s *search) advancedCursor() string {
	last, err := readcursor.Parse(s.cursor)
	if err != nil {
		return "" // there was no progress message yet
	}
	cursor := readcursor.Cursor{Topic: last.Topic, Fixed: last.Fixed, Ranges: ranges{}}
	for p, span := range s.remaining {
		cursor.Advance(p, span.Start, 0)
	}
	return cursor.String()
}

// sendEvent sends a server-sent event with a message in JSON.
func sendEvent(w http.ResponseWriter, name string, message any) error {
	var data bytes.Buffer
	in := json.NewEncoder(&data)
	in.SetEscapeHTML(false) // the JSON is not embedded in HTML, and escapes would enlarge it
	if err := in.Encode(message); err != nil {
		return err
	}
	if name != "" {
		name = "event: " + name + "\n"
	}
	if _, err := fmt.Fprintf(w, "%sdata: %s\n", name, data.Bytes()); err != nil {
		return err
	}
	return http.NewResponseController(w).Flush()
}
