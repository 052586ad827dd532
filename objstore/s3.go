package objstore

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/streambus/streambus/internal/system/env"
)

// s3Store is the backend for Amazon S3 and compatible servers. docs/object-stores.md lists its options and environment variables.
//
// It uses minio-go for signatures, but builds its own requests. That library's client replaces Amazon's hosts from a fixed
// table of regions, and cannot both cancel a listing and resume it.
type s3Store struct {
	endpoint    s3Endpoint
	region      atomic.Pointer[string] // nil until it is known
	findsRegion bool                   // no region is configured
	http        *http.Client
	clock       env.Clock
	credentials *credentialCache[aws.Credentials]
	encryption  http.Header // of uploads
	bareETags   atomic.Bool // the server needs the ETag in a PUT's If-Match without quotes
	quotedETags atomic.Bool // the server has accepted the quoted form, so its conflicts are real
}

func openS3(bucket string, options url.Values, clock env.Clock) (backend, error) {
	if err := s3utils.CheckValidBucketName(bucket); err != nil {
		return nil, err
	}
	endpoint, region, err := parseS3Endpoint(bucket, options)
	if err != nil {
		return nil, err
	}
	if s3utils.IsS3ExpressBucket(bucket) && s3utils.IsAmazonEndpoint(endpoint.service(region)) {
		return nil, fmt.Errorf("%w: the listings of S3 directory buckets are not sorted", ErrUnsupported)
	}
	encryption, err := parseS3Encryption(options)
	if err != nil {
		return nil, err
	}
	cookies, err := cookiejar.New(nil) // for load balancers with sticky sessions
	if err != nil {
		return nil, err
	}
	loader := newAWSLoader(AWSIdentity{Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), region)})
	s := &s3Store{
		endpoint:    endpoint,
		findsRegion: region == "",
		http:        &http.Client{Transport: newTransport(), Jar: cookies, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
		clock:       clock,
		credentials: newCredentialCache(clock, loader.load),
		encryption:  encryption,
	}
	if region != "" {
		s.region.Store(&region)
	}
	return s, nil
}

// put sends Content-MD5, which buckets with Object Lock require and which, unlike the newer checksum headers, all S3 servers understand.
//
// Some releases of Ceph RGW compare If-Match with the bare ETag, and so reject the standard quoted form. put switches to the bare form only after
// the server has rejected the version that it still holds: a blind retry could overwrite a newer version on a server that ignores malformed headers.
func (s *s3Store) put(ctx context.Context, name string, content Content, replaces Version) (Version, error) {
	sum, err := checksum(md5.New(), content)
	if err != nil {
		return "", err
	}
	bare := s.bareETags.Load()
	v, err := s.putObject(ctx, name, content, sum, replaces, bare)
	if bare || replaces == Absent || replaces == Any {
		return v, err
	}
	if err == nil {
		s.quotedETags.Store(true)
	}
	if s.quotedETags.Load() || !errors.Is(err, ErrConflict) {
		return v, err
	}
	current, body, getErr := s.get(ctx, name, 0, -1, Absent)
	if getErr == nil {
		body.Close()
	} else if !errors.Is(getErr, ErrNotFound) {
		return "", getErr
	}
	if current.Version != replaces {
		return "", err
	}
	v, err = s.putObject(ctx, name, content, sum, replaces, true)
	if err == nil {
		s.bareETags.Store(true)
	}
	return v, err
}

func (s *s3Store) putObject(ctx context.Context, name string, content Content, md5Sum []byte, replaces Version, bareETag bool) (Version, error) {
	header := s.encryption.Clone()
	header.Set("Content-Type", "application/octet-stream")
	header.Set("Content-MD5", base64.StdEncoding.EncodeToString(md5Sum))
	switch {
	case replaces == Absent:
		header.Set("If-None-Match", "*")
	case replaces == Any:
	case bareETag:
		header.Set("If-Match", string(replaces))
	default:
		header.Set("If-Match", `"`+string(replaces)+`"`)
	}
	resp, err := s.send(ctx, s3Request{method: http.MethodPut, name: name, header: header, content: content})
	if err != nil {
		return "", replaced(err, "NoSuchKey")
	}
	v := s3Version(resp)
	if v != Absent {
		resp.Body.Close()
		return v, nil
	}
	// A gateway may have answered in the store's place, or the store may have failed after it had sent the status.
	e, _ := s.readError(resp, name)
	if resp.StatusCode != http.StatusOK || e.Code != "" {
		return "", transportError(fmt.Errorf("the response does not confirm the upload: %d %s %s", resp.StatusCode, e.Code, e.Text))
	}
	return Absent, nil // Probe refuses a store without versions
}

