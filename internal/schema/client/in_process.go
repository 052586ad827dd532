package client

import (
	"bytes"
	"io"
	"net/http"
)

// InProcess returns a client that calls a registry's handler directly. The context of each call identifies the caller.
func InProcess(registry http.Handler) *Client {
	return &Client{URLs: []string{"http://localhost"}, HTTP: &http.Client{Transport: handlerTransport{registry}}}
}

type handlerTransport struct{ handler http.Handler }

func (t handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := &bufferedResponse{header: http.Header{}, status: http.StatusOK}
	t.handler.ServeHTTP(w, r)
	return &http.Response{StatusCode: w.status, Header: w.header, Body: io.NopCloser(w), Request: r}, nil
}

type bufferedResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (w *bufferedResponse) Header() http.Header    { return w.header }
func (w *bufferedResponse) WriteHeader(status int) { w.status = status }
