package ui

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

func TestOversizedFormNamesTheLimit(t *testing.T) {
	form := url.Values{"value": {strings.Repeat(`"`, maxForm/2)}}
	r := httptest.NewRequest(http.MethodPost, "/topics/orders", strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Body = http.MaxBytesReader(httptest.NewRecorder(), r.Body, maxForm)
	err := parseForm(r)
	if err == nil || !strings.Contains(err.Error(), "larger than 4 MiB") {
		t.Fatalf("got %v, want an error that names the limit", err)
	}
}
