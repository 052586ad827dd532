package modeltest

import (
	"net/http"
	"net/http/httptest"
	"path"
	"sync"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/objstore"
)

const bucketName = "bucket"

type storeFault string

const (
	unavailable  storeFault = "unavailable"
	lostResponse storeFault = "lost response" // the request takes effect
	slow         storeFault = "slow"
)

// objectStore is the S3 server that all clusters of a run share.
type objectStore struct {
	url    string          // for the nodes
	direct *objstore.Store // for the operator's tools, without faults
	bucket *bucket

	mu         sync.RWMutex
	mounted    *bucket
	fault      storeFault
	faultUntil time.Time
}

type bucket struct {
	*s3mem.Backend
	http.Handler
}

func (r *run) newBucket() *bucket {
	backend := s3mem.New()
	r.must("store starts", backend.CreateBucket(bucketName))
	return &bucket{backend, gofakes3.New(backend).Server()}
}

func (r *run) startStore() *objectStore {
	r.t.Setenv("AWS_ACCESS_KEY_ID", "made-up")
	r.t.Setenv("AWS_SECRET_ACCESS_KEY", "made-up")
	r.t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	serve := func(h http.Handler) string {
		server := httptest.NewServer(h)
		r.t.Cleanup(server.Close)
		return "s3://" + bucketName + "?region=test&path-style=true&endpoint=" + server.URL
	}
	s := &objectStore{bucket: r.newBucket()}
	s.mount(s.bucket)
	s.url = serve(s)
	var err error
	s.direct, err = objstore.Open(serve(s.bucket), objstore.Options{Env: env.System()})
	r.must("store starts", err)
	return s
}

func (s *objectStore) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if time.Now().Before(s.faultUntil) {
		switch s.fault {
		case unavailable:
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		case lostResponse:
			s.mounted.ServeHTTP(httptest.NewRecorder(), req)
			panic(http.ErrAbortHandler)
		case slow:
			time.Sleep(100 * time.Millisecond)
		}
	}
	s.mounted.ServeHTTP(w, req)
}

func (s *objectStore) inject(fault storeFault, d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = fault
	s.faultUntil = time.Now().Add(d)
}

func (s *objectStore) mount(b *bucket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mounted = b
}

// remount brings the real bucket back, and moves the stray objects into it. A partition without tiered records, because it is new or they
// have all expired, cannot know that it wrote to the wrong place. Its stray manifest replaces the old one; no other object is overwritten.
func (s *objectStore) remount() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	stray, err := s.mounted.ListBucket(bucketName, nil, gofakes3.ListBucketPage{})
	if err != nil {
		return err
	}
	for _, item := range stray.Contents {
		if _, err := s.bucket.HeadObject(bucketName, item.Key); err == nil && path.Base(item.Key) != "manifest" {
			continue
		}
		o, err := s.mounted.GetObject(bucketName, item.Key, nil)
		if err != nil {
			return err
		}
		if _, err := s.bucket.PutObject(bucketName, item.Key, o.Metadata, o.Contents, o.Size, nil); err != nil {
			return err
		}
	}
	s.mounted = s.bucket
	return nil
}
