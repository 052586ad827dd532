package objstore

import (
	"net/http"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
)

func TestUploadsNameTheirEncryption(t *testing.T) {
	t.Parallel()
	const arn = "arn:aws:kms:eu-west-1:111122223333:key/k"
	s3 := func(r *http.Request) string {
		return r.Header.Get("X-Amz-Server-Side-Encryption") + " " + r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id")
	}
	for _, test := range []struct {
		url  string
		sent func(*http.Request) string
		want string
	}{
		{"s3://bucket?region=r", s3, " "},
		{"s3://bucket?region=r&sse=AES256", s3, "AES256 "},
		{"s3://bucket?region=r&sse=aws:kms", s3, "aws:kms "},
		{"s3://bucket?region=r&sse=aws:kms:dsse&sse-kms-key-id=" + arn, s3, "aws:kms:dsse " + arn},
		{"gs://bucket?kms-key=projects/p/k", func(r *http.Request) string { return r.URL.Query().Get("kmsKeyName") }, "projects/p/k"},
		{"azblob://bucket?account=a&encryption-scope=s", func(r *http.Request) string { return r.Header.Get("X-Ms-Encryption-Scope") }, "s"},
	} {
		sent := make(chan string, 1)
		s := open(t, test.url+"&endpoint="+serve(t, func(w http.ResponseWriter, r *http.Request) {
			sent <- test.sent(r)
			w.WriteHeader(http.StatusForbidden)
		}))
		_, _ = s.Put(t.Context(), "a", strings.NewReader("a"), Absent)
		if got := <-sent; got != test.want {
			t.Errorf("%s: the upload has %q, want %q", test.url, got, test.want)
		}
	}
}

func TestInvalidEncryptionOptionsAreRejected(t *testing.T) {
	t.Parallel()
	for _, url := range []string{
		"s3://b?sse=kms", "s3://b?sse=", "s3://b?sse-kms-key-id=k", "s3://b?sse=AES256&sse-kms-key-id=k", "s3://b?sse=aws:kms&sse-kms-key-id=",
		"gs://b?kms-key=", "azblob://b?account=a&encryption-scope=",
	} {
		if _, err := Open(url+"&endpoint=http://127.0.0.1:1", Options{Env: env.System()}); err == nil {
			t.Errorf("%s was accepted", url)
		}
	}
}
