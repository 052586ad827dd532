package main

// With -bucket, the program emulates a remote object store. It implements the S3 upload API over TLS and reads every byte, but stores only
// small objects, so that it does not compete with the measured broker for memory or disk.

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// largestKept is more than a manifest has.
const largestKept = 1 << 20

type bucket struct {
	mu      sync.Mutex
	objects map[string]object
	puts    int
}

type object struct {
	etag string
	data []byte // nil if it is larger than largestKept
}

// serveBucket returns when l is closed. identity is a file with a key and its certificate.
func serveBucket(l net.Listener, identity string) error {
	s := &http.Server{Handler: &bucket{objects: map[string]object{}}, ReadHeaderTimeout: time.Minute}
	return s.ServeTLS(l, identity, identity)
}

func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	data, err := keptOf(r)
	if err != nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	o, there := b.objects[r.URL.Path]
	switch {
	case r.Method == http.MethodDelete:
		delete(b.objects, r.URL.Path)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodPut && r.Header.Get("If-Match") != o.etag:
		w.WriteHeader(http.StatusPreconditionFailed)
	case r.Method == http.MethodPut:
		b.puts++
		o = object{strconv.Quote(strconv.Itoa(b.puts)), data}
		b.objects[r.URL.Path] = o
		w.Header().Set("ETag", o.etag)
	case r.URL.RawQuery != "" || there && o.data == nil: // a list, or what was not kept
		w.WriteHeader(http.StatusNotImplemented)
	case !there:
		w.WriteHeader(http.StatusNotFound)
	default:
		w.Header().Set("ETag", o.etag)
		http.ServeContent(w, r, "", time.Now(), bytes.NewReader(o.data))
	}
}

// keptOf reads the body of a request.
func keptOf(r *http.Request) ([]byte, error) {
	if r.ContentLength <= largestKept {
		return io.ReadAll(r.Body)
	}
	_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, r.Body, make([]byte, 256<<10))
	return nil, err
}
