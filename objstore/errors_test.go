package objstore

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestVendorErrorsAreClassified(t *testing.T) {
	for _, c := range []struct {
		status                    int
		code, text                string
		retriable, busy, conflict bool
	}{
		{status: 400, code: "ThrottlingException", retriable: true, busy: true},
		{status: 400, code: "ExpiredToken", retriable: true},
		{status: 401, code: "authError", retriable: true},
		{status: 400, code: "invalid", text: `Provided CRC32C "a" doesn't match calculated CRC32C "b".`, retriable: true},
		{status: 400, code: "invalid"},
		{status: 412, code: "conditionNotMet", conflict: true},
		{status: 412, code: "orgPolicyConstraintFailed"},
		{status: 412, code: "LeaseIdMissing"},
		{status: 500, code: "OperationTimedOut", retriable: true, busy: true},
	} {
		e := responseError(c.status, c.code, c.text)
		if e.Retriable() != c.retriable || e.busy() != c.busy || errors.Is(e, ErrConflict) != c.conflict {
			t.Errorf("retriable %t, busy %t, kind %v; want %+v", e.Retriable(), e.busy(), e.kind, c)
		}
	}
}

func TestExpiredTokenIsReplaced(t *testing.T) {
	t.Setenv("AWS_SESSION_TOKEN", "old")
	s := fakeS3(t, func(r *http.Request) (int, string) {
		return rejectIf(strings.HasSuffix(r.URL.Path, "/later") && r.Header.Get("X-Amz-Security-Token") == "old", http.StatusBadRequest, "ExpiredToken")
	})
	s.o.Attempts = 2
	put(t, s, "first", "x", Absent)
	t.Setenv("AWS_SESSION_TOKEN", "new")
	put(t, s, "later", "x", Absent)
}

// GCS responds like this for an object that was copied with Content-Encoding: gzip.
func TestTransformedResponseIsAnError(t *testing.T) {
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/chunked") {
			w.(http.Flusher).Flush()
		}
		fmt.Fprint(w, "0123456789")
	})
	for _, url := range []string{"gs://bucket?endpoint=", "azblob://bucket?account=name&endpoint="} {
		for name, from := range map[string]int64{"chunked": 0, "whole": 3} {
			_, err := open(t, url+endpoint).Get(t.Context(), name, from, -1, io.Discard)
			if err == nil || !strings.Contains(err.Error(), "ignores the range") {
				t.Errorf("%s, %s: %v", url, name, err)
			}
		}
	}
}

func TestDeleteInAMissingGCSBucketFails(t *testing.T) {
	s := open(t, "gs://bucket?endpoint="+serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"error": {"message": "The specified bucket does not exist.", "errors": [{"reason": "notFound"}]}}`)
	}))
	wantError(t, s.Delete(t.Context(), "a"), ErrNoStore)
}

func TestIgnoredEndpointPathIsReported(t *testing.T) {
	for path, want := range map[string]string{"/": "", "/bucket": "", "/s3/": "s3"} {
		if got := open(t, "s3://bucket?endpoint=http://127.0.0.1"+path).IgnoredEndpointPath(); got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
}
