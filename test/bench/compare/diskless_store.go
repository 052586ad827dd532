package main

// The object store of the diskless and transfer benchmarks: MinIO behind a proxy that adds latency and counts requests.

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	storeLatency = 50 * time.Millisecond
	storeKey     = "benchmark" // both the access key and the secret key
)

// prepareForStore finds MinIO, builds StreamBus, and creates the identity of the proxies, which the caller removes.
func (s *settings) prepareForStore(ctx context.Context, minio string) (err error) {
	if _, err := exec.LookPath(minio); err != nil {
		return fmt.Errorf("%w; install MinIO (conda-forge's minio-server), or name its binary with -minio", err)
	}
	if err := s.build(ctx, "streambus", "cmd/streambus", &s.streambus); err != nil {
		return err
	}
	s.identity, err = newIdentity(s.dir)
	return err
}

// startStore starts MinIO, and returns the certificate for its proxies.
func (s settings) startStore(ctx context.Context, minio string) (*running, tls.Certificate, error) {
	certificate, err := tls.LoadX509KeyPair(s.identity.file, s.identity.file)
	if err != nil {
		return nil, certificate, err
	}
	s.dir = "/dev/shm" // a real store does not compete for the brokers' disk
	store, err := s.startMinIO(ctx, minio)
	return store, certificate, err
}

// startMinIO starts a server with an empty bucket named "bucket".
func (s settings) startMinIO(ctx context.Context, binary string) (*running, error) {
	return s.startNew(ctx, subject{
		prepare: func(_ context.Context, _ settings, p place) error {
			return os.MkdirAll(filepath.Join(p.dir, "data", "bucket"), 0o700)
		},
		command: func(_ settings, p place) *exec.Cmd {
			cmd := exec.Command(binary, "server", "--quiet", "--address", p.address(0), filepath.Join(p.dir, "data"))
			cmd.Env = []string{"HOME=" + p.dir, "MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_ROOT_USER=" + storeKey, "MINIO_ROOT_PASSWORD=" + storeKey}
			return cmd
		},
		started: func(ctx context.Context, p place) error {
			client := http.Client{Timeout: time.Minute}
			return until(ctx, func() (bool, error) {
				resp, err := client.Get("http://" + p.address(0) + "/minio/health/cluster")
				if err != nil {
					return false, err
				}
				return resp.StatusCode == http.StatusOK, resp.Body.Close()
			})
		},
	})
}

// storeCounts are one node's requests, including retries and hedged uploads.
type storeCounts struct {
	requests     int
	walUploads   int
	walBytes     int64 // uploaded
	maxDownloads int   // of one WAL object

	maxInFlight          int
	uploaded, downloaded int64 // bytes of all bodies
}

// storeProxy is one node's endpoint. Like a cloud's, it uses TLS.
type storeProxy struct {
	*httptest.Server

	mu        sync.Mutex
	counts    storeCounts
	downloads map[string]int
	inFlight  int
	latency   time.Duration
	bandwidth float64 // of a connection, in bytes per second; 0: unlimited
	front     interceptor
}

// interceptor answers a request itself, or passes it to the store.
type interceptor func(w http.ResponseWriter, r *http.Request, store http.Handler)

func (p *storeProxy) intercept(front interceptor) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.front = front
}

func newStoreProxy(backend string, certificate tls.Certificate) *storeProxy {
	p := &storeProxy{downloads: map[string]int{}, latency: storeLatency}
	p.front = func(w http.ResponseWriter, r *http.Request, store http.Handler) { store.ServeHTTP(w, r) }
	forward := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { // the Host header is signed, so it stays
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = backend
			if r.Out.Body != nil {
				r.Out.Body = &meteredBody{ReadCloser: r.Out.Body, p: p, total: &p.counts.uploaded, due: time.Now()}
			}
		},
		ModifyResponse: func(r *http.Response) error {
			r.Body = &meteredBody{ReadCloser: r.Body, p: p, total: &p.counts.downloaded, due: time.Now()}
			return nil
		},
		Transport:    &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}
	p.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.count(r)
		defer p.addInFlight(-1)
		time.Sleep(p.addInFlight(1))
		p.mu.Lock()
		front := p.front
		p.mu.Unlock()
		front(w, r, forward)
	}))
	p.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	p.StartTLS()
	return p
}

