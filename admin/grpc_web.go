package admin

import (
	"encoding/base64"
	"io"
	"net/http"
	"strings"
)

const (
	grpcWebType     = "application/grpc-web"
	grpcWebTextType = "application/grpc-web-text"
)

// withGRPCWeb adds the parts of gRPC-Web that package connecthttp lacks. twoWay is set for a bidirectional method.
func withGRPCWeb(next http.Handler, twoWay bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		kind := r.Header.Get("Content-Type")
		if !strings.HasPrefix(kind, grpcWebType) {
			next.ServeHTTP(w, r)
			return
		}
		r = r.Clone(r.Context())
		if twoWay && r.ProtoMajor == 1 { // connecthttp would respond with an empty 505
			_ = http.NewResponseController(w).EnableFullDuplex()
			w.Header().Set("Connection", "close") // the call may return before it has read the whole body
			r.ProtoMajor = 2
		}
		if codec, isText := strings.CutPrefix(kind, grpcWebTextType); isText { // the only form in which the grpc-web library reads streams
			r.Header.Set("Content-Type", grpcWebType+codec)
			r.Body = textBody{base64.NewDecoder(base64.StdEncoding, r.Body), r.Body}
			r.ContentLength = -1
			text := textWriter{w}
			defer text.setType() // an error may have only headers
			w = text
		}
		next.ServeHTTP(w, r)
	})
}

type textBody struct {
	io.Reader
	io.Closer
}

// textWriter encodes each write in base64 with padding, which gRPC-Web allows within a response.
type textWriter struct{ http.ResponseWriter }

func (w textWriter) setType() {
	codec, isWeb := strings.CutPrefix(w.Header().Get("Content-Type"), grpcWebType)
	if isWeb && !strings.HasPrefix(codec, "-text") {
		w.Header().Set("Content-Type", grpcWebTextType+codec)
	}
}

// WriteHeader implements http.ResponseWriter.
func (w textWriter) WriteHeader(status int) {
	w.setType()
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w textWriter) Write(b []byte) (int, error) {
	w.setType()
	_, err := w.ResponseWriter.Write(base64.StdEncoding.AppendEncode(nil, b))
	if err != nil {
		return 0, err
	}
	return len(b), nil
}

// Flush implements http.Flusher.
func (w textWriter) Flush() {
	w.setType()
	_ = http.NewResponseController(w.ResponseWriter).Flush() // the next write reports an error
}
