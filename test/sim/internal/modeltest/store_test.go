package modeltest

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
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
	url    string                // for the nodes
	urlOf  [maxNodeID + 1]string // the same by node ID, for deniedNode
	direct *objstore.Store       // for the operator's tools, without faults
	bucket *bucket

	walEpochs  sync.Map // by root: the upload epoch of the latest WAL upload
	deniedNode atomic.Int32
	hold       atomic.Pointer[uploadHold]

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
	for node := range s.urlOf {
		s.urlOf[node] = serve(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if s.deniedNode.Load() == int32(node) {
				w.WriteHeader(http.StatusForbidden)
			} else {
				s.ServeHTTP(w, req)
			}
		}))
	}
	var err error
	s.direct, err = objstore.Open(serve(s.bucket), objstore.Options{Env: env.System()})
	r.must("store starts", err)
	return s
}

func (s *objectStore) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if root, epoch, ok := parseWALName(req.URL.Path); ok && req.Method == http.MethodPut {
		s.walEpochs.Store(root, epoch)
		if h := s.hold.Load(); h != nil && h.takes(root) {
			h.serve(w, req, s.serve)
			return
		}
	}
	s.serve(w, req)
}

func (s *objectStore) serve(w http.ResponseWriter, req *http.Request) {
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

// awaitStoreMarker waits until a running cluster has reached the store. Before that it cannot recognize its own store.
func (r *run) awaitStoreMarker(s *site) {
	operator := newClient(s.addrs)
	operator.id = "streambus" // a standby sends other clients to the source
	defer operator.close()
	r.await("the store is marked", func() error {
		resp, err := send[*kmsg.DescribeClusterResponse](operator, anyBroker{}, kmsg.NewPtrDescribeClusterRequest())
		if err != nil {
			return err
		}
		return timeline.CheckStore(r.t.Context(), r.store.direct, resp.ClusterID)
	})
}
