package clustertest

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
)

// post sends a form of the console, as a browser does, and follows where it leads.
func (u apiUser) post(path string, pairs ...string) (int, string) {
	u.t.Helper()
	form := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		form.Add(pairs[i], pairs[i+1])
	}
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	for name, values := range u.header {
		header[name] = values
	}
	u.header = header
	return u.call("POST "+path, form.Encode())
}

func (u apiUser) expectPage(status int, response string, wantStatus int, texts ...string) {
	u.t.Helper()
	for _, text := range texts {
		if !strings.Contains(response, text) {
			u.t.Errorf("%q is missing in %d %s", text, status, response)
		}
	}
	if status != wantStatus {
		u.t.Errorf("status %d, want %d: %s", status, wantStatus, response)
	}
}

func TestConsoleShowsAndChangesTopics(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "min.insync.replicas=1")
		fill(u)
		u.expect("GET /", "", 200, ">1 of 1<")
		u.expect("GET /topics", "", 200, `<a href="/topics/orders">orders</a>`)
		u.expect("GET /topics?filter=xyz", "", 200, "No topics found")
		u.expect("GET /topics/orders", "", 200, "0xff")
		u.expect("GET /topics/orders?partition=1&from=0&to=0", "", 200, `<a href="/topics/orders/records/1/0" data-open>1:0</a>`)
		u.expect("GET /topics/orders/records/1/0", "", 200, "<dt>h</dt><dd>x</dd>")
		u.expect("GET /topics/orders/records/1/7", "", 400, "no record at orders:1:7")
		u.expect("GET /topics/orders?from=soon", "", 400, "from: ")
		u.expect("GET /topics/orders?to=soon", "", 400, "soon")
		u.expect("GET /topics/orders/partitions", "", 200, ">ISR<")
		u.expect("GET /topics/orders/groups", "", 200, `<a href="/group?name=billing">billing</a>`)
		u.expect("GET /topics/orders/configs", "", 200, "100000000")
		u.expect("GET /topics/nope", "", 404, "UNKNOWN_TOPIC_OR_PARTITION")
		u.expect("GET /nope", "", 404, "page /nope not found")
		u.expect("GET /console.css", "", 200, "color-scheme")

		status, response := u.post("/topics", "topic", "new", "partitions", "3")
		u.expectPage(status, response, 200, "streambus topic create new --partitions=3", `name="ticket"`)
		u.expect("GET /v1/topics/new", "", 404, "")
		status, response = u.confirm("/topics", "topic", "new", "partitions", "3")
		u.expectPage(status, response, 200, "<h1>new</h1>")
		status, response = u.call("GET /topics/new/configs", "")
		u.expectPage(status, response, 200, "No overrides.", "Inherited from the broker", "min.insync.replicas")
		status, response = u.post("/topics", "topic", "a/b")
		u.expectPage(status, response, 400, "INVALID_TOPIC_EXCEPTION", `value="a/b"`)

		status, response = u.post("/topics/new", "key", "k", "value", "a\r\nb", "headers", "trace: 1", "into", "2")
		u.expectPage(status, response, 200, "a\nb", "<dt>trace</dt><dd>1</dd>", "/topics/new/records/2/0")
		u.expect("GET /v1/topics/new/records", "", 200, `"value":"a\nb"`)
		status, response = u.post("/configs", "kind", "topic", "name", "new", "key", "retention.ms", "value", "5000000")
		u.expectPage(status, response, 200, "5000000", "streambus config set topic new retention.ms=5000000")
		status, response = u.confirm("/configs", "kind", "topic", "name", "new", "key", "retention.ms", "value", "5000000")
		u.expectPage(status, response, 200, "dynamic topic config")

		status, response = u.post("/topics/new/partitions", "count", "2")
		u.expectPage(status, response, 400, "INVALID_PARTITIONS")
		status, response = u.post("/topics/new/partitions", "count", "4")
		u.expectPage(status, response, 200, "from 3 partitions to 4", "streambus topic alter new --partitions=4")
		u.confirm("/topics/new/partitions", "count", "4")
		u.expect("GET /v1/topics/new/partitions", "", 200, `"partition":3`)

		status, response = u.post("/topics:delete", "topic", "new")
		u.expectPage(status, response, 200, "will be deleted", "streambus topic delete new")
		u.expect("GET /v1/topics/new", "", 200, "")
		u.confirm("/topics:delete", "topic", "new")
		u.expect("GET /v1/topics/new", "", 404, "")
	})
}

// The content of topics is shown verbatim, and never interpreted as HTML.
func TestConsoleEscapesUserContent(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		const evil = `"><script>alert('1')</script>{{.}}`
		for _, value := range []string{evil, strings.Repeat(evil, 20)} {
			if status, response := u.post("/topics/orders", "key", evil, "value", value, "headers", evil+": "+evil); status != 200 {
				t.Fatal(response)
			}
		}
		resp := u.open("GET /topics/orders", http.NoBody)
		resp.Body.Close()
		if policy := resp.Header.Get("Content-Security-Policy"); !strings.Contains(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") {
			t.Errorf("the policy is %q", policy)
		}
		u.must("POST /v1/groups/"+url.PathEscape(evil)+"/records?topics=orders&untilEnd=true&delivery=at-most-once", "")
		for _, path := range []string{
			"/topics/orders", "/topics/orders?filter=" + url.QueryEscape(evil), "/topics/orders?from=" + url.QueryEscape(evil), "/topics?filter=" + url.QueryEscape(evil),
			"/topics/orders/groups", "/topics/" + url.PathEscape(evil), "/" + url.PathEscape(evil),
		} {
			_, response := u.call("GET "+path, "")
			if strings.Contains(response, "<script>") || !strings.Contains(html.UnescapeString(response), "alert('1')") {
				t.Errorf("%s: %s", path, response)
			}
		}
	})
}

