package compat

import (
	"bytes"
	"crypto/md5"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// mockS3 is one bucket in memory, with conditional writes. It does not check signatures.
type mockS3 struct {
	url         string // for iceberg.warehouse.url
	fault       atomic.Pointer[s3Fault]
	deletedData atomic.Bool // a Parquet file was deleted

	mu      sync.Mutex
	objects map[string]s3Object
}

type s3Object struct {
	Key          string
	ETag         string
	Size         int
	LastModified time.Time
	data         []byte
}

// s3Fault intercepts a request. apply executes it and returns the status. The client gets that response only if the fault returns true, and
// otherwise a 503.
type s3Fault func(r *http.Request, apply func() int) (respond bool)

func startMockS3(t *testing.T) *mockS3 {
	s := &mockS3{objects: map[string]s3Object{}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.url = "s3://bucket/lake?region=us-east-1&path-style=true&endpoint=" + server.URL
	return s
}

func mockS3Environment() []string {
	return append(os.Environ(), "AWS_ACCESS_KEY_ID=access", "AWS_SECRET_ACCESS_KEY=s3cret", "AWS_SESSION_TOKEN=", "AWS_EC2_METADATA_DISABLED=true")
}

func (s *mockS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body io.Reader = r.Body
	if strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING-") {
		body = httputil.NewChunkedReader(body)
	}
	data, err := io.ReadAll(body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	response := httptest.NewRecorder()
	apply := sync.OnceValue(func() int {
		s.execute(response, r, data)
		return response.Code
	})
	if fault := s.fault.Load(); fault != nil && !(*fault)(r, apply) {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	status := apply()
	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(status)
	w.Write(response.Body.Bytes())
}

func (s *mockS3) execute(w http.ResponseWriter, r *http.Request, data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := strings.TrimPrefix(r.URL.Path, "/bucket/")
	object, exists := s.objects[key]
	switch {
	case r.URL.Query().Has("list-type"):
		s.list(w, r.FormValue("prefix"), r.FormValue("start-after"))
	case r.Method == http.MethodDelete:
		if exists && strings.HasSuffix(key, ".parquet") {
			s.deletedData.Store(true)
		}
		delete(s.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodPut:
		if match := r.Header.Get("If-Match"); match != "" && match != object.ETag || exists && r.Header.Get("If-None-Match") == "*" {
			w.WriteHeader(http.StatusPreconditionFailed)
			return
		}
		s.objects[key] = s3Object{key, fmt.Sprintf(`"%x"`, md5.Sum(data)), len(data), time.Now().UTC(), data}
		w.Header().Set("ETag", s.objects[key].ETag)
	case exists:
		w.Header().Set("ETag", object.ETag)
		http.ServeContent(w, r, "", object.LastModified, bytes.NewReader(object.data))
	default:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	}
}

func (s *mockS3) list(w io.Writer, prefix, after string) {
	var result struct {
		XMLName  xml.Name `xml:"ListBucketResult"`
		Contents []s3Object
	}
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		if strings.HasPrefix(key, prefix) && key > after {
			result.Contents = append(result.Contents, s.objects[key])
		}
	}
	xml.NewEncoder(w).Encode(result)
}
