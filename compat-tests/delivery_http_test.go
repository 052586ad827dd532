package compat

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The adapters of the HTTP API and the console.

// dialUntil returns a dial function whose connections break when ctx ends.
func dialUntil(ctx context.Context) func(context.Context, string, string) (net.Conn, error) {
	return func(_ context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err == nil {
			context.AfterFunc(ctx, func() { conn.Close() })
		}
		return conn, err
	}
}

// sendOnce sends a request on a new connection, so that net/http never repeats it. It follows no redirect.
func sendOnce(ctx context.Context, method, url, body string, header http.Header) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	if header != nil {
		req.Header = header
	}
	return (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
}

// apiLine is any response or line of the record endpoints.
type apiLine struct {
	Number    int
	Partition int32
	Offset    *int64
	Value     string
	Error     *deliveryError
	Records   []apiLine

	Cursor            string
	Assigned, Revoked struct{ Offsets []apiLine }
	Skipped           *struct {
		Partition int32
		From, To  int64
		Reason    string
	}
}

// eachAPILine decodes a response, as JSON values or as server-sent events. It returns the error that ends the response, if any.
func eachAPILine(resp *http.Response, handle func(apiLine)) error {
	defer resp.Body.Close()
	decoder := json.NewDecoder(resp.Body)
	next := func(line *apiLine) error { return decoder.Decode(line) }
	if resp.Header.Get("Content-Type") == "text/event-stream" {
		events := bufio.NewReader(resp.Body)
		next = func(line *apiLine) error { return readServerSentEvent(events, line) }
	}
	for {
		var line apiLine
		switch err := next(&line); {
		case errors.Is(err, io.EOF) && resp.StatusCode == http.StatusOK:
			return nil
		case err != nil:
			return fmt.Errorf("%s: %w", resp.Status, err)
		case line.Error != nil && line.Offset == nil:
			return line.Error
		}
		handle(line)
	}
}

// readServerSentEvent takes the cursor from the event's id, as a browser does.
func readServerSentEvent(events *bufio.Reader, line *apiLine) error {
	event := map[string]string{}
	for {
		text, err := events.ReadString('\n')
		if err != nil {
			return err
		}
		if text == "\n" && event["data"] != "" {
			break
		}
		name, value, _ := strings.Cut(strings.TrimSuffix(text, "\n"), ": ")
		event[name] = value
	}
	data := event["data"]
	switch name := event["event"]; {
	case name == "cursor":
		data = "{}"
	case name != "" && !strings.HasPrefix(data, `{"`+name+`":`):
		data = fmt.Sprintf("{%q:%s}", name, data)
	}
	line.Cursor = event["id"]
	return json.Unmarshal([]byte(data), line)
}

// postRecords sends a produce request to the HTTP API.
func postRecords(ctx context.Context, r *produceCall, path, body string) error {
	resp, err := sendOnce(ctx, http.MethodPost, "http://"+r.node.admin+path, body, nil)
	if err != nil {
		return err
	}
	return eachAPILine(resp, func(line apiLine) {
		for _, ack := range append(line.Records, line) {
			if ack.Error != nil {
				r.fail(ack.Number, ack.Error)
			} else if ack.Offset != nil {
				r.acknowledge(ack.Number, ack.Partition, *ack.Offset)
			}
		}
	})
}

func produceByHTTP(ctx context.Context, r *produceCall) error {
	path := "/v1/topics/" + r.topic + "/records"
	if key := r.records[0].key; key != "" {
		path += "?key=" + url.QueryEscape(key)
	}
	return postRecords(ctx, r, path, r.records[0].value)
}

func (r outgoingRecord) asJSON() fields {
	if r.key == "" {
		return fields{"value": r.value}
	}
	return fields{"key": r.key, "value": r.value}
}

func produceByHTTPLines(ctx context.Context, r *produceCall) error {
	var body bytes.Buffer
	for _, record := range r.records {
		if err := json.NewEncoder(&body).Encode(record.asJSON()); err != nil {
			return err
		}
	}
	return postRecords(ctx, r, "/v1/records?topic="+r.topic, body.String())
}

