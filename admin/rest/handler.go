package rest

import (
	"bytes"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/proto"

	"github.com/streambus/streambus/admin/api"
	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/kafkaproto"
)

// handler serves one route.
type handler struct {
	*route
	spec   connect.Spec
	server *connect.Server
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if len(r.URL.RawQuery)+len(r.URL.Path) > maxQuery {
		writeError(w, invalid("the path and the query are longer than %d bytes: use the body", maxQuery))
		return
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		writeError(w, invalid("malformed query: %v", err))
		return
	}
	if h.spec.StreamType != connect.StreamTypeUnary {
		h.serveStream(w, r, query)
		return
	}
	call := &call{h: h, r: r, query: query}
	if err := h.server.Call(r.Context(), h.spec.Procedure, nil, call); err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, http.StatusOK, append(api.AppendJSON(nil, call.response), '\n'))
}

// call is a connect.ServerStream with one request and one response.
type call struct {
	h        *handler
	r        *http.Request
	query    url.Values
	read     bool
	response proto.Message
}

// Receive implements connect.ServerStream.
func (c *call) Receive(msg any) error {
	if c.read {
		return io.EOF
	}
	c.read = true
	m := msg.(proto.Message)
	var body []byte
	if c.h.method != http.MethodGet {
		var err error
		if body, err = io.ReadAll(io.LimitReader(c.r.Body, MostBytes+1)); err != nil {
			return invalid("reading the body: %v", err)
		}
		if len(body) > MostBytes {
			return kafkaproto.ErrMessageTooLarge.With("the body is larger than %d bytes", MostBytes)
		}
	}
	if produce, ok := m.(*v1.ProduceRequest); ok && c.h.body == valueBody {
		return c.h.record(produce, c.r, c.query, body)
	}
	if c.h.body == noBody {
		// Ignoring a body would drop its filters, or its dryRun.
		if !slices.Contains([]string{"", "{}", "null"}, string(bytes.TrimSpace(body))) {
			return invalid("%s %s takes no body: pass the fields in the query string", c.h.method, c.h.path)
		}
		body = nil
	}
	if len(body) > 0 {
		if err := decode(c.r, body, m); err != nil {
			return err
		}
	}
	if err := c.h.fields(m, c.r, c.query); err != nil {
		return err
	}
	return checkEmptySelectors(m, c.query, body)
}

// decode reads JSON into a message, if the request's budget has capacity for the result.
func decode(r *http.Request, data []byte, m proto.Message) error {
	if err := budget.Of(r.Context()).Decode(len(data), budget.JSONElements(data, budget.MaxDepth)); err != nil {
		return err
	}
	if err := api.ReadJSON(data, m); err != nil {
		return invalid("%v", err)
	}
	return nil
}

// record makes a request to write one record. The body is its value, and the query has its other fields.
func (h *handler) record(m *v1.ProduceRequest, r *http.Request, query url.Values, value []byte) error {
	if query.Has("value") && len(value) > 0 {
		return invalid("value: given both in the query and as the body")
	}
	record := &v1.Record{Value: append([]byte{}, value...)}
	for _, header := range query["header"] {
		name, value, ok := strings.Cut(header, "=")
		if !ok {
			return invalid("header: %.60q is not name=value", header)
		}
		record.Headers = append(record.Headers, &v1.Header{Key: []byte(name), Value: []byte(value)})
	}
	query.Del("header")
	m.Records = []*v1.Record{record}
	return h.fields(record, r, query)
}

// fields sets message fields from the path and query parameters.
func (h *handler) fields(m proto.Message, r *http.Request, query url.Values) error {
	for name, values := range query {
		if err := api.SetField(m, name, values); err != nil {
			return invalid("%v", err)
		}
	}
	for _, name := range h.inPath() {
		f := m.ProtoReflect().Descriptor().Fields().ByJSONName(name)
		if !f.IsList() && m.ProtoReflect().Has(f) {
			return invalid("%s is already set in the path", name)
		}
		if err := api.SetField(m, name, []string{r.PathValue(name)}); err != nil {
			return invalid("%v", err)
		}
	}
	return nil
}

// inPath returns the names of a route's path parameters.
func (r *route) inPath() (names []string) {
	for part := range strings.SplitSeq(r.path, "/") {
		if name, ok := strings.CutPrefix(part, "{"); ok {
			names = append(names, strings.TrimSuffix(name, "}"))
		}
	}
	return names
}

// SendHeaders implements connect.ServerStream.
func (c *call) SendHeaders() error { return nil }

// Send implements connect.ServerStream.
func (c *call) Send(msg any) error {
	c.response = msg.(proto.Message)
	if acks, ok := msg.(*v1.ProduceResponse); ok && c.h.body == valueBody {
		c.response = acks.Records[0]
	}
	return nil
}

func invalid(format string, args ...any) error {
	return kafkaproto.ErrInvalidRequest.With(format, args...)
}

// statuses maps RPC error codes to HTTP statuses.
var statuses = map[connect.Code]int{
	connect.CodeInvalidArgument: http.StatusBadRequest, connect.CodeOutOfRange: http.StatusBadRequest, connect.CodeUnauthenticated: http.StatusUnauthorized,
	connect.CodePermissionDenied: http.StatusForbidden, connect.CodeNotFound: http.StatusNotFound, connect.CodeAlreadyExists: http.StatusConflict,
	connect.CodeFailedPrecondition: http.StatusConflict, connect.CodeResourceExhausted: http.StatusTooManyRequests, connect.CodeUnimplemented: http.StatusNotImplemented,
	connect.CodeUnavailable: http.StatusServiceUnavailable, connect.CodeDeadlineExceeded: http.StatusGatewayTimeout,
}

// writeError writes an error response: {"error":{"name":...,"number":...,"retriable":...,"message":...}}.
func writeError(w http.ResponseWriter, err error) {
	e := rpc.Error(err)
	status := Status(e)
	if status == http.StatusUnauthorized && w.Header().Get("WWW-Authenticate") == "" {
		w.Header().Set("WWW-Authenticate", `Basic realm="StreamBus", charset="UTF-8"`)
	}
	writeJSON(w, status, appendError(nil, rpc.DetailOf(e)))
}

// Status returns HTTP's status for an error that rpc.Error has made.
func Status(e *connect.Error) int {
	if rpc.DetailOf(e).Number == int32(kafkaproto.ErrMessageTooLarge.Num) {
		return http.StatusRequestEntityTooLarge
	}
	if status, ok := statuses[e.Code()]; ok {
		return status
	}
	return http.StatusInternalServerError
}

func appendError(dst []byte, detail *v1.Error) []byte {
	return append(api.AppendJSON(append(dst, `{"error":`...), detail), "}\n"...)
}

func writeJSON(w http.ResponseWriter, status int, body []byte) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(body)
}
