package objstore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/xml"
	"fmt"
	"hash"
	"io"
	"maps"
	"net/http"
	"net/url"

	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// s3Request is a call of the S3 API.
type s3Request struct {
	method  string
	name    string // of the object; empty for the bucket
	query   url.Values
	header  http.Header
	content Content // may be nil
}

// send returns the response to a successful request. The caller closes its body.
func (s *s3Store) send(ctx context.Context, r s3Request) (*http.Response, error) {
	region := s.region.Load()
	if region == nil {
		found, err := s.findRegion(ctx)
		if err != nil {
			return nil, err
		}
		if s.endpoint.isGlobal() && !awsRegionName.MatchString(found) { // it becomes part of the host
			return nil, permanent(errNoRegion)
		}
		region = &found
		s.region.Store(region)
	}
	resp, err := s.roundTrip(ctx, *region, r)
	if err != nil || resp.StatusCode/100 == 2 {
		return resp, err
	}
	e, actual := s.readError(resp, r.name)
	if actual != "" && actual != *region {
		e.Text = short(fmt.Sprintf("%s (the bucket is in region %s, not %s: check the options region and endpoint)", e.Text, actual, *region))
		if s.findsRegion {
			s.region.Store(&actual)
		}
	}
	return nil, e
}

// emptySHA256 is the hash of a request without a body.
var emptySHA256 = fmt.Sprintf("%x", sha256.Sum256(nil))

// roundTrip signs and sends a request, and returns any response. An empty region means that it is not known yet.
func (s *s3Store) roundTrip(ctx context.Context, region string, r s3Request) (*http.Response, error) {
	if err := s.credentials.await(ctx); err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, r.method, s.endpoint.url(region, r.name, r.query), nil)
	if err != nil {
		return nil, permanent(err)
	}
	req.Header.Set("User-Agent", "streambus")
	maps.Copy(req.Header, r.header)
	payloadHash := emptySHA256
	if r.content != nil && r.content.Size() > 0 {
		req.Body = io.NopCloser(io.NewSectionReader(r.content, 0, r.content.Size()))
		req.ContentLength = r.content.Size()
		payloadHash = "UNSIGNED-PAYLOAD"
	}
	req.Header.Set("X-Amz-Content-Sha256", payloadHash)
	key := s.credentials.current()
	region = cmp.Or(region, globalRegion)
	switch {
	case req.Body != nil && req.URL.Scheme == "http": // without TLS, the signature must protect the body
		req = signer.StreamingSignV4(req, key.AccessKeyID, key.SecretAccessKey, key.SessionToken, region, req.ContentLength, s.clock.Now().UTC(), chunkHash{sha256.New()})
	case s.endpoint.given != nil && s3utils.IsAmazonOutpostsEndpoint(*s.endpoint.given):
		req = signer.SignV4Outposts(*req, key.AccessKeyID, key.SecretAccessKey, key.SessionToken, region)
	default:
		req = signer.SignV4(*req, key.AccessKeyID, key.SecretAccessKey, key.SessionToken, region)
	}
	resp, err := s.http.Do(req)
	if err != nil {
		return nil, transportError(err)
	}
	return resp, nil
}

// chunkHash is the hash that the streaming signer expects.
type chunkHash struct{ hash.Hash }

func (chunkHash) Close() {}

// readError converts and closes the response to a request for an object, or for the bucket if name is empty. It also returns the bucket's
// region, if the response names it.
func (s *s3Store) readError(resp *http.Response, name string) (e *Error, region string) {
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 16<<10))
	var body struct{ Code, Message, Region string }
	if xml.Unmarshal(text, &body) != nil || body.Code == "" { // the response of a proxy, or to HEAD
		body.Message = cmp.Or(string(text), http.StatusText(resp.StatusCode))
		switch {
		case resp.StatusCode == http.StatusForbidden:
			body.Code = "AccessDenied"
		case resp.StatusCode == http.StatusNotFound && name == "":
			body.Code = "NoSuchBucket"
		case resp.StatusCode == http.StatusNotFound:
			body.Code = "NoSuchKey"
		}
	}
	e = responseError(resp.StatusCode, body.Code, body.Message)
	if e.tokenExpired() {
		s.credentials.expire()
	}
	return e, cmp.Or(resp.Header.Get("X-Amz-Bucket-Region"), body.Region)
}

// decodeXML reads and closes a response.
func decodeXML(resp *http.Response, into any) error {
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 16<<20)) // to its end, so that the connection is reused
	if err == nil {
		err = xml.Unmarshal(text, into)
	}
	if err != nil {
		return transportError(err)
	}
	return nil
}
