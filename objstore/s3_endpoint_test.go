package objstore

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
)

// handlerTransport answers requests without a network.
type handlerTransport http.HandlerFunc

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	return w.Result(), nil
}

// deleteRequest returns the URL and the signature's region of a Delete. Requests for the bucket go to the handler.
func deleteRequest(t *testing.T, address string, bucket http.HandlerFunc) (target string, err error) {
	s := open(t, address).Separate(1, nil)
	s.b.(*s3Store).http.Transport = handlerTransport(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodDelete {
			bucket(w, r)
			return
		}
		target = r.URL.String() + " " + strings.Split(r.Header.Get("Authorization"), "/")[2]
	})
	err = s.Delete(t.Context(), "a")
	return target, err
}

func TestS3Endpoints(t *testing.T) {
	for address, want := range map[string]string{
		"bucket?region=eu-west-1":                                                "https://bucket.s3.eu-west-1.amazonaws.com/a eu-west-1",
		"bucket?region=xx-new-9":                                                 "https://bucket.s3.xx-new-9.amazonaws.com/a xx-new-9",
		"bucket?region=xx-new-9&dualstack=true":                                  "https://bucket.s3.dualstack.xx-new-9.amazonaws.com/a xx-new-9",
		"bucket?region=xx-new-9&path-style=true":                                 "https://s3.xx-new-9.amazonaws.com/bucket/a xx-new-9",
		"bucket.x?region=xx-new-9":                                               "https://s3.xx-new-9.amazonaws.com/bucket.x/a xx-new-9",
		"bucket?region=cn-north-1":                                               "https://bucket.s3.cn-north-1.amazonaws.com.cn/a cn-north-1",
		"bucket?region=eusc-de-east-1":                                           "https://bucket.s3.eusc-de-east-1.amazonaws.eu/a eusc-de-east-1",
		"bucket?region=us-gov-west-1":                                            "https://bucket.s3.us-gov-west-1.amazonaws.com/a us-gov-west-1",
		"bucket?endpoint=https://s3.xx-new-9.amazonaws.com":                      "https://bucket.s3.xx-new-9.amazonaws.com/a xx-new-9",
		"bucket?endpoint=https://s3.dualstack.xx-new-9.amazonaws.com:443":        "https://bucket.s3.dualstack.xx-new-9.amazonaws.com/a xx-new-9",
		"bucket?endpoint=https://s3.xx-new-9.amazonaws.com:8443":                 "https://bucket.s3.xx-new-9.amazonaws.com:8443/a xx-new-9",
		"bucket?endpoint=https://s3.xx-new-9.amazonaws.com&dualstack=true":       "https://bucket.s3.dualstack.xx-new-9.amazonaws.com/a xx-new-9",
		"bucket?endpoint=https://s3.xx-new-9.amazonaws.com&region=eu-west-1":     "https://bucket.s3.xx-new-9.amazonaws.com/a eu-west-1",
		"bucket?endpoint=https://s3.eusc-de-east-1.amazonaws.eu":                 "https://bucket.s3.eusc-de-east-1.amazonaws.eu/a eusc-de-east-1",
		"bucket?endpoint=https://s3-fips.us-east-2.amazonaws.com":                "https://bucket.s3-fips.us-east-2.amazonaws.com/a us-east-2",
		"bucket?endpoint=https://s3.amazonaws.com&region=us-east-1":              "https://bucket.s3.amazonaws.com/a us-east-1",
		"bucket?endpoint=https://s3.amazonaws.com&region=xx-new-9":               "https://bucket.s3.xx-new-9.amazonaws.com/a xx-new-9",
		"bucket?endpoint=http://store.invalid:9000&region=auto":                  "http://store.invalid:9000/bucket/a auto",
		"bucket?endpoint=http://store.invalid:9000&region=auto&path-style=false": "http://bucket.store.invalid:9000/a auto",
	} {
		got, err := deleteRequest(t, "s3://"+address, http.NotFound)
		if err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", address, got, err, want)
		}
	}
	for _, address := range []string{"s3://bucket?region=eu-west-1/", "s3://bucket--use1-az4--x-s3?region=us-east-1"} {
		if _, err := Open(address, Options{Env: env.System()}); err == nil {
			t.Errorf("%s was accepted", address)
		}
	}
}

