package objstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// s3Store speaks to Amazon S3 and to what is compatible with it.
//
// Credentials: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (AWS_SESSION_TOKEN), else ~/.aws/credentials (AWS_PROFILE), else the role of the pod,
// container or instance (not that of the instance if AWS_EC2_METADATA_DISABLED is true). The region comes from the URL, AWS_REGION or
// AWS_DEFAULT_REGION; without one the store is asked. AWS_ENDPOINT_URL_S3 and AWS_ENDPOINT_URL stand for the option endpoint.
type s3Store struct {
	c      *minio.Client
	bucket string
}

func openS3(bucket string, options url.Values) (backend, error) {
	endpoint := &url.URL{Scheme: "https", Host: "s3.amazonaws.com"}
	if e := firstOf(options.Get("endpoint"), os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")); e != "" {
		var err error
		if endpoint, err = parseEndpoint(e); err != nil {
			return nil, err
		}
	}
	lookup := minio.BucketLookupAuto
	if text := options.Get("path-style"); text != "" {
		pathStyle, err := strconv.ParseBool(text)
		if err != nil {
			return nil, fmt.Errorf("path-style=%q: it is true or false", text)
		}
		if lookup = minio.BucketLookupDNS; pathStyle {
			lookup = minio.BucketLookupPath
		}
	}
	c, err := minio.New(endpoint.Host, &minio.Options{
		Creds:        credentials.New(&s3Credentials{credentials.Chain{Providers: s3Providers()}}),
		Secure:       endpoint.Scheme == "https",
		Region:       firstOf(options.Get("region"), os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		BucketLookup: lookup,
		Transport:    newTransport(),
		MaxRetries:   1, // Store does that
	})
	if err != nil {
		return nil, err
	}
	return &s3Store{c, bucket}, nil
}

func firstOf(values ...string) string {
	for _, v := range values {
		if v != "" {
			return v
		}
	}
	return ""
}

func s3Providers() []credentials.Provider {
	providers := []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}
	role := firstOf(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"), os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI"))
	if role != "" || !strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		providers = append(providers, &credentials.IAM{})
	}
	return providers
}

// s3Credentials is a chain that says so when it finds nothing, where minio's would go on without a login.
type s3Credentials struct{ credentials.Chain }

func (c *s3Credentials) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := c.Chain.RetrieveWithCredContext(cc)
	if err == nil && v.AccessKeyID == "" {
		err = errors.New("no credentials: there is no AWS_ACCESS_KEY_ID with AWS_SECRET_ACCESS_KEY, no profile in ~/.aws/credentials, and no role")
	}
	return v, err
}

func (c *s3Credentials) Retrieve() (credentials.Value, error) { return c.RetrieveWithCredContext(nil) }

func s3Error(err error) error {
	var r minio.ErrorResponse
	if !errors.As(err, &r) || r.StatusCode == 0 {
		return unanswered(err)
	}
	return answered(r.StatusCode, r.Code, r.Message)
}

func (s *s3Store) put(ctx context.Context, name string, content Content, replaces Version) (Version, error) {
	o := minio.PutObjectOptions{DisableMultipart: true, ContentType: "application/octet-stream"}
	if replaces == Absent {
		o.SetMatchETagExcept("*")
	} else {
		o.SetMatchETag(string(replaces))
	}
	info, err := s.c.PutObject(ctx, s.bucket, name, io.NewSectionReader(content, 0, content.Size()), content.Size(), o)
	if err != nil {
		return "", replaced(s3Error(err), "NoSuchKey")
	}
	return Version(info.ETag), nil
}

func (s *s3Store) get(ctx context.Context, name string, from, length int64, is Version) (Object, io.ReadCloser, error) {
	var o minio.GetObjectOptions
	if r := rangeHeader(from, length); r != "" {
		o.Set("Range", r)
	}
	if is != Absent {
		if err := o.SetMatchETag(string(is)); err != nil {
			return Object{}, nil, final(err)
		}
	}
	body, info, header, err := minio.Core{Client: s.c}.GetObject(ctx, s.bucket, name, o)
	if err != nil {
		return Object{}, nil, s3Error(err)
	}
	return Object{Size: wholeSize(header, info.Size), Version: Version(info.ETag)}, body, nil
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

// wholeSize is the size of an object of which a part was answered (Content-Range: bytes 0-9/100), or else sent.
func wholeSize(h http.Header, sent int64) int64 {
	if _, total, ok := strings.Cut(h.Get("Content-Range"), "/"); ok {
		if n, err := strconv.ParseInt(total, 10, 64); err == nil {
			return n
		}
	}
	return sent
}

// longestPage is what all three clouds return at once.
const longestPage = 1000

func (s *s3Store) list(ctx context.Context, prefix, token string) (page []Object, next string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for o := range s.c.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true, StartAfter: token, MaxKeys: longestPage}) {
		if o.Err != nil {
			return nil, "", s3Error(o.Err)
		}
		page = append(page, Object{Name: o.Key, Size: o.Size, Modified: o.LastModified})
		if len(page) == longestPage {
			return page, o.Key, nil
		}
	}
	return page, "", nil
}

func (s *s3Store) delete(ctx context.Context, name string) error {
	if err := s.c.RemoveObject(ctx, s.bucket, name, minio.RemoveObjectOptions{}); err != nil {
		return s3Error(err)
	}
	return nil
}
