package objstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// quirk imitates a variant of S3. It may modify the request, or reject it with a status other than 0.
type quirk func(r *http.Request) (status int, code string)

// fakeS3 returns a store in an empty bucket. The server verifies Content-MD5.
func fakeS3(t testing.TB, q quirk) *Store {
	b := s3mem.New()
	if err := b.CreateBucket("bucket"); err != nil {
		t.Fatal(err)
	}
	s3 := gofakes3.New(b).Server()
	return open(t, "s3://bucket/pre/fix?region=us-east-1&endpoint="+serve(t, func(w http.ResponseWriter, r *http.Request) {
		if status, code := q(r); status != 0 {
			w.WriteHeader(status)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
			return
		}
		s3.ServeHTTP(w, r)
	}))
}

func rejectIf(condition bool, status int, code string) (int, string) {
	if condition {
		return status, code
	}
	return 0, ""
}

func objectLock(r *http.Request) (int, string) {
	return rejectIf(r.Method == http.MethodPut && r.Header.Get("Content-MD5") == "", http.StatusBadRequest, "InvalidRequest")
}

func hasQuotedETag(r *http.Request) bool { return strings.HasPrefix(r.Header.Get("If-Match"), `"`) }

func TestBothETagForms(t *testing.T) {
	t.Parallel()
	for name, q := range map[string]quirk{
		"rejects quoted": func(r *http.Request) (int, string) {
			return rejectIf(r.Method == http.MethodPut && hasQuotedETag(r), http.StatusPreconditionFailed, "PreconditionFailed")
		},
		"ignores bare": func(r *http.Request) (int, string) {
			if !hasQuotedETag(r) {
				r.Header.Del("If-Match")
			}
			return 0, ""
		},
	} {
		t.Run(name, func(t *testing.T) {
			conditions(t, fakeS3(t, q))
			oneWinner(t, fakeS3(t, q), 2)
			if err := fakeS3(t, q).Probe(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestProbeClassifiesFailures(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		want        string
		unsupported bool
		quirk       quirk
	}{
		{"current version", true, func(r *http.Request) (int, string) {
			return rejectIf(r.Header.Get("If-Match") != "", http.StatusPreconditionFailed, "PreconditionFailed")
		}},
		{"NotImplemented", true, func(r *http.Request) (int, string) {
			return rejectIf(r.Header.Get("If-None-Match") != "", http.StatusNotImplemented, "NotImplemented")
		}},
		{"directory buckets", true, func(r *http.Request) (int, string) {
			return rejectIf(r.URL.Query().Has("start-after"), http.StatusBadRequest, "InvalidRequest")
		}},
		{"start-after returned", true, func(r *http.Request) (int, string) {
			r.URL.RawQuery = strings.Replace(r.URL.RawQuery, "start-after", "ignored", 1)
			return 0, ""
		}},
		{"range read", true, func(r *http.Request) (int, string) {
			r.Header.Del("Range")
			return 0, ""
		}},
		{"AccessDenied", false, func(r *http.Request) (int, string) {
			return rejectIf(r.URL.Query().Has("list-type"), http.StatusForbidden, "AccessDenied")
		}},
	} {
		err := fakeS3(t, c.quirk).Probe(t.Context())
		if err == nil || !strings.Contains(err.Error(), c.want) || errors.Is(err, ErrUnsupported) != c.unsupported {
			t.Errorf("got %v, want %q with unsupported=%v", err, c.want, c.unsupported)
		}
	}
}

func TestChecksumMismatchIsRetried(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	s := fakeS3(t, func(*http.Request) (int, string) {
		return rejectIf(requests.Add(1) == 1, http.StatusBadRequest, "BadDigest")
	})
	put(t, s, "a", "text", Absent)
}

func TestS3PutNeedsAConfirmation(t *testing.T) {
	t.Parallel()
	for status, body := range map[int]string{http.StatusAccepted: "", http.StatusNoContent: "", http.StatusOK: "<Error><Code>InternalError</Code></Error>"} {
		endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			w.WriteHeader(status)
			io.WriteString(w, body)
		})
		s := open(t, "s3://bucket?region=us-east-1&endpoint="+endpoint).Separate(1, nil)
		_, err := s.Put(t.Context(), "a", strings.NewReader("text"), Absent)
		if !errors.Is(err, ErrUncertain) {
			t.Errorf("status %d: got %v, want an uncertain outcome", status, err)
		}
	}
}

func TestCanceledListingIsNotEmpty(t *testing.T) {
	t.Parallel()
	s := fakeS3(t, objectLock)
	put(t, s, "a", "text", Absent)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var last error
	for _, err := range s.List(ctx, "") {
		last = err
	}
	wantError(t, last, context.Canceled)
}

func TestS3RequestTimeoutIsRetried(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	s := fakeS3(t, func(*http.Request) (int, string) {
		return rejectIf(requests.Add(1) == 1, http.StatusBadRequest, "RequestTimeout")
	})
	if _, err := s.Put(t.Context(), "a", strings.NewReader("a"), Absent); err != nil {
		t.Error(err)
	}
}

func TestS3ListingMarksArchivedObjects(t *testing.T) {
	t.Parallel()
	s := open(t, "s3://bucket?region=us-east-1&endpoint="+serve(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult>")
		for _, class := range []string{"DEEP_ARCHIVE", "GLACIER", "GLACIER_IR", "STANDARD"} {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><StorageClass>%[1]s</StorageClass></Contents>", class)
		}
		fmt.Fprint(w, "</ListBucketResult>")
	}))
	var archived []string
	for o, err := range s.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		if o.Archived {
			archived = append(archived, o.Name)
		}
	}
	if got := strings.Join(archived, " "); got != "DEEP_ARCHIVE GLACIER" {
		t.Errorf("archived: %s", got)
	}
}

func TestS3DualStackOptionIsValidated(t *testing.T) {
	t.Parallel()
	address := "s3://bucket?region=us-east-1&endpoint=" + serve(t, http.NotFound) + "&dualstack="
	open(t, address+"true")
	if _, err := Open(address+"maybe", Options{}); err == nil || !strings.Contains(err.Error(), "true or false") {
		t.Errorf("got %v", err)
	}
}

func TestGuardErrorIsNoConflict(t *testing.T) {
	t.Parallel()
	s := fakeS3(t, objectLock).Guarded(func(context.Context) error { return ErrConflict })
	if _, err := s.Put(t.Context(), "a", strings.NewReader("a"), Absent); err == nil || errors.Is(err, ErrConflict) {
		t.Errorf("put: %v", err)
	}
	if _, err := s.Get(t.Context(), "a", 0, -1, new(strings.Builder)); !errors.Is(err, ErrNotFound) {
		t.Errorf("get: %v", err)
	}
}