func TestConsolePaginatesRows(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		for i := range 101 {
			u.must("POST /v1/topics", fmt.Sprintf(`{"topic":"t%03d"}`, i))
		}
		first := u.must("GET /topics", "")
		_, rest, found := strings.Cut(first, `<a href="/topics?page=`)
		next, _, _ := strings.Cut(rest, `"`)
		if got := strings.Count(first, `name="topic" value="t`); got != 100 || !found {
			t.Fatalf("%d rows, and the next page is %q", got, next)
		}
		second := u.must("GET /topics?page="+html.UnescapeString(next), "")
		if strings.Count(second, `name="topic" value="t`) != 1 || !strings.Contains(second, "First page") {
			t.Errorf("the second page is %s", second)
		}
		var lines strings.Builder
		for i := range 250 {
			fmt.Fprintf(&lines, "{\"value\":\"v%03d\"}\n", i)
		}
		u.must("POST /v1/records?topic=t000", lines.String())
		page := u.must("GET /topics/t000", "")
		if strings.Count(page, `value">v`) != 100 || !strings.Contains(page, `value">v249`) {
			t.Errorf("the last hundred: %s", page)
		}
		if page = u.must("GET "+html.UnescapeString(regexp.MustCompile(`/topics/t000\?cursor=[^"]*`).FindString(page)), ""); strings.Count(page, `value">v`) != 100 || !strings.Contains(page, `value">v050`) {
			t.Errorf("the hundred before: %s", page)
		}
	})
}

func TestConsoleRequiresPermission(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
			"cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]\nSCRAM-SHA-256=[name=bob,password=bob-secret]")
		admin, bob := u, u
		admin.user, admin.password = "admin", "admin-secret"
		bob.user, bob.password = "bob", "bob-secret"
		fill(admin)
		for _, path := range []string{"/", "/topics", "/topics/orders", "/nope"} {
			u.expect("GET "+path, "", 401, "SASL_AUTHENTICATION_FAILED")
		}
		resp := u.open("GET /", http.NoBody)
		resp.Body.Close()
		if resp.Header.Get("WWW-Authenticate") == "" {
			t.Error("a browser would not ask for a password")
		}
		admin.expect("GET /", "", 200, "curl -u admin ")
		bob.expect("GET /", "", 200, "CLUSTER_AUTHORIZATION_FAILED")
		for _, path := range []string{"/", "/topics"} {
			if page := bob.must("GET "+path, ""); strings.Contains(page, "orders") || strings.Contains(page, "Healthy") {
				t.Errorf("bob sees %s", page)
			}
		}
		bob.expect("GET /topics/orders", "", 403, "TOPIC_AUTHORIZATION_FAILED")
		_, deleteTopic := admin.post("/topics:delete", "topic", "orders")
		_, deleteRecords := admin.post("/topics/orders/delete", "before", "end", "partition", "0")
		status, response := bob.post("/topics:delete", fieldsOf(deleteTopic)...)
		bob.expectPage(status, response, 409, "not found or not authorized")

		admin.must("POST /v1/acls", `{"topics":["orders"],"allowPrincipals":["bob"],"operations":["read"]}`)
		if page := bob.must("GET /topics/orders", ""); strings.Contains(page, "/delete") {
			t.Errorf("a reader is offered deletion: %s", page)
		}
		bob.expect("GET /topics/orders/delete", "", 403, "requires DELETE")
		admin.must("POST /v1/acls", `{"topics":["orders"],"allowPrincipals":["bob"],"operations":["delete"]}`)
		_, revokedTopic := bob.post("/topics:delete", "topic", "orders")
		_, revokedRecords := bob.post("/topics/orders/delete", "before", "end", "partition", "0")
		admin.must("DELETE /v1/acls?topics=orders&operations=delete", "")
		status, response = bob.post("/topics/orders/delete", fieldsOf(revokedRecords)...)
		bob.expectPage(status, response, 403, "TOPIC_AUTHORIZATION_FAILED")
		status, response = bob.post("/topics:delete", fieldsOf(revokedTopic)...)
		bob.expectPage(status, response, 403, "TOPIC_AUTHORIZATION_FAILED")

		admin.header = http.Header{"Origin": {"https://evil.example"}}
		status, response = admin.post("/topics/orders/delete", fieldsOf(deleteRecords)...)
		admin.expectPage(status, response, 403, "cross-origin")
		status, response = admin.post("/topics:delete", fieldsOf(deleteTopic)...)
		admin.expectPage(status, response, 403, "cross-origin")
		admin.header = http.Header{"Host": {"evil.example"}}
		admin.expect("GET /topics", "", 403, "Host header evil.example is not allowed")
		admin.header = nil
		admin.expect("GET /v1/topics/orders", "", 200, "orders")
	})
}