var (
	recordPagePath = regexp.MustCompile(`/(\d+)/(\d+)$`)
	kafkaErrorName = regexp.MustCompile(`[A-Z]+(_[A-Z]+)+`)
)

// produceByConsole submits the form, which redirects to the page of the new record.
func produceByConsole(ctx context.Context, r *produceCall) error {
	form := url.Values{"key": {r.records[0].key}, "value": {r.records[0].value}}
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	resp, err := sendOnce(ctx, http.MethodPost, "http://"+r.node.admin+"/topics/"+r.topic, form.Encode(), header)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if match := recordPagePath.FindStringSubmatch(resp.Header.Get("Location")); match != nil {
		partition, _ := strconv.ParseInt(match[1], 10, 32)
		offset, _ := strconv.ParseInt(match[2], 10, 64)
		r.acknowledge(0, int32(partition), offset)
		return nil
	}
	page, _ := io.ReadAll(resp.Body)
	return &deliveryError{Name: string(kafkaErrorName.Find(page)), Message: resp.Status, Retriable: resp.StatusCode != http.StatusBadRequest}
}

// consumeResponse sends one request to any node, and passes the response to the application. Leaving breaks the connection, since HTTP has
// no request for it.
func consumeResponse(m *deliveryMember, query url.Values, header http.Header, after func(apiLine)) error {
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	go func() {
		select {
		case <-m.leaving:
			cancel()
		case <-ctx.Done():
		}
	}()
	query.Set("topics", m.topic)
	query.Set("from", m.from)
	resp, err := sendOnce(ctx, http.MethodPost, "http://"+m.pickNode().admin+"/v1/groups/"+m.group+"/records?"+query.Encode(), "", header)
	if err == nil {
		err = eachAPILine(resp, func(line apiLine) {
			if ctx.Err() == nil {
				handleAPILine(m, line)
				after(line)
			}
		})
	}
	if ctx.Err() != nil {
		return errDisconnected
	}
	return err
}

func handleAPILine(m *deliveryMember, line apiLine) {
	if line.Offset != nil {
		m.process(line.Partition, *line.Offset, line.Value)
	}
	for kind, offsets := range map[deliveryKind][]apiLine{memberAssigned: line.Assigned.Offsets, memberRevoked: line.Revoked.Offsets} {
		for _, o := range offsets {
			m.record(deliveryEvent{kind: kind, partition: o.Partition, offset: *cmp.Or(o.Offset, new(int64))})
		}
	}
	if s := line.Skipped; s != nil {
		m.skipped(s.Partition, s.From, s.To, s.Reason)
	}
}

// consumeWithCursor presents the last processed cursor in each request: as a parameter, or as Last-Event-ID if it reads events.
func consumeWithCursor(events bool) func(*deliveryMember) error {
	return func(m *deliveryMember) error {
		for {
			query := url.Values{"delivery": {"cursor"}, "window": {strconv.Itoa(deliveryWindow)}, "ackTimeoutSeconds": {strconv.Itoa(deliveryTimeoutSeconds)}}
			header := http.Header{}
			if events {
				header.Set("Accept", "text/event-stream")
			}
			if *m.cursor != "" && events {
				header.Set("Last-Event-ID", *m.cursor)
			} else if *m.cursor != "" {
				query.Set("cursor", *m.cursor)
			}
			var firstRecord time.Time
			err := consumeResponse(m, query, header, func(line apiLine) {
				if line.Offset != nil && firstRecord.IsZero() {
					firstRecord = time.Now()
				}
				if line.Cursor != "" && m.ctx.Err() == nil {
					m.confirm()
					*m.cursor = line.Cursor
				}
			})
			if err != nil {
				return err
			}
			// The server gets the confirmation only now. It may have kept the response open for five seconds.
			m.noteDelay(firstRecord, maxConfirmDelay*3/2)
		}
	}
}

// consumeWithoutCursor cannot confirm to the server. The history counts a record as confirmed once it is processed.
func consumeWithoutCursor(m *deliveryMember) error {
	query := url.Values{"delivery": {"at-most-once"}}
	if m.instanceID != "" {
		query.Set("instanceId", m.instanceID)
	}
	return cmp.Or(consumeResponse(m, query, nil, func(apiLine) { m.confirm() }), io.EOF)
}
