package rest

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
)

// SigV4 has the iceberg.catalog.sigv4.* properties.
type SigV4 struct{ Service, Region, Credential string }

// signer signs requests with AWS Signature Version 4. The S3 client's signer cannot: only S3 leaves the path as it is.
type signer struct {
	SigV4
	credentials func(context.Context) (accessKeyID, secret, sessionToken string, err error)
}

// newSigner returns nil if requests are not signed.
func newSigner(clock env.Clock, config Config) (*signer, error) {
	c := config.SigV4
	id, secret, _ := strings.Cut(c.Credential, ":")
	switch {
	case c == SigV4{}:
		return nil, nil
	case c.Service == "" || c.Region == "":
		return nil, errors.New("AWS SigV4 requires both iceberg.catalog.sigv4.service and iceberg.catalog.sigv4.region")
	case config.Token != "" || config.Credential != "":
		return nil, errors.New("iceberg.catalog.sigv4.service excludes iceberg.catalog.token and iceberg.catalog.credential")
	case c.Credential == "":
		return &signer{c, objstore.AWSCredentials(clock, c.Region)}, nil
	case id == "" || secret == "":
		return nil, errors.New("iceberg.catalog.sigv4.credential must have the form id:secret")
	}
	return &signer{c, func(context.Context) (string, string, string, error) { return id, secret, "", nil }}, nil
}

// sign adds the signature of a request and all its headers. It returns the session token, which AWS repeats in its error messages.
func (s *signer) sign(r *http.Request, body []byte, now time.Time) (sessionToken string, err error) {
	id, secret, sessionToken, err := s.credentials(r.Context())
	if err != nil {
		return "", fmt.Errorf("AWS SigV4: %w", err)
	}
	timestamp := now.UTC().Format("20060102T150405Z")
	r.Header.Set("X-Amz-Date", timestamp)
	r.Header.Set("X-Amz-Content-Sha256", hexHash(body))
	if sessionToken != "" {
		r.Header.Set("X-Amz-Security-Token", sessionToken)
	}
	r.URL.RawQuery = strings.ReplaceAll(r.URL.Query().Encode(), "+", "%20")
	canonical, signedHeaders := canonicalRequest(r)

	const algorithm = "AWS4-HMAC-SHA256"
	scope := []string{timestamp[:len("20060102")], s.Region, s.Service, "aws4_request"}
	signature := []byte("AWS4" + secret)
	toSign := strings.Join([]string{algorithm, timestamp, strings.Join(scope, "/"), hexHash([]byte(canonical))}, "\n")
	for _, message := range append(slices.Clone(scope), toSign) { // all but the last derive the key
		mac := hmac.New(sha256.New, signature)
		mac.Write([]byte(message))
		signature = mac.Sum(nil)
	}
	r.Header.Set("Authorization", fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%x", algorithm, id, strings.Join(scope, "/"), signedHeaders, signature))
	return sessionToken, nil
}

func canonicalRequest(r *http.Request) (text, signedHeaders string) {
	headers := map[string]string{"host": cmp.Or(r.Host, r.URL.Host)}
	for name := range r.Header {
		headers[strings.ToLower(name)] = strings.Join(strings.Fields(r.Header.Get(name)), " ")
	}
	names := slices.Sorted(maps.Keys(headers))
	segments := strings.Split(r.URL.EscapedPath(), "/")
	for i, segment := range segments {
		segments[i] = url.QueryEscape(segment) // a second time; an escaped path has no spaces
	}
	lines := []string{r.Method, strings.Join(segments, "/"), r.URL.RawQuery}
	for _, name := range names {
		lines = append(lines, name+":"+headers[name])
	}
	signedHeaders = strings.Join(names, ";")
	return strings.Join(append(lines, "", signedHeaders, r.Header.Get("X-Amz-Content-Sha256")), "\n"), signedHeaders
}

func hexHash(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}
