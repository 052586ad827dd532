package icebergrest

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

const tables = "/v1/namespaces/default/tables"

// fixture is a catalog whose client may read orders, describe public, and do nothing with other topics.
type fixture struct {
	t        *testing.T
	handler  http.Handler
	metadata string
	etag     string // sent as If-None-Match
	outage   error
	authErr  error
	denials  []string
	failures []error
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, metadata: `{"current-snapshot-id":9007199254740993}`}
	f.handler = New(&Options{
		Catalog: f,
		Audit:   func(e audit.Event) { f.denials = append(f.denials, e.Operation+" "+e.Resource) },
		Failed:  func(err error) { f.failures = append(f.failures, err) },
		Rights: func(security.Client) Rights {
			return func(operation kmsg.ACLOperation, _ kmsg.ACLResourceType, topic string) bool {
				return topic == "" || topic == "orders" || topic == "public" && operation == kmsg.ACLOperationDescribe
			}
		},
	}, f.caller)
	return f
}

func (f *fixture) caller(context.Context) (security.Client, error) {
	return security.Client{}, f.authErr
}

func (f *fixture) ClientConfig() map[string]string { return map[string]string{"s3.region": "north"} }

func (f *fixture) Tables(context.Context) ([]string, error) {
	return []string{"orders", "orders~dlq", "private", "public", "secret~dlq", "~dlq"}, f.outage
}

func (f *fixture) Load(ctx context.Context, name string) (string, []byte, error) {
	names, err := f.Tables(ctx)
	if !slices.Contains(names, name) {
		err = fs.ErrNotExist
	}
	return "s3://lake/" + name, []byte(f.metadata), err
}

func (f *fixture) expect(method, path string, status int, text string) *httptest.ResponseRecorder {
	f.t.Helper()
	r := httptest.NewRequest(method, Prefix+path, nil)
	r.Header.Set("If-None-Match", f.etag)
	w := httptest.NewRecorder()
	f.handler.ServeHTTP(w, r)
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		f.t.Errorf("%s %s: %d %s, want %d with %s", method, path, w.Code, w.Body, status, text)
	}
	return w
}

func TestEndpoints(t *testing.T) {
	f := newFixture(t)
	f.expect("GET", "/v1/config", 200, `"defaults":{"s3.region":"north"}`)
	f.expect("GET", "/v1/config?warehouse=any", 200, `"HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}"`)
	f.expect("GET", "/v1/namespaces?parent=", 200, `{"namespaces":[["default"]]}`)
	f.expect("GET", "/v1/namespaces?parent=default", 200, `{"namespaces":[]}`)
	f.expect("GET", "/v1/namespaces/default", 200, `{"namespace":["default"],"properties":{}}`)
	f.expect("HEAD", "/v1/namespaces/default", 204, "")
	f.expect("HEAD", "/v1/namespaces/other", 404, "")
	f.expect("GET", "/v1/namespaces/default/views", 200, `"identifiers":[]`)
	for _, path := range []string{"?parent=other", "/other", "/other/tables", "/other/views"} {
		f.expect("GET", "/v1/namespaces"+path, 404, `{"error":{"code":404,"type":"NoSuchNamespaceException"`)
	}
	f.expect("GET", tables+"/orders%7Edlq", 200, `{"metadata-location":"s3://lake/orders~dlq","metadata":`+f.metadata+`}`)
	for _, path := range []string{tables + "/orders~0", tables + "/~dlq", tables + "/a%2Fb", "/v1/namespaces/default%1Forders/tables/snapshots"} {
		f.expect("GET", path, 404, "NoSuchTableException")
	}
	f.expect("POST", tables+"/orders/metrics", 204, "")
	f.expect("GET", "/v2", 404, "has no endpoint")
	f.expect("POST", "/v1/oauth/tokens", 400, "issues no tokens")
	for _, path := range []string{"/v1/namespaces", "/v1/namespaces/default", tables, tables + "/orders", "/v1/tables/rename", "/v1/transactions/commit"} {
		f.expect("POST", path, 403, "read-only")
		f.expect("DELETE", path, 403, "read-only")
	}
}

func TestPagesOmitHiddenTables(t *testing.T) {
	f := newFixture(t)
	const first = `{"namespace":["default"],"name":"orders"},{"namespace":["default"],"name":"orders~dlq"}`
	const last = `{"namespace":["default"],"name":"public"}],"next-page-token":null}`
	f.expect("GET", tables+"?pageSize=1", 200, "["+first+","+last)
	f.expect("GET", tables+"?pageSize=2&pageToken=", 200, "["+first+`],"next-page-token":"orders~dlq"}`)
	f.expect("GET", tables+"?pageSize=1&pageToken=orders~dlq", 200, "["+last)
	f.expect("GET", tables+"?pageSize=0&pageToken=", 400, "pageSize")
}

func TestDenialsAreAuditedAndHideExistence(t *testing.T) {
	f := newFixture(t)
	f.expect("HEAD", tables+"/public", 204, "")
	f.expect("GET", tables+"/public", 403, "needs READ permission on TOPIC:public")
	for _, method := range []string{"GET", "HEAD"} {
		existing := f.expect(method, tables+"/secret~dlq", 403, "ForbiddenException")
		f.expect(method, tables+"/secret", 403, existing.Body.String())
	}
	want := []string{"READ TOPIC:public", "READ TOPIC:secret", "READ TOPIC:secret", "DESCRIBE TOPIC:secret", "DESCRIBE TOPIC:secret"}
	if !slices.Equal(f.denials, want) {
		t.Errorf("audited %q", f.denials)
	}
}

func TestETagFollowsTheMetadata(t *testing.T) {
	f := newFixture(t)
	f.etag = f.expect("GET", tables+"/orders", 200, "").Header().Get("ETag")
	f.expect("GET", tables+"/orders", 304, "")
	f.metadata = "{}"
	f.expect("GET", tables+"/orders", 200, `"metadata":{}`)
}

func TestFailuresAreNotEmptyResults(t *testing.T) {
	f := newFixture(t)
	f.metadata = "{"
	f.expect("GET", tables+"/orders", 500, "InternalServerError")
	f.outage = errors.New("get secret/metadata: timeout")
	f.expect("GET", tables, 503, `"`+errWarehouse.Message+`"`)
	f.expect("HEAD", tables+"/orders", 503, "")
	if len(f.failures) != 2 {
		t.Errorf("reported %v", f.failures)
	}
	f.handler = New(nil, f.caller)
	f.expect("GET", "/v1/config", 501, "iceberg.warehouse.url")
	f.authErr = kafkaproto.ErrThrottlingQuotaExceeded
	f.expect("GET", "/v1/config", 429, "SlowDownException")
}

func TestSnapshotsParameter(t *testing.T) {
	f := newFixture(t)
	const refs = `"refs":{"main":{"snapshot-id":9007199254740993},"tag":{"snapshot-id":1}},"snapshot-log":[{"snapshot-id":9007199254740992}]`
	f.metadata = `{` + refs + `,"snapshots":[{"snapshot-id":1,"x":2},{"snapshot-id":9007199254740992},{"snapshot-id":9007199254740993}]}`
	f.expect("GET", tables+"/orders?snapshots=bogus", 400, "must be all or refs")
	f.etag = f.expect("GET", tables+"/orders?snapshots=all", 200, f.metadata).Header().Get("ETag")
	f.expect("GET", tables+"/orders?snapshots=refs", 200, `{`+refs+`,"snapshots":[{"snapshot-id":1,"x":2},{"snapshot-id":9007199254740993}]}`)
}