func s3Version(resp *http.Response) Version {
	return Version(strings.Trim(resp.Header.Get("ETag"), `"`))
}

func (s *s3Store) get(ctx context.Context, name string, from, length int64, is Version) (Object, io.ReadCloser, error) {
	header := http.Header{}
	if r := rangeHeader(from, length); r != "" {
		header.Set("Range", r)
	}
	if is != Absent {
		header.Set("If-Match", `"`+string(is)+`"`)
	}
	resp, err := s.send(ctx, s3Request{method: http.MethodGet, name: name, header: header})
	if err != nil {
		return Object{}, nil, err
	}
	return Object{Size: wholeSize(resp.Header, from, resp.ContentLength), Version: s3Version(resp)}, resp.Body, nil
}

// rangeHeader is empty for a whole object.
func rangeHeader(from, length int64) string {
	switch {
	case length >= 0:
		return fmt.Sprintf("bytes=%d-%d", from, from+length-1)
	case from > 0:
		return fmt.Sprintf("bytes=%d-", from)
	}
	return ""
}

// wholeSize returns an object's size from the response to a request for its bytes from from on, which has sent bytes. It returns -1 if
// the response has no size, or ignores the range.
func wholeSize(h http.Header, from, sent int64) int64 {
	if _, total, ok := strings.Cut(h.Get("Content-Range"), "/"); ok {
		if n, err := strconv.ParseInt(total, 10, 64); err == nil {
			return n
		}
	}
	if from > 0 && sent != 0 {
		return -1
	}
	return sent
}

// s3Listing is the response to ListObjectsV2.
type s3Listing struct {
	XMLName               xml.Name
	IsTruncated           bool
	NextContinuationToken string
	EncodingType          string
	Contents              []struct {
		Key          string
		Size         int64
		LastModified time.Time
		StorageClass string
	}
}

func (s *s3Store) list(ctx context.Context, at cursor) (page, error) {
	query := url.Values{"list-type": {"2"}, "prefix": {at.prefix}, "max-keys": {strconv.Itoa(maxPageSize)}, "encoding-type": {"url"}}
	if at.token != "" {
		query.Set("continuation-token", at.token)
	} else if at.after != "" {
		query.Set("start-after", at.after)
	}
	resp, err := s.send(ctx, s3Request{method: http.MethodGet, query: query})
	if err != nil {
		return page{}, err
	}
	var listing s3Listing
	if err := decodeXML(resp, &listing); err != nil {
		return page{}, err
	}
	if root := listing.XMLName.Local; !strings.HasPrefix(root, "ListBucket") && !strings.HasPrefix(root, "ListObjects") {
		return page{}, transportError(fmt.Errorf("the response is not a listing, but <%s>", root))
	}
	var p page
	if listing.IsTruncated {
		p.next = at.resume(listing.NextContinuationToken)
		if p.next == nil {
			return page{}, responseError(http.StatusNotImplemented, "", "a truncated listing has no continuation token: the store must support ListObjectsV2")
		}
	}
	for _, o := range listing.Contents {
		if listing.EncodingType == "url" {
			o.Key, err = url.QueryUnescape(o.Key)
			if err != nil {
				return page{}, transportError(err)
			}
		}
		archived := o.StorageClass == "GLACIER" || o.StorageClass == "DEEP_ARCHIVE"
		p.objects = append(p.objects, Object{Name: o.Key, Size: o.Size, Modified: o.LastModified.Truncate(time.Millisecond), Archived: archived})
	}
	return p, nil
}

func (s *s3Store) delete(ctx context.Context, name string) error {
	resp, err := s.send(ctx, s3Request{method: http.MethodDelete, name: name})
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
