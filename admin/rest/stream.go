package rest

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streambus/streambus/admin/api"
	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/kafkaproto"
)

// stream is a connect.ServerStream whose responses are lines of JSON, or server-sent events if the client accepts them. An error after the
// first response is sent as the last line, or as an event named error.
type stream struct {
	h      *handler
	r      *http.Request
	query  url.Values
	lines  *bufio.Reader
	first  bool // nothing was received yet
	events bool
	info   connect.CallInfo
	// unfinished is set while the body is an export whose last progress line is not its end.
	unfinished bool
	exported   bool // the body has a progress line

	mu         sync.Mutex // responses may come from several goroutines
	w          http.ResponseWriter
	out        *bufio.Writer
	status     int  // 0: 200
	headerSent bool // the status was sent
	buf        []byte
	read       readState
	produce    produceState
}

const outBuffer = 32 << 10

func (h *handler) serveStream(w http.ResponseWriter, r *http.Request, query url.Values) {
	// A client may still send while it reads.
	if h.body != noBody && r.ProtoMajor == 1 {
		_ = http.NewResponseController(w).EnableFullDuplex()
		// If a call returns before it has read the whole body, net/http continues reading in the background, and would do so during the
		// next request of this connection.
		w.Header().Set("Connection", "close")
	}
	s := &stream{
		h: h, r: r, query: query, lines: bufio.NewReader(r.Body), first: true, w: w, out: bufio.NewWriterSize(w, outBuffer),
		events: strings.Contains(r.Header.Get("Accept"), "text/event-stream"),
	}
	budget.Of(r.Context()).Yield()
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	s.produce.cancel = cancel
	err := h.server.Call(rpc.WithFlush(ctx, s.flush), h.spec.Procedure, &s.info, s)
	if s.read.finished {
		w.WriteHeader(http.StatusNoContent) // only this stops an EventSource without an error
		return
	}
	err = s.endProduce(err)
	if err != nil && !s.headerSent {
		writeError(w, err)
		return
	}
	if err != nil {
		s.sendError(err)
	}
	_ = s.flush()
}

// Receive implements connect.ServerStream.
func (s *stream) Receive(msg any) error {
	m := msg.(proto.Message)
	begin := s.first
	s.first = false
	if begin && (s.h.body == noBody || s.h.body == laterBody) {
		if err := s.h.fields(m, s.r, s.query); err != nil {
			return err
		}
		switch req := m.(type) {
		case *v1.ConsumeRequest:
			return s.completeConsume(req)
		case *v1.ReadRequest:
			return s.completeRead(req)
		}
		return nil
	}
	if s.h.body == noBody {
		return io.EOF
	}
	if s.h.body == laterBody {
		return s.receiveLine(m)
	}
	return s.noteReceived(s.receiveLine(m))
}

// receiveLine reads the next message of the body.
func (s *stream) receiveLine(m proto.Message) error {
	for {
		line, err := s.readLine()
		if errors.Is(err, io.EOF) && s.unfinished {
			return invalid("the export is incomplete: its last progress line does not have \"done\":true")
		}
		if err != nil {
			return err
		}
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		if s.h.body == lineBody && bytes.HasPrefix(line, []byte(`{"progress":`)) {
			if err := s.noteProgress(line); err != nil {
				return err
			}
			continue
		}
		if err := decode(s.r, line, m); err != nil {
			return err
		}
		if s.h.body == laterBody {
			return nil
		}
		return s.defaults(m, line)
	}
}

// noteProgress reads a progress line of an export that is being imported.
func (s *stream) noteProgress(line []byte) error {
	defer budget.Of(s.r.Context()).NextMessage()
	var m v1.ReadResponse
	err := decode(s.r, line, &m)
	s.unfinished = !m.Progress.GetDone()
	s.exported = true
	return err
}

// readLine returns the next line, which is valid until the next call. Unlike bufio.Scanner, it keeps no buffer of the longest line.
func (s *stream) readLine() ([]byte, error) {
	var line []byte
	for {
		part, err := s.lines.ReadSlice('\n')
		if err == nil && line == nil {
			return part, nil
		}
		line = append(line, part...)
		switch {
		case len(line) > MostBytes:
			return nil, kafkaproto.ErrMessageTooLarge.With("a line is longer than %d bytes", MostBytes)
		case errors.Is(err, io.EOF) && len(line) > 0:
			return line, nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return line, err
		}
	}
}

