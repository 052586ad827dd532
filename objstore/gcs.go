package objstore

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"hash/crc32"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"

	"github.com/streambus/streambus/internal/system/env"
)

// gcsStore is the backend for the JSON API of Google Cloud Storage. A version is an object's generation. It uses Application Default
// Credentials, except with a plain HTTP endpoint, which is an emulator.
type gcsStore struct {
	endpoint string // without a slash at its end
	bucket   string
	kmsKey   string // may be empty
	http     *http.Client
	// token is nil without credentials.
	token *credentialCache[*oauth2.Token]
}

const gcsScope = "https://www.googleapis.com/auth/devstorage.read_write"

func openGCS(bucket string, options url.Values, clock env.Clock) (backend, error) {
	address := cmp.Or(options.Get("endpoint"), os.Getenv("STORAGE_EMULATOR_HOST"), "https://storage.googleapis.com")
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	endpoint, err := parseEndpoint(address)
	if err != nil {
		return nil, err
	}
	g := &gcsStore{endpoint: strings.TrimRight(endpoint.String(), "/"), bucket: bucket, kmsKey: options.Get("kms-key"), http: &http.Client{Transport: newTransport()}}
	if endpoint.Scheme == "https" {
		g.token = newCredentialCache(clock, googleToken)
	}
	return g, nil
}

// googleToken fetches an access token with the application default credentials.
func googleToken(ctx context.Context) (*oauth2.Token, time.Time, error) {
	ctx = context.WithValue(ctx, oauth2.HTTPClient, &http.Client{Timeout: credentialTimeout})
	found, err := google.FindDefaultCredentials(ctx, gcsScope)
	if err != nil {
		return nil, time.Time{}, err
	}
	token, err := found.TokenSource.Token()
	if err != nil {
		return nil, time.Time{}, err
	}
	return token, token.Expiry, nil
}

// send returns the response to a successful request.
func (g *gcsStore) send(ctx context.Context, method, path string, query url.Values, header http.Header, content Content) (*http.Response, error) {
	var body io.Reader
	if content != nil {
		body = io.NewSectionReader(content, 0, content.Size())
	}
	r, err := http.NewRequestWithContext(ctx, method, g.endpoint+path+"?"+query.Encode(), body)
	if err != nil {
		return nil, permanent(err)
	}
	if header != nil {
		r.Header = header
	}
	if content != nil {
		r.ContentLength = content.Size()
		r.Header.Set("Content-Type", "application/octet-stream")
		if r.ContentLength == 0 {
			r.Body = http.NoBody
		}
	}
	if g.token != nil {
		if err := g.token.await(ctx); err != nil {
			return nil, err
		}
		g.token.current().SetAuthHeader(r)
	}
	resp, err := g.http.Do(r)
	if err != nil {
		return nil, transportError(err)
	}
	if resp.StatusCode/100 == 2 {
		return resp, nil
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 16<<10))
	var answer struct {
		Error struct {
			Message string
			Errors  []struct{ Reason string }
		}
	}
	code := ""
	if json.Unmarshal(text, &answer) == nil && answer.Error.Message != "" {
		text = []byte(answer.Error.Message)
		if len(answer.Error.Errors) > 0 {
			code = answer.Error.Errors[0].Reason
		}
	}
	e := responseError(resp.StatusCode, code, string(text))
	if e.kind == ErrNotFound && strings.Contains(e.Text, "bucket does not exist") { // the reason is that of a missing object
		e = responseError(resp.StatusCode, "NoSuchBucket", string(text))
	}
	if e.tokenExpired() && g.token != nil {
		g.token.expire()
	}
	return nil, e
}

// decode reads a JSON response.
func decode(resp *http.Response, into any) error {
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, 16<<20)).Decode(into); err != nil {
		return transportError(err)
	}
	return nil
}

func (g *gcsStore) objectPath(name string) string {
	return "/storage/v1/b/" + g.bucket + "/o/" + url.PathEscape(name)
}

func (g *gcsStore) put(ctx context.Context, name string, content Content, replaces Version) (Version, error) {
	sum, err := checksum(crc32.New(crc32.MakeTable(crc32.Castagnoli)), content)
	if err != nil {
		return "", err
	}
	header := http.Header{"X-Goog-Hash": {"crc32c=" + base64.StdEncoding.EncodeToString(sum)}}
	generation := "0"
	if replaces != Absent {
		generation = string(replaces)
	}
	query := url.Values{"uploadType": {"media"}, "name": {name}, "ifGenerationMatch": {generation}, "fields": {"generation"}}
	if replaces == Any {
		query.Del("ifGenerationMatch")
	}
	if g.kmsKey != "" {
		query.Set("kmsKeyName", g.kmsKey)
	}
	resp, err := g.send(ctx, http.MethodPost, "/upload/storage/v1/b/"+g.bucket+"/o", query, header, content)
	if err != nil {
		return "", err
	}
	var made struct{ Generation string }
	if err := decode(resp, &made); err != nil {
		return "", err
	}
	return Version(made.Generation), nil
}

func (g *gcsStore) get(ctx context.Context, name string, from, length int64, is Version) (Object, io.ReadCloser, error) {
	query, header := url.Values{"alt": {"media"}}, http.Header{}
	if r := rangeHeader(from, length); r != "" {
		header.Set("Range", r)
	}
	if is != Absent {
		query.Set("ifGenerationMatch", string(is))
	}
	resp, err := g.send(ctx, http.MethodGet, g.objectPath(name), query, header, nil)
	if err != nil {
		return Object{}, nil, err
	}
	return Object{Size: wholeSize(resp.Header, from, resp.ContentLength), Version: Version(resp.Header.Get("X-Goog-Generation"))}, resp.Body, nil
}

func (g *gcsStore) list(ctx context.Context, at cursor) (page, error) {
	query := url.Values{"prefix": {at.prefix}, "maxResults": {strconv.Itoa(maxPageSize)}, "fields": {"nextPageToken,items(name,size,timeCreated)"}}
	if at.after != "" {
		query.Set("startOffset", at.after)
	}
	if at.token != "" {
		query.Set("pageToken", at.token)
	}
	resp, err := g.send(ctx, http.MethodGet, "/storage/v1/b/"+g.bucket+"/o", query, nil, nil)
	if err != nil {
		return page{}, err
	}
	var answer struct {
		NextPageToken string
		Items         []struct {
			Name        string
			Size        int64     `json:",string"`
			TimeCreated time.Time // of this generation. "updated" also advances when a lifecycle rule changes the storage class
		}
	}
	if err := decode(resp, &answer); err != nil {
		return page{}, err
	}
	objects := make([]Object, len(answer.Items))
	for i, o := range answer.Items {
		objects[i] = Object{Name: o.Name, Size: o.Size, Modified: o.TimeCreated}
	}
	return page{objects, at.resume(answer.NextPageToken)}, nil
}

func (g *gcsStore) delete(ctx context.Context, name string) error {
	resp, err := g.send(ctx, http.MethodDelete, g.objectPath(name), url.Values{}, nil, nil)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
