package rest

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config/icebergconfig"
	"github.com/streambus/streambus/internal/system/env"
)

func madeUpSigner(service, sessionToken string) *signer {
	return &signer{SigV4{Service: service, Region: "eu-west-1"}, func(context.Context) (string, string, string, error) {
		return "MADEUPKEYID", "made-up/secret", sessionToken, nil
	}}
}

// The signatures are those of SigV4Auth in botocore 1.43.11. No request is sent.
func TestSignaturesMatchBotocore(t *testing.T) {
	for _, c := range []struct{ method, url, body, service, sessionToken, signature string }{
		{"GET", "https://catalog.example/iceberg/v1/config?warehouse=123%3As3tablescatalog%2Fa+b~", "", "glue", "",
			"e3b7872dbb54fac3d5de273df905b0884684497d85fb969ec17d9357e9b9f354"},
		{"GET", "https://catalog.example:8443/iceberg/v1/arn%3Aaws%3As3tables%3Aeu-west-1%3A123%3Abucket%2Fb/namespaces/a%1Fb/tables/t", "", "s3tables", "made-up-token",
			"6a66044bed6e055b7b7d501f6e480a6ad924691404dd38bb2ab765b1937949c1"},
		{"POST", "https://catalog.example/iceberg/v1/catalogs/123:a+b/namespaces", `{"namespace":["n"]}`, "glue", "",
			"994cc4f9e7f390410be18f6a073bcd470c56d655041201247a1906666c90b5f1"},
	} {
		r := httptest.NewRequest(c.method, c.url, nil)
		r.Header.Set("Content-Type", "application/json")
		if _, err := madeUpSigner(c.service, c.sessionToken).sign(r, []byte(c.body), time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)); err != nil {
			t.Fatal(err)
		}
		headers := "content-type;host;x-amz-content-sha256;x-amz-date"
		if c.sessionToken != "" {
			headers += ";x-amz-security-token"
		}
		want := fmt.Sprintf("AWS4-HMAC-SHA256 Credential=MADEUPKEYID/20260102/eu-west-1/%s/aws4_request, SignedHeaders=%s, Signature=%s", c.service, headers, c.signature)
		if got := r.Header.Get("Authorization"); got != want {
			t.Errorf("%s:\n got %s\nwant %s", c.url, got, want)
		}
	}
}

func TestRejectedSignatureIsReportedWithoutTheSessionToken(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		scheme, _, _ := strings.Cut(r.Header.Get("Authorization"), "/")
		http.Error(w, fmt.Sprintf(`{"message":"%s, %s"}`, scheme, r.Header.Get("X-Amz-Security-Token")), http.StatusForbidden)
	}))
	defer server.Close()
	c, err := New(env.System(), Config{URL: server.URL, Namespace: "n", SigV4: SigV4{"glue", "eu-west-1", "CONFIGUREDID:made-up"}})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"Credential=CONFIGUREDID, ", "Credential=MADEUPKEYID, [redacted]"} {
		if _, err := c.Load(t.Context(), icebergconfig.Name{Namespace: "n", Table: "t"}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
		c.signer = madeUpSigner("glue", "made-up-token")
	}
}
