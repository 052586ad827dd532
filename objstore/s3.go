package objstore

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/streambus/streambus/internal/env"
)

// s3Store is the backend for Amazon S3 and compatible servers. docs/object-stores.md lists its options and environment variables.
type s3Store struct {
	c            *minio.Client
	bucket       string
	endpointPath string // unused in requests
	credentials  *credentialCache[credentials.Value]
	encryption   encrypt.ServerSide // may be nil
	bareETags    atomic.Bool        // the server needs the ETag in a PUT's If-Match without quotes
	quotedETags  atomic.Bool        // the server has accepted the quoted form, so its conflicts are real
}

func openS3(bucket string, options url.Values, clock env.Clock) (backend, error) {
	endpoint := &url.URL{Scheme: "https", Host: "s3.amazonaws.com"}
	if e := cmp.Or(options.Get("endpoint"), os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")); e != "" {
		var err error
		if endpoint, err = parseEndpoint(e); err != nil {
			return nil, err
		}
	}
	lookup := minio.BucketLookupAuto
	if text := options.Get("path-style"); text != "" {
		pathStyle, err := strconv.ParseBool(text)
		if err != nil {
			return nil, fmt.Errorf("path-style=%q: must be true or false", text)
		}
		if lookup = minio.BucketLookupDNS; pathStyle {
			lookup = minio.BucketLookupPath
		}
	}
	// minio rewrites every Amazon endpoint according to this setting, so the default follows the endpoint.
	dualstack, err := strconv.ParseBool(cmp.Or(options.Get("dualstack"), strconv.FormatBool(strings.Contains(endpoint.Host, ".dualstack."))))
	if err != nil {
		return nil, fmt.Errorf("dualstack=%q: must be true or false", options.Get("dualstack"))
	}
	encryption, err := parseS3Encryption(options)
	if err != nil {
		return nil, err
	}
	chain := awsChain{
		client: &http.Client{Transport: newTransport()},
		region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), options.Get("region")),
	}
	cache := newCredentialCache(clock, chain.load)
	c, err := minio.New(endpoint.Host, &minio.Options{
		Creds:        credentials.New(cachedProvider{cache}),
		Secure:       endpoint.Scheme == "https",
		Region:       cmp.Or(options.Get("region"), os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		BucketLookup: lookup,
		Transport:    newTransport(),
		MaxRetries:   1, // Store retries
	})
	if err != nil {
		return nil, err
	}
	c.SetS3EnableDualstack(dualstack)
	return &s3Store{c: c, bucket: bucket, endpointPath: strings.Trim(endpoint.Path, "/"), credentials: cache, encryption: encryption}, nil
}

func (s *s3Store) convertError(err error) error {
	var r minio.ErrorResponse
	if !errors.As(err, &r) || r.StatusCode == 0 {
		return transportError(err)
	}
	e := responseError(r.StatusCode, r.Code, r.Message)
	if e.tokenExpired() {
		s.credentials.expire()
	}
	return e
}

// put sends Content-MD5, which buckets with Object Lock require and which, unlike the newer checksum headers, all S3 servers understand.
//
// Some releases of Ceph RGW compare If-Match with the bare ETag, and so reject the standard quoted form. put switches to the bare form only after
// the server has rejected the version that it still holds: a blind retry could overwrite a newer version on a server that ignores malformed headers.
func (s *s3Store) put(ctx context.Context, name string, content Content, replaces Version) (Version, error) {
	if err := s.credentials.await(ctx); err != nil {
		return "", err
	}
	sum, err := checksum(md5.New(), content)
	if err != nil {
		return "", err
	}
	bare := s.bareETags.Load()
	v, err := s.putObject(ctx, name, content, sum, replaces, bare)
	if bare || replaces == Absent {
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
	o := minio.PutObjectOptions{ContentType: "application/octet-stream", ServerSideEncryption: s.encryption}
	if replaces == Absent {
		o.SetMatchETagExcept("*")
	} else {
		o.SetMatchETag(string(replaces))
		if bareETag {
			// minio always adds quotes, and a transport cannot remove them because the header is signed. Header shares its values with o.
			o.Header()["If-Match"][0] = string(replaces)
		}
	}
	body := io.NewSectionReader(content, 0, content.Size())
	info, err := minio.Core{Client: s.c}.PutObject(ctx, s.bucket, name, body, content.Size(), base64.StdEncoding.EncodeToString(md5Sum), "", o)
	if err != nil {
		return "", replaced(s.convertError(err), "NoSuchKey")
	}
	return Version(info.ETag), nil
}

func (s *s3Store) get(ctx context.Context, name string, from, length int64, is Version) (Object, io.ReadCloser, error) {
	if err := s.credentials.await(ctx); err != nil {
		return Object{}, nil, err
	}
	var o minio.GetObjectOptions
	if r := rangeHeader(from, length); r != "" {
		o.Set("Range", r)
	}
	if is != Absent {
		if err := o.SetMatchETag(string(is)); err != nil {
			return Object{}, nil, permanent(err)
		}
	}
	body, info, header, err := minio.Core{Client: s.c}.GetObject(ctx, s.bucket, name, o)
	if err != nil {
		return Object{}, nil, s.convertError(err)
	}
	return Object{Size: wholeSize(header, from, info.Size), Version: Version(info.ETag)}, body, nil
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

// maxPageSize is what all three clouds return at once.
const maxPageSize = 1000

func (s *s3Store) list(ctx context.Context, prefix, token string) (page []Object, next string, err error) {
	if err := s.credentials.await(ctx); err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for o := range s.c.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true, StartAfter: token, MaxKeys: maxPageSize}) {
		if o.Err != nil {
			return nil, "", s.convertError(o.Err)
		}
		page = append(page, Object{Name: o.Key, Size: o.Size, Modified: o.LastModified, Archived: o.StorageClass == "GLACIER" || o.StorageClass == "DEEP_ARCHIVE"})
		if len(page) == maxPageSize {
			return page, o.Key, nil
		}
	}
	if ctx.Err() != nil { // minio ends a canceled listing as if it were complete
		return nil, "", transportError(context.Cause(ctx))
	}
	return page, "", nil
}

func (s *s3Store) delete(ctx context.Context, name string) error {
	if err := s.credentials.await(ctx); err != nil {
		return err
	}
	if err := s.c.RemoveObject(ctx, s.bucket, name, minio.RemoveObjectOptions{}); err != nil {
		return s.convertError(err)
	}
	return nil
}
