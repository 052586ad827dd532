package proxy

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/streambus/streambus/admin/internal/budget"
)

// response is the result of a handler that chooses its status or content type.
type response struct {
	status      int
	contentType string
	body        any
	// sent, if not nil, receives whether the whole response was written to the connection. It must have a buffer.
	sent chan<- bool
}

// respond writes the result of a handler.
func respond(w http.ResponseWriter, r *http.Request, body any, err error) {
	if err != nil {
		f := failureOf(cmp.Or(budget.Of(r.Context()).Failure(), err))
		body = &response{status: f.status, contentType: plainType, body: f}
	}
	if body == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	resp, ok := body.(*response)
	if !ok {
		resp = &response{status: http.StatusOK, contentType: plainType, body: body}
	}
	if resp.sent == nil {
		resp.write(w)
		return
	}
	sent := false
	defer func() { resp.sent <- sent }()
	if r.Context().Err() != nil { // a write can still succeed after the client has disconnected
		respond(w, r, nil, r.Context().Err())
		return
	}
	sent = resp.write(w) && http.NewResponseController(w).Flush() == nil
}

// write reports whether w accepted the body.
func (resp *response) write(w http.ResponseWriter) bool {
	status := resp.status
	text, encodeErr := json.Marshal(resp.body)
	if encodeErr != nil {
		status = http.StatusInternalServerError
		text = []byte(`{"error_code":500,"message":"cannot encode the response as JSON"}`)
	}
	w.Header().Set("Content-Type", resp.contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	w.WriteHeader(status)
	_, err := w.Write(text)
	return encodeErr == nil && err == nil
}