// completeConsume applies the HTTP-specific rules to the first request of a consumer.
func (s *stream) completeConsume(req *v1.ConsumeRequest) error {
	if id := s.r.Header.Get("Last-Event-ID"); id != "" { // a client that reconnects repeats its first URL
		req.Cursor = id
	}
	if s.h.body == noBody && s.r.ContentLength != 0 {
		return invalid("%s %s takes no body: pass the fields in the query string", s.h.method, s.h.path)
	}
	if req.Delivery == "acknowledged" && s.r.ContentLength == 0 {
		return invalid(`delivery "acknowledged" needs a request body that stays open: use the delivery "cursor"`)
	}
	return nil
}

// defaults sets the fields of the query that a line doesn't have. The query's topic also replaces that of records that were read from
// another one, which have an offset. For other lines, it is not clear which of two topics is meant.
func (s *stream) defaults(m proto.Message, line []byte) error {
	topic := m.ProtoReflect().Descriptor().Fields().ByName("topic")
	if named, own := s.query.Get("topic"), m.ProtoReflect().Get(topic).String(); named != "" && own != "" && named != own {
		if !bytes.Contains(line, []byte(`"offset":`)) {
			return invalid("topic: the query has %.60q and a line has %.60q: name it in only one of them", named, own)
		}
		m.ProtoReflect().Clear(topic)
	}
	missing := url.Values{}
	for name, values := range s.query {
		f := m.ProtoReflect().Descriptor().Fields().ByJSONName(name)
		if f == nil || !m.ProtoReflect().Has(f) {
			missing[name] = values
		}
	}
	return s.h.fields(m, s.r, missing)
}

// SendHeaders implements connect.ServerStream.
func (s *stream) SendHeaders() error { return s.flush() }

// Send implements connect.ServerStream.
func (s *stream) Send(msg any) error {
	m := msg.(proto.Message).ProtoReflect()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.withholdsStatus() {
		return s.acknowledgeFirst(m.Interface())
	}
	if s.h.line == "" {
		return s.write("", m.Interface())
	}
	var err error
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		event := f.JSONName()
		if event == s.h.line {
			event = ""
		}
		switch read, isRead := msg.(interface{ GetProgress() *v1.ReadProgress }); {
		case f.Message() == nil: // a cursor
			err = s.writeCursor(v.String(), m.Interface())
		case isRead && event != "":
			err = s.writeProgress(read.GetProgress(), m.Interface())
		case event == "" || s.events:
			s.writeRecordID(v.Message().Interface())
			err = s.write(event, v.Message().Interface())
		default:
			err = s.write("", m.Interface())
		}
		return err == nil
	})
	return err
}

// writeCursor writes a consumer's cursor. The caller holds mu.
func (s *stream) writeCursor(cursor string, m proto.Message) error {
	if s.events {
		s.writeID(cursor)
	}
	return s.write("cursor", m)
}

// writeID begins an event with the field that a client presents as Last-Event-ID. The caller holds mu.
func (s *stream) writeID(id string) {
	s.begin()
	_, _ = s.out.WriteString("id: " + id + "\n") // the next write reports an error
}

// write writes a line, or an event that may have a name. The caller holds mu.
func (s *stream) write(event string, m proto.Message) error {
	s.begin()
	s.buf = s.buf[:0]
	if s.events {
		if event != "" {
			s.buf = append(append(append(s.buf, "event: "...), event...), '\n')
		}
		s.buf = append(s.buf, "data: "...)
	}
	s.buf = append(api.AppendJSON(s.buf, m), '\n')
	if s.events {
		s.buf = append(s.buf, '\n')
	}
	_, err := s.out.Write(s.buf)
	if cap(s.buf) > 2*outBuffer { // an idle stream is not charged for it
		s.buf = nil
	}
	return err
}

func (s *stream) begin() {
	if s.headerSent {
		return
	}
	s.headerSent = true
	kind := "application/x-ndjson"
	if s.events {
		kind = "text/event-stream"
	}
	s.w.Header().Set("Content-Type", kind)
	s.w.Header().Set("Cache-Control", "no-store")
	for name, values := range s.info.ResponseHeader().All() {
		s.w.Header()[http.CanonicalHeaderKey(name)] = values
	}
	s.w.WriteHeader(cmp.Or(s.status, http.StatusOK))
}

func (s *stream) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.withholdsStatus() {
		return nil
	}
	return s.flushLocked()
}

func (s *stream) flushLocked() error {
	s.begin()
	if err := s.out.Flush(); err != nil {
		return err
	}
	return http.NewResponseController(s.w).Flush()
}

func (s *stream) sendError(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := rpc.Error(err)
	if s.events {
		_, _ = s.out.WriteString("event: error\ndata: ")
	}
	_, _ = s.out.Write(appendError(nil, rpc.DetailOf(e)))
	if s.events {
		_ = s.out.WriteByte('\n')
	}
}
