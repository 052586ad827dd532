package main

// The row "aged" of the transfer benchmark. Writing a month of rounds to MinIO would take hours, so the proxy simulates them.

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	agedRetention = 30 * 24 * time.Hour
	agedInterval  = 10 * time.Second
	agedNodes     = 3
	// agedBase is how long a backup keeps expired rounds, because later ones build on them.
	agedBase = 26 * time.Hour
	// agedMarkers is how long the bucket keeps delete markers.
	agedMarkers = 7 * 24 * time.Hour

	pageLatency = 200 * time.Millisecond
	pageNames   = 1000 // including delete markers
	// maxLoss is the manual's limit for the age of the newest restore point.
	maxLoss = 15 * time.Second

	bucketPath = "/bucket/"
	dataFolder = "/backup/data/"
)

// agedStore adds old rounds and delete markers before the first real round, and observes the node's requests.
type agedStore struct {
	mu      sync.Mutex
	folder  string // of the rounds; empty before the first
	first   time.Time
	deleted []bool // for each simulated name

	counts       agedCounts
	lastRound    time.Time
	pagesAtSweep int
}

type agedCounts struct {
	pages, deletions int
	sweepPages       int // while the sweep ran; 0 until one has deleted rounds and ended
	roundsAfterSweep int
	loss             time.Duration // the highest age of the newest restore point
}

// begin simulates the time before the first real round, of which one hour is due for deletion.
func (s *agedStore) begin(folder string, firstRound time.Time) {
	age := agedRetention + agedBase + time.Hour + agedMarkers
	s.folder = folder
	s.first = firstRound.Add(-age)
	s.deleted = make([]bool, age/agedInterval*agedNodes)
	for i := range agedMarkers / agedInterval * agedNodes {
		s.deleted[i] = true
	}
}

func (s *agedStore) name(i int) string {
	return fmt.Sprintf("%s%013d-%d-000000.end", s.folder, s.first.Add(time.Duration(i/agedNodes)*agedInterval).UnixMilli(), i%agedNodes+1)
}

// above returns the index of the first simulated name after a name.
func (s *agedStore) above(name string) int {
	return sort.Search(len(s.deleted), func(i int) bool { return s.name(i) > name })
}

func (s *agedStore) serve(w http.ResponseWriter, r *http.Request, minio http.Handler) {
	key := strings.TrimPrefix(r.URL.Path, bucketPath)
	if r.URL.Query().Has("list-type") {
		time.Sleep(pageLatency - storeLatency)
	}
	if !s.simulate(w, r, key) {
		minio.ServeHTTP(w, r)
		s.observe(r.Method, key)
	}
}

// simulate answers a request for simulated names. Their content is a placeholder.
func (s *agedStore) simulate(w http.ResponseWriter, r *http.Request, key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if query := r.URL.Query(); query.Has("list-type") {
		s.counts.pages++
		token, _ := base64.StdEncoding.DecodeString(query.Get("continuation-token")) // a name, as MinIO's tokens are
		from := s.above(max(query.Get("start-after"), string(token)))
		prefix := query.Get("prefix")
		if from == len(s.deleted) || prefix != s.folder && prefix+"data/" != s.folder {
			return false
		}
		s.writePage(w, from)
		return true
	}
	i := s.above(key) - 1
	switch {
	case i < 0 || s.name(i) != key || s.deleted[i]:
		return false
	case r.Method == http.MethodDelete:
		s.deleted[i] = true
		s.counts.deletions++
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("ETag", `"simulated"`)
		http.ServeContent(w, r, "", s.first, strings.NewReader("x"))
	}
	return true
}

func (s *agedStore) writePage(w http.ResponseWriter, from int) {
	end := min(from+pageNames, len(s.deleted))
	fmt.Fprintf(w, "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>",
		base64.StdEncoding.EncodeToString([]byte(s.name(end-1))))
	for i := from; i < end; i++ {
		if !s.deleted[i] {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>1</Size><LastModified>%s</LastModified></Contents>", s.name(i), s.first.UTC().Format(time.RFC3339))
		}
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

// observe notes a request that MinIO has answered. A sweep begins by reading its record, and ends by writing it.
func (s *agedStore) observe(method, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := &s.counts
	root, round, isRound := strings.Cut(key, dataFolder)
	switch isRecord := strings.HasSuffix(key, "/backup/sweep.json"); {
	case isRecord && method == http.MethodGet:
		s.pagesAtSweep = c.pages
	case isRecord && c.deletions > 0:
		c.sweepPages = c.pages - s.pagesAtSweep
	case isRound && method == http.MethodPut && strings.HasSuffix(key, ".end"):
		number, _, _ := strings.Cut(round, "-")
		ms, _ := strconv.ParseInt(number, 10, 64)
		if !s.lastRound.IsZero() {
			c.loss = max(c.loss, time.Since(s.lastRound))
		}
		s.lastRound = time.UnixMilli(ms)
		if s.folder == "" {
			s.begin(root+dataFolder, s.lastRound)
		}
		if c.sweepPages > 0 {
			c.roundsAfterSweep++
		}
	}
}

func (s *agedStore) begun() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.folder != ""
}

func (s *agedStore) read() agedCounts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts
}

// reset begins a step. The time in which the node was down is no loss.
func (s *agedStore) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts = agedCounts{}
	s.lastRound = time.Time{}
}

func (r *transferRun) agedBackup(ctx context.Context) error {
	store := new(agedStore)
	r.proxy.intercept(store.serve)
	if err := r.fill(ctx, 10, 10, false); err != nil {
		return err
	}
	if err := r.restartWithBackups(ctx); err != nil {
		return err
	}
	if err := until(ctx, func() (bool, error) { return store.begun(), nil }); err != nil {
		return err
	}
	// The first sweep finds no record of where the delete markers end. The second has a shorter retention, so another hour has expired.
	for i, title := range []string{"First sweep of a backup of 30 days", "Later sweep of that backup"} {
		r.stopNode()
		store.reset()
		retention := agedRetention - time.Duration(i)*time.Hour
		err := r.node.exec(ctx, r.serve(r.node.place, "--set", "backup.enable=true", "--set", "backup.omit.credentials=true", "--set", "remote.log.delete.delay.ms=35000",
			"--set", fmt.Sprint("backup.retention.ms=", retention.Milliseconds())))
		if err != nil {
			return err
		}
		err = r.measure(title, 0, r.onNode(ctx, store.awaitSweep), func(time.Duration, storeCounts) string {
			c := store.read()
			return fmt.Sprintf("newest restore point at most %.1f s old; %d pages and %d deletions during the sweep, %d pages in all",
				c.loss.Seconds(), c.sweepPages, c.deletions, c.pages)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitSweep waits for a sweep and the rounds after it, and fails if a restore point was late.
func (s *agedStore) awaitSweep(ctx context.Context) error {
	if err := until(ctx, func() (bool, error) { return s.read().roundsAfterSweep >= 2, nil }); err != nil {
		return err
	}
	if loss := s.read().loss; loss > maxLoss {
		return fmt.Errorf("the newest restore point was %v old, but the limit is %v", loss, maxLoss)
	}
	return nil
}
