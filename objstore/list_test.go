package objstore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func names(t *testing.T, listing iter.Seq2[Object, error]) (names []string) {
	t.Helper()
	for o, err := range listing {
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, o.Name)
	}
	return names
}

func lastError(listing iter.Seq2[Object, error]) (last error) {
	for _, err := range listing {
		last = err
	}
	return last
}

func TestEveryStoreStartsAListingAtTheName(t *testing.T) {
	t.Parallel()
	for _, s := range []*Store{
		fakeS3(t, objectLock),
		open(t, "gs://bucket/p?endpoint="+fakeGCS(t)),
		open(t, "azblob://bucket/p?account=name&endpoint="+fakeAzure(t)),
		open(t, "file://"+t.TempDir()),
		instantMem().Store("p", Options{Env: env.System()}),
	} {
		for _, name := range []string{"wal/a/1", "wal/b/1", "wal/b/2", "wal/c/1", "z"} {
			put(t, s, name, "text", Absent)
		}
		if got := names(t, s.ListAfter(t.Context(), "wal/", "wal/b/1")); !slices.Equal(got, []string{"wal/b/2", "wal/c/1"}) {
			t.Errorf("%s listed %q", s, got)
		}
		if sent := names(t, s.listUnfiltered(t.Context(), "wal/", "wal/b/1")); slices.Contains(sent, "wal/a/1") {
			t.Errorf("%s sent %q", s, sent)
		}
	}
}

// Azurite has ignored startFrom, which only costs time. OneLake has answered it with an empty listing.
func TestProbeRejectsAStartThatOmitsObjects(t *testing.T) {
	for start, usable := range map[string]bool{"": true, "z": false} {
		target, err := url.Parse(fakeAzure(t))
		if err != nil {
			t.Fatal(err)
		}
		proxy := httputil.NewSingleHostReverseProxy(target)
		endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
			query := r.URL.Query()
			if query.Has("startFrom") {
				query.Set("startFrom", start)
				r.URL.RawQuery = query.Encode()
			}
			proxy.ServeHTTP(w, r)
		})
		err = open(t, "azblob://bucket/pre?account=name&endpoint="+endpoint).Probe(t.Context())
		if usable && err != nil || !usable && !errors.Is(err, ErrUnsupported) {
			t.Errorf("start %q: %v", start, err)
		}
	}
}

func TestS3ListingResumesAfterEmptyPages(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	s := open(t, "s3://bucket?region=us-east-1&endpoint="+serve(t, func(w http.ResponseWriter, r *http.Request) {
		n, _ := strconv.Atoi(r.URL.Query().Get("continuation-token"))
		switch {
		case requests.Add(1) == 3:
			w.WriteHeader(http.StatusInternalServerError)
		case n < 4:
			fmt.Fprintf(w, "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>%d</NextContinuationToken></ListBucketResult>", n+1)
		default:
			fmt.Fprint(w, "<ListBucketResult><EncodingType>url</EncodingType><Contents><Key>a%2Bb</Key></Contents></ListBucketResult>")
		}
	}))
	pages := 0
	got := names(t, s.List(OnPage(t.Context(), func() { pages++ }), ""))
	if !slices.Equal(got, []string{"a+b"}) || pages != 5 || requests.Load() != 6 {
		t.Errorf("listed %q in %d pages with %d requests, want 5 pages and one repeated request", got, pages, requests.Load())
	}
}

func TestMalformedS3ListingIsAnError(t *testing.T) {
	t.Parallel()
	for _, body := range []string{
		"",
		"<html></html>",
		"<Error><Code>InternalError</Code></Error>",
		"<ListBucketResult>",
		"<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>",
		"<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>same</NextContinuationToken></ListBucketResult>",
	} {
		s := open(t, "s3://bucket?region=us-east-1&endpoint="+serve(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }))
		if lastError(s.Separate(1, nil).List(t.Context(), "")) == nil {
			t.Errorf("%q was accepted", body)
		}
	}
}

func TestSilentListing(t *testing.T) {
	const hung = 24 * time.Hour
	for name, c := range map[string]struct {
		fault func(request int32, since time.Duration) Fault
		ends  time.Duration
		err   error
	}{
		"slow page": {fault: func(int32, time.Duration) Fault { return Fault{Delay: 2 * time.Minute} }, ends: 2 * time.Minute},
		"slow page, whose repetitions are throttled": {fault: func(request int32, _ time.Duration) Fault {
			if request > 1 {
				return Fault{Status: http.StatusServiceUnavailable}
			}
			return Fault{Delay: 2 * time.Minute}
		}, ends: 2 * time.Minute},
		"dead connection": {fault: func(request int32, _ time.Duration) (f Fault) {
			if request == 1 {
				f.Delay = hung
			}
			return f
		}, ends: 5 * time.Second},
		"store that hangs for a minute": {fault: func(_ int32, since time.Duration) (f Fault) {
			if since < time.Minute {
				f.Delay = hung
			}
			return f
		}, ends: 65 * time.Second},
		"hung store": {fault: func(int32, time.Duration) Fault { return Fault{Delay: hung} }, ends: 5 * time.Minute, err: errTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				began := time.Now()
				m := instantMem()
				var requests atomic.Int32
				m.SetFaults(func(string, string) Fault { return c.fault(requests.Add(1), time.Since(began)) })
				var noticed []time.Duration
				s := m.Store("", Options{Env: env.System(), Attempts: 4, Observe: func(r Request) {
					if r.Err != nil {
						noticed = append(noticed, time.Since(began))
					}
				}})
				err := lastError(s.List(t.Context(), ""))
				if !errors.Is(err, c.err) || time.Since(began) != c.ends || len(noticed) == 0 || noticed[0] != 5*time.Second {
					t.Errorf("ended after %v with %v, want %v and %v; stalls were reported at %v", time.Since(began), err, c.ends, c.err, noticed)
				}
			})
		})
	}
}

func TestSilentListingEndsWithItsContext(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		m := instantMem()
		m.SetFaults(func(string, string) Fault { return Fault{Delay: time.Hour} })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		wantError(t, lastError(m.Store("", Options{Env: env.System()}).List(ctx, "")), context.DeadlineExceeded)
	})
}

// A file that is created behind the cursor would be listed if a later page read the directory again.
func TestDirectoryIsReadOncePerListing(t *testing.T) {
	root := t.TempDir()
	create := func(name string) {
		if err := os.WriteFile(root+"/"+name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 3 * dirPageSize {
		create(fmt.Sprintf("%04d", i))
	}
	pages := 0
	got := names(t, open(t, "file://"+root).List(OnPage(t.Context(), func() {
		pages++
		create("late")
	}), ""))
	if pages != 3 || len(got) != 3*dirPageSize {
		t.Errorf("%d names in %d pages", len(got), pages)
	}
}

func TestMemListsWhatItHolds(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	m := instantMem()
	for range 5000 {
		name := strconv.Itoa(r.IntN(40))
		switch r.IntN(9) {
		case 0:
			if got, want := m.Names(""), slices.Sorted(maps.Keys(m.objects)); !slices.Equal(got, want) {
				t.Fatalf("got %q, want %q", got, want)
			}
		case 1, 2, 3, 4:
			m.Poke(name, nil)
		default:
			m.Poke(name, []byte("x"))
		}
	}
}