// Not every Amazon host has a region where the usual ones do.
func TestS3RegionOfOtherAmazonEndpoints(t *testing.T) {
	t.Setenv("AWS_REGION", "us-gov-west-1")
	for endpoint, want := range map[string]string{
		"s3-accelerate.amazonaws.com":                          "s3-accelerate.amazonaws.com/a us-gov-west-1",
		"s3-accelerate.dualstack.amazonaws.com":                "s3-accelerate.dualstack.amazonaws.com/a us-gov-west-1",
		"s3-fips-us-gov-west-1.amazonaws.com":                  "s3-fips-us-gov-west-1.amazonaws.com/a us-gov-west-1",
		"s3-fips.dualstack.us-east-2.amazonaws.com":            "s3-fips.dualstack.us-east-2.amazonaws.com/a us-east-2",
		"bucket.vpce-1a-2b.s3.eu-west-1.vpce.amazonaws.com":    "bucket.vpce-1a-2b.s3.eu-west-1.vpce.amazonaws.com/a eu-west-1",
		"s3-eu-west-1.amazonaws.com":                           "s3-eu-west-1.amazonaws.com/a eu-west-1",
		"s3-eu-west-1.amazonaws.com&dualstack=true":            "s3.dualstack.eu-west-1.amazonaws.com/a eu-west-1",
		"s3.dualstack.eu-west-1.amazonaws.com&dualstack=false": "s3.eu-west-1.amazonaws.com/a eu-west-1",
	} {
		got, err := deleteRequest(t, "s3://bucket?endpoint=https://"+endpoint, http.NotFound)
		if err != nil || got != "https://bucket."+want {
			t.Errorf("%s: got %s, %v; want https://bucket.%s", endpoint, got, err, want)
		}
	}
}

func TestS3RegionIsFound(t *testing.T) {
	locates := func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "<LocationConstraint>xx-new-9</LocationConstraint>")
	}
	denies := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }
	redirects := func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodHead {
			denies(w, r)
			return
		}
		w.Header().Set("X-Amz-Bucket-Region", "xx-new-9")
		w.WriteHeader(http.StatusMovedPermanently)
	}
	lacksLocation := func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodHead {
			denies(w, r)
			return
		}
		w.WriteHeader(http.StatusNotImplemented)
	}
	for _, c := range []struct {
		address string
		bucket  http.HandlerFunc
		want    string
	}{
		{"s3://bucket", locates, "https://bucket.s3.xx-new-9.amazonaws.com/a xx-new-9"},
		{"s3://bucket", redirects, "https://bucket.s3.xx-new-9.amazonaws.com/a xx-new-9"},
		{"s3://bucket", denies, ""},
		{"s3://bucket?endpoint=http://store.invalid", locates, "http://store.invalid/bucket/a xx-new-9"},
		{"s3://bucket?endpoint=http://store.invalid", denies, "http://store.invalid/bucket/a us-east-1"},
		{"s3://bucket?endpoint=http://store.invalid", lacksLocation, "http://store.invalid/bucket/a us-east-1"},
	} {
		got, err := deleteRequest(t, c.address, c.bucket)
		if got != c.want || (c.want == "") != (err != nil && strings.Contains(err.Error(), "set the option region")) {
			t.Errorf("%s: got %q, %v; want %q", c.address, got, err, c.want)
		}
	}
}

func TestWrongS3KeyIsNotBlamedOnTheRegion(t *testing.T) {
	_, err := deleteRequest(t, "s3://bucket?endpoint=http://store.invalid", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		io.WriteString(w, "<Error><Code>SignatureDoesNotMatch</Code></Error>")
	})
	if err == nil || !strings.Contains(err.Error(), "SignatureDoesNotMatch") || strings.Contains(err.Error(), "region") {
		t.Errorf("got %v", err)
	}
}
