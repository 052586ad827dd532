package ui

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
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
	progress
	Rows    string `json:"rows"`    // HTML
	Count   int    `json:"count"`   // of a live tail's rows
	Omitted int    `json:"omitted"` // its matches that are not among them
	Flood   bool   `json:"flood"`   // see floodRows
}

// streamRecords continues the search of a page, or follows the topic, and sends rows as server-sent events.
func streamRecords(v *visit) error {
	s, err := v.searchFor(v.topic())
	if err != nil {
		return err
	}
	s.selectable = v.allowed().withAnyTopic("WRITE")
	v.w.Header().Set("Content-Type", "text/event-stream")
	v.streamed = true
	if v.get("follow") != "" {
		err = s.follow(v.r.Context())
	} else {
		err = s.stream(v.r.Context())
	}
	switch {
	case err == nil:
		return nil
	case rpc.Error(err).Code() == connect.CodeUnavailable: // the script reconnects
		return sendEvent(v.w, "error", rpc.Error(err).Error())
	}
	return sendEvent(v.w, "problem", rpc.Error(err).Error())
}

func (s *search) stream(ctx context.Context) error {
	t, err := s.v.describeTopic(s.selection.Topic)
	if err != nil {
		return err
	}
	var sent time.Time
	begun := false
	send := func() error {
		sent = time.Now()
		return s.send(update{progress: s.progress()})
	}
	err = s.run(ctx, t, s.v.get("cursor"), func() error {
		if !begun { // an update without rows would clear the provisional ones of the page
			begun = true
			return nil
		}
		if time.Since(sent) < updateInterval {
			return nil
		}
		return send()
	})
	if s.state == nil {
		return err
	}
	return cmp.Or(err, send())
}

// send adds the rows since the last update, and the provisional ones.
func (s *search) send(u update) error {
	var text bytes.Buffer
	rows, _ := s.tableRows()
	_ = pageTemplate.ExecuteTemplate(&text, "rows", rows) // writes to a buffer cannot fail
	u.Rows = text.String()
	s.rows = nil
	return sendEvent(s.v.w, "", u)
}

// liveTail sends the newest matches of each interval, and counts the others.
type liveTail struct {
	scan
	list     *search
	cursor   *readcursor.Cursor // of the last progress message
	found    int64              // before this interval
	received int                // in this interval
	flooded  bool               // the previous interval omitted records
	sent     time.Time
	leaders  leaderCheck
}

func (s *search) follow(ctx context.Context) error {
	r := s.selection
	request := &v1.ReadRequest{
		Topic: r.Topic, Partitions: r.Partitions, Filter: r.Filter, ReadCommitted: r.ReadCommitted, From: "latest", Cursor: s.v.get("cursor"), Follow: true, Announce: true,
	}
	s.ctx = ctx
	t := &liveTail{list: s, sent: time.Now(), leaders: leaderCheck{v: s.v, request: request}}
	t.request = request
	defer t.leaders.calls.wait()
	return s.v.Server.Call(rpc.WithFlush(ctx, t.flush), v1.RecordServiceReadProcedure, nil, t)
}

// Send implements connect.ServerStream.
func (t *liveTail) Send(msg any) (err error) {
	m := msg.(*v1.ReadResponse)
	if m.Progress == nil {
		t.received++
		t.advance(m.Record)
		t.admit(m.Record)
		return nil
	}
	first := t.cursor == nil
	t.applyProgress(m.Progress)
	t.cursor, err = readcursor.Parse(m.Progress.Cursor)
	if err != nil {
		return err
	}
	if first {
		t.found = m.Progress.Found
	}
	if first && t.cursor.Fixed { // the tail does not wait for the other partitions
		t.leaders.request = &v1.ReadRequest{Topic: t.list.selection.Topic, Partitions: slices.Collect(maps.Keys(t.cursor.Ranges))}
	}
	return t.flush()
}

// admit keeps a record if it is among the newest of this interval.
func (t *liveTail) admit(record *v1.Record) {
	at, _ := slices.BinarySearchFunc(t.list.candidates, record, func(a row, b *v1.Record) int {
		return cmp.Or(cmp.Compare(b.GetTimestamp(), a.GetTimestamp()), cmp.Compare(a.GetPartition(), b.GetPartition()), cmp.Compare(b.GetOffset(), a.GetOffset()))
	})
	if at < followedRows {
		t.list.insert(record, at, followedRows)
	}
}

func (t *liveTail) flush() error {
	if time.Since(t.sent) < updateInterval || t.cursor == nil {
		return nil
	}
	t.sent = time.Now()
	t.found += int64(t.received)
	s := t.list
	s.rows, s.candidates = s.candidates, nil
	u := update{Flood: t.flooded && t.received > followedRows}
	if u.Flood {
		s.rows = s.rows[:floodRows]
	}
	u.Count = len(s.rows)
	u.Omitted = t.received - u.Count
	t.flooded = u.Omitted > 0
	t.received = 0
	next := readcursor.Cursor{Topic: t.cursor.Topic, Fixed: t.cursor.Fixed, Found: t.found, Ranges: ranges{}}
	for p, span := range t.remaining {
		next.Advance(p, span.Start, 0)
	}
	u.progress = progress{
		Text: "Live tail: " + plural(int(t.found), "new record") + t.leaders.notice(), Share: 100, Runs: true,
		Next: s.listQuery(next.String(), "follow", "true"), Warning: t.warning(),
	}
	if next.Fixed {
		u.Text += withoutOffline
	}
	return s.send(u)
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