// setNetwork also resets the counts.
func (p *storeProxy) setNetwork(latency time.Duration, bandwidth float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latency = latency
	p.bandwidth = bandwidth
	p.counts = storeCounts{}
}

func (p *storeProxy) addInFlight(n int) (latency time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inFlight += n
	p.counts.maxInFlight = max(p.counts.maxInFlight, p.inFlight)
	return p.latency
}

// meteredBody counts the bytes of a body, and limits their rate.
type meteredBody struct {
	io.ReadCloser
	p     *storeProxy
	total *int64    // guarded by p.mu
	due   time.Time // of the bytes so far
}

func (b *meteredBody) Read(data []byte) (int, error) {
	n, err := b.ReadCloser.Read(data)
	b.p.mu.Lock()
	*b.total += int64(n)
	if b.p.bandwidth > 0 {
		b.due = b.due.Add(time.Duration(float64(n) / b.p.bandwidth * float64(time.Second)))
	}
	b.p.mu.Unlock()
	time.Sleep(time.Until(b.due))
	return n, err
}

func (p *storeProxy) count(r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts.requests++
	if !strings.Contains(r.URL.Path, "/wal/") {
		return
	}
	switch r.Method {
	case http.MethodPut:
		p.counts.walUploads++
		p.counts.walBytes += r.ContentLength
	case http.MethodGet:
		if r.Header.Get("Range") == "bytes=0-0" { // checks that the nodes share the store
			return
		}
		p.downloads[r.URL.Path]++
		p.counts.maxDownloads = max(p.counts.maxDownloads, p.downloads[r.URL.Path])
	}
}

func (p *storeProxy) read() storeCounts {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.counts
}

// storeCluster is three nodes, each with a gateway listener on its second client port, and its own proxy to one store.
type storeCluster struct {
	*running // the first node
	proxies  [3]*storeProxy
}

func (c storeCluster) nodes() []*running { return append([]*running{c.running}, c.peers...) }

func (c storeCluster) storeRequests() (n int) {
	for _, p := range c.proxies {
		n += p.read().requests
	}
	return n
}

// onStoreCluster runs work on a new cluster with a new store.
func (s settings) onStoreCluster(ctx context.Context, minio string, work func(storeCluster) error) (err error) {
	store, certificate, err := s.startStore(ctx, minio)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.stop(err != nil)) }()
	var c storeCluster
	for i := range c.proxies {
		c.proxies[i] = newStoreProxy(store.place.address(0), certificate)
		defer c.proxies[i].Close()
	}
	if c.running, err = (subject{command: c.command}).startCluster(ctx, s); err != nil {
		return err
	}
	err = work(c)
	return errors.Join(err, c.stop(err != nil))
}

func (c storeCluster) command(s settings, p place) *exec.Cmd {
	clients := "PLAINTEXT://" + p.address(0) + ",GATEWAY://" + p.address(3)
	cmd := s.overrides.command(s.streambus, []string{
		"serve", "--data-dir", filepath.Join(p.dir, "data"), "--admin-listen", p.address(2), "--log-level", "warn",
		"--node-id", strconv.Itoa(p.nodeID), "--quorum", p.voters,
		"--set", "listeners=" + clients + ",CONTROLLER://" + p.address(1),
		"--set", "advertised.listeners=" + clients,
		"--set", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,GATEWAY:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"--set", "listener.name.gateway.gateway=true",
		"--set", "log.retention.check.interval.ms=5000",
		"--set", "node.memory.bytes=2147483648", // so that the warm-up fills the ring of recent writes, whose growth costs CPU
		"--set", "remote.log.storage.system.enable=true",
		"--set", "remote.log.storage.url=s3://bucket?region=us-east-1&path-style=true&endpoint=" + c.proxies[p.nodeID-1].URL,
	})
	cmd.Env = s.storeEnvironment()
	return cmd
}

func (s settings) storeEnvironment() []string {
	return append(os.Environ(), "SSL_CERT_FILE="+s.identity.file, "AWS_ACCESS_KEY_ID="+storeKey, "AWS_SECRET_ACCESS_KEY="+storeKey, "AWS_SESSION_TOKEN=")
}
