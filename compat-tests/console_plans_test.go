package compat

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kadm"
)

// consoleChange describes how to use a changing route. In all texts, NAME stands for a new topic with three records, which are 3, 2 and 1
// hours old, and for the other resources of one attempt. NAME-copy is an empty topic. Steps are API calls, or those of planCluster.step.
type consoleChange struct {
	route                string
	setup                []string
	page, action, fields string // the page, the action of its form, and the values to enter
	// After the change, the response to GET state has count occurrences of text.
	state, text string
	count       int
	stale       []string // what happens between the preview and its confirmation
	survives    bool     // the plan is still valid then, and has the same effect
	onTopic     bool     // recreating the topic invalidates the plan
	recreate    []string // the steps for that, if the topic is not NAME
	final       bool     // a plan that is invalid has no successor
}

const (
	appendRecord  = `POST /v1/topics/NAME/records later`
	commitOffset0 = `POST /v1/groups/NAME/offsets:reset {"topics":["NAME"],"to":"0"}`
	commitOffset2 = `POST /v1/groups/NAME/offsets:reset {"topics":["NAME"],"to":"2"}`
	allowReading  = `POST /v1/acls {"topics":["NAME"],"allowPrincipals":["NAME"],"operations":["read"]}`
	registerInt   = `POST /schema-registry/subjects/NAME/versions {"schema":"\"int\""}`
	registerLong  = `POST /schema-registry/subjects/NAME/versions {"schema":"\"long\""}`
	undrainNode3  = `DELETE /v1/nodes/3/drain`
)

// The drains come first, because internal topics need all three nodes.
var consoleChanges = []consoleChange{
	{route: "/brokers/{node}/drain", setup: []string{undrainNode3, `POST /v1/topics {"topic":"NAME-3","replicaAssignment":"3"}`},
		page: "/brokers/3", action: "/brokers/3/drain", fields: "move=replicas", state: "/v1/topics/NAME-3", text: `"replicas":[3]`,
		stale:   []string{`POST /v1/topics {"topic":"NAME-new","replicaAssignment":"3"}`},
		onTopic: true, recreate: []string{"DELETE /v1/topics/NAME-3", `POST /v1/topics {"topic":"NAME-3","replicaAssignment":"3"}`}},
	{route: "/brokers/{node}/undrain", setup: []string{undrainNode3, `POST /v1/nodes/3/drain {"forRestart":true}`, "await leaders"},
		page: "/brokers/3", action: "/brokers/3/undrain", state: "/v1/configs/broker?default=true", text: `"value":"3"`, stale: []string{`POST /v1/nodes/3/drain {}`, "await replicas"}},
	{route: "/brokers:elect", setup: []string{"demote NAME-a"}, page: "/brokers", action: "/brokers:elect",
		state: "/v1/topics/NAME-a", text: `"leader":2`, count: 1, stale: []string{"demote NAME-b"}, survives: true,
		onTopic: true, recreate: []string{"DELETE /v1/topics/NAME-a", "demote NAME-a"}},
	{route: "/topics", page: "/topics:new", action: "/topics", fields: "topic=NAME-new&partitions=2&replicas=1",
		state: "/v1/topics?filter=NAME-new", text: `"partitions":2`, count: 1, stale: []string{`POST /v1/topics {"topic":"NAME-new","partitions":1}`}, final: true},
	{route: "/topics:delete", page: "/topics/NAME/delete", action: "/topics:delete",
		state: "/v1/topics?filter=NAME", text: `"NAME"`, stale: []string{appendRecord}, survives: true, onTopic: true},
	{route: "/topics/{topic}", page: "/topics/NAME/records/0/0", action: "/topics/NAME",
		state: "/v1/topics/NAME/records", text: `"value":"old\r\n3"`, count: 2, stale: []string{appendRecord}, survives: true, onTopic: true},
	{route: "/topics/{topic}/replay", page: "/topics/NAME/replay", action: "/topics/NAME/replay", fields: "into=NAME-copy",
		state: "/v1/topics/NAME-copy/records", text: `"offset"`, count: 3, stale: []string{appendRecord}, survives: true, onTopic: true},
	{route: "/topics/{topic}/delete", page: "/topics/NAME/delete", action: "/topics/NAME/delete", fields: "before=time&time=CUTOFF",
		state: "/v1/topics/NAME/records", text: `"old`, count: 1, stale: []string{appendRecord}, survives: true, onTopic: true},
	{route: "/topics/{topic}/delete", page: "/topics/NAME/delete", action: "/topics/NAME/delete", fields: "before=end",
		state: "/v1/topics/NAME", text: `"start":3`, count: 1, stale: []string{appendRecord}, survives: true, onTopic: true},
	{route: "/topics/{topic}/partitions", page: "/topics/NAME/partitions", action: "/topics/NAME/partitions", fields: "count=3",
		state: "/v1/topics/NAME", text: `"partition":`, count: 3, stale: []string{`PATCH /v1/topics/NAME {"partitions":2}`, `see /v1/topics/NAME "partition":1`}, onTopic: true},
	{route: "/configs", page: "/topics/NAME/configs", action: "/configs", fields: "key=retention.ms&value=5400000",
		state: "/v1/configs/topic/NAME", text: "5400000", count: 1, stale: []string{`PATCH /v1/configs/topic/NAME {"set":{"retention.ms":"-1"}}`}, onTopic: true},
	{route: "/group:reset", setup: []string{commitOffset0}, page: "/group?name=NAME", action: "/group:reset", fields: "topics=NAME&to=shift&shift=1",
		state: "/v1/groups/NAME", text: `"committed":1`, count: 1, stale: []string{commitOffset2}, onTopic: true},
	{route: "/group:delete", setup: []string{commitOffset0}, page: "/group?name=NAME", action: "/group:delete",
		state: "/v1/groups", text: `"NAME"`, stale: []string{commitOffset2}, onTopic: true},
	{route: "/group:delete-offsets", setup: []string{commitOffset0}, page: "/group?name=NAME", action: "/group:delete-offsets", fields: "topic=NAME",
		state: "/v1/groups/NAME", text: `"committed":0`, stale: []string{commitOffset2}, onTopic: true},
	{route: "/schemas", setup: []string{registerInt}, page: "/schemas:new?subject=NAME", action: "/schemas", fields: `schema="double"`,
		state: "/schema-registry/subjects/NAME/versions/latest", text: "double", count: 1, stale: []string{registerLong}},
	{route: "/schema:config", setup: []string{registerInt}, page: "/schema?subject=NAME", action: "/schema:config", fields: "level=NONE",
		state: "/schema-registry/config/NAME?defaultToGlobal=true", text: "NONE", count: 1, stale: []string{`PUT /schema-registry/config/NAME {"compatibility":"FULL"}`}},
	{route: "/schema:delete", setup: []string{registerInt}, page: "/schema?subject=NAME", action: "/schema:delete", fields: "version=all",
		state: "/schema-registry/subjects", text: `"NAME"`, stale: []string{registerLong}},
	{route: "/access", page: "/access", action: "/access", fields: "principal=User:*&permission=DENY&name=NAME",
		state: "/v1/acls?topics=NAME", text: "DENY", count: 1, stale: []string{allowReading}},
	{route: "/access/remove", setup: []string{allowReading}, action: "/access/remove",
		page:  "/access/remove?resource=TOPIC&name=NAME&pattern=LITERAL&principal=User:NAME&host=*&operation=READ&permission=ALLOW",
		state: "/v1/acls?topics=NAME", text: "ALLOW", stale: []string{"DELETE /v1/acls?topics=NAME"}, final: true},
	{route: "/access/quotas", page: "/access/quotas", action: "/access/quotas", fields: "user=NAME&quota=producer_byte_rate&value=5000",
		state: "/v1/quotas?user=NAME", text: "5000", count: 1, stale: []string{`PATCH /v1/quotas {"user":"NAME","set":{"producer_byte_rate":7000}}`}},
	{route: "/access/quotas/remove", setup: []string{`PATCH /v1/quotas {"user":"NAME","set":{"producer_byte_rate":5000}}`},
		page: "/access/quotas/remove?user=NAME&quota=producer_byte_rate", action: "/access/quotas/remove", state: "/v1/quotas?user=NAME", text: "producer_byte_rate",
		stale: []string{`PATCH /v1/quotas {"user":"NAME","set":{"producer_byte_rate":7000}}`}},
	{route: "/access/users", page: "/access/users", action: "/access/users", fields: "user=NAME&password=secret",
		state: "/v1/users", text: `"NAME"`, count: 2, stale: []string{`PUT /v1/users/NAME {"password":"p","mechanisms":["SCRAM-SHA-256"]}`}, final: true},
	{route: "/access/users/remove", setup: []string{`PUT /v1/users/NAME {"password":"p","mechanisms":["SCRAM-SHA-256"]}`},
		page: "/access/users/remove?user=NAME", action: "/access/users/remove", state: "/v1/users", text: `"NAME"`, stale: []string{`PUT /v1/users/NAME {"password":"p"}`}},
	{route: "/diagnostics/log", setup: []string{`PATCH /v1/configs/broker-logger/2 {"set":{"root":"INFO"}}`},
		page: "/diagnostics/log", action: "/diagnostics/log", fields: "node=2&level=WARN", state: "/v1/configs/broker-logger/2?all=true", text: `"root","value":"WARN"`, count: 1,
		stale: []string{`PATCH /v1/configs/broker-logger/2 {"set":{"root":"ERROR"}}`}, survives: true},
	{route: "/transactions/abort", setup: []string{"begin NAME"}, page: "/transactions/abort?id=NAME", action: "/transactions/abort",
		state: "/v1/transactions/NAME", text: "Ongoing", stale: []string{"begin NAME"}},
	{route: "/transactions/hanging/abort", setup: []string{"hang NAME"}, page: "/transactions/hanging/abort?topic=NAME&partition=0&offset=3",
		action: "/transactions/hanging/abort", state: "/v1/topics/NAME/producers", text: `"transactionStart":3`,
		stale: []string{`POST /v1/transactions:abort {"topic":"NAME","partition":0,"startOffset":3}`}, final: true, onTopic: true},
}

func TestEveryConsoleChangeIsTried(t *testing.T) {
	source, err := os.ReadFile("../admin/ui/views.go")
	noError(t, err)
	tried := []string{"/login", "/logout", "/diagnostics/bundle"} // these do not change the cluster
	for _, c := range consoleChanges {
		tried = append(tried, c.route)
	}
	var served []string
	for _, m := range regexp.MustCompile(`"([A-Z]+) (/\S*)":`).FindAllStringSubmatch(string(source), -1) {
		if m[1] != "GET" {
			served = append(served, m[2])
		}
	}
	slices.Sort(served)
	slices.Sort(tried)
	tried = slices.Compact(tried)
	if !slices.Equal(served, tried) {
		t.Errorf("the console serves\n%q, but consoleChanges has\n%q", served, tried)
	}
}

// planCluster is three nodes in different time zones behind a round-robin proxy with 200 ms of latency, and a browser.
type planCluster struct {
	*cluster
	browser context.Context
	url     string
	axe     string
}

func startPlanCluster(t *testing.T) *planCluster {
	notKafka(t)
	needTool(t, "chromium")
	secret := t.TempDir() + "/secret"
	noError(t, os.WriteFile(secret, bytes.Repeat([]byte("0123456789abcdef"), 4), 0o600))
	c := &planCluster{axe: axe(t), cluster: newCluster(t, nil, "--set", "schema.registry.listener=127.0.0.1:0", "--set", "auto.leader.rebalance.enable=false",
		"--set", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "--set", "super.users=User:ANONYMOUS;User:admin",
		"--add-scram", "SCRAM-SHA-256=[name=admin,password=secret]",
		"--set", "transaction.partition.verification.enable=false", "--set", "cluster.secret.file="+secret)}
	for i, zone := range []string{"America/Los_Angeles", "Asia/Kolkata", "Pacific/Auckland"} {
		_, err := time.LoadLocation(zone) // without the zone's data, a node would use UTC
		noError(t, err)
		c.nodes[i].env = append(os.Environ(), "TZ="+zone)
	}
	c.start()
	var pages atomic.Int32
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			if r.In.Header.Get("Sec-Fetch-Dest") == "document" { // so that a confirmation never reaches the node of its preview first
				pages.Add(1)
			}
			r.Out.SetBasicAuth("admin", "secret")
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = c.nodes[pages.Load()%clusterNodes].admin
			time.Sleep(100 * time.Millisecond)
		},
		ModifyResponse: func(*http.Response) error {
			time.Sleep(100 * time.Millisecond)
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusBadGateway)
		},
	})
	t.Cleanup(proxy.Close)
	c.url = proxy.URL
	c.browser = startBrowser(t)
	return c
}

// step performs an API call, given as "METHOD PATH BODY", or one of a few other actions.
func (c *planCluster) step(t *testing.T, step string) {
	t.Helper()
	verb, rest, _ := strings.Cut(step, " ")
	switch verb {
	case "create":
		c.step(t, `POST /v1/topics {"topic":"`+rest+`","replicaAssignment":"1"}`)
		for hours := 3; hours > 0; hours-- {
			c.step(t, fmt.Sprintf(`POST /v1/records {"topic":%q,"value":"old\r\n%d","timestamp":%d}`, rest, hours, time.Now().Add(-time.Duration(hours)*time.Hour).UnixMilli()))
		}
	case "demote":
		c.step(t, `POST /v1/topics {"topic":"`+rest+`","replicaAssignment":"1:2"}`)
		_, err := c.admin.AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{rest: {0: {2, 1}}})
		noError(t, err)
	case "await":
		for _, b := range c.nodes {
			eventually(t, "health shows the drain", func() bool { return strings.Contains(callAsAdmin(t, b, "GET /v1/health"), `"drain":"`+rest) })
		}
	case "see":
		path, text, _ := strings.Cut(rest, " ")
		for _, b := range c.nodes {
			eventually(t, path+" has "+text, func() bool { return strings.Contains(callAsAdmin(t, b, "GET "+path), text) })
		}
	case "begin":
		leaveOpen(t, c.node(1), rest, rest+"-copy")
	case "hang":
		hang(t, c.node(1), rest, time.Hour)
	default:
		callAsAdmin(t, c.node(1), step)
	}
}

func callAsAdmin(t *testing.T, b *broker, step string) string {
	t.Helper()
	verb, rest, _ := strings.Cut(step, " ")
	path, body, _ := strings.Cut(rest, " ")
	req, err := http.NewRequestWithContext(t.Context(), verb, "http://"+b.admin+path, strings.NewReader(body))
	noError(t, err)
	req.SetBasicAuth("admin", "secret")
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	noError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s %s %v", step, resp.Status, text, err)
	}
	return string(text)
}

// submit runs a script that submits the page's variable form, and returns the text of the next page.
func (c *planCluster) submit(t *testing.T, script string) (text string) {
	t.Helper()
	browse(t, c.browser, runScript(script), pageSatisfies(`!window.form && document.readyState === "complete"`),
		evaluate(`document.body.innerText`, &text))
	return text
}

const (
	singleClick = `form.querySelector("button").click()`
	// form.submit bypasses the page's own guard, as if scripts were disabled. The first request has reached its node by then.
	doubleClick = singleClick + `; setTimeout(() => form.submit(), 130)`
)

func (c *planCluster) try(t *testing.T, change consoleChange, disturbance, name string) {
	expand := strings.NewReplacer("NAME", name, "CUTOFF", time.Now().UTC().Add(-90*time.Minute).Format("2006-01-02T15:04:05")).Replace
	run := func(steps ...string) {
		for _, step := range steps {
			c.step(t, expand(step))
		}
	}
	count := func() int {
		return strings.Count(callAsAdmin(t, c.node(1), expand("GET "+change.state)), expand(change.text))
	}
	audit := func(stage string) {
		if os.Getenv("SHOTS") != "" && disturbance == "stale page" {
			auditPage(t, c.browser, c.axe, strings.ReplaceAll(change.action, ":", "/")+"/"+stage)
		}
	}
	run("create NAME", `POST /v1/topics {"topic":"NAME-copy","replicaAssignment":"1"}`)
	run(change.setup...)
	eventually(t, "the state differs from the result of the change", func() bool { return count() != change.count })
	var confirms bool
	browse(t, c.browser, chromedp.Navigate(c.url+expand(change.page)), evaluate(expand(fmt.Sprintf(`
		window.form = [...document.querySelectorAll('form[action=%q]')].at(-1);
		form.closest("details")?.setAttribute("open", "");
		new URLSearchParams(%q).forEach((value, name) => { form.elements[name].value = value; });
		"ticket" in form.elements`, change.action, change.fields)), &confirms))
	audit("form")
	if !confirms {
		c.submit(t, singleClick)
		browse(t, c.browser, runScript(`void (window.form = document.querySelector("[name=ticket]").form)`))
		audit("preview")
	}
	click, applies := singleClick, true
	switch disturbance {
	case "double click":
		click = doubleClick
	case "stale page":
		run(change.stale...)
		applies = change.survives
	case "recreated topic":
		run("DELETE /v1/topics/NAME", "create NAME")
		run(change.recreate...)
		if change.route == "/group:reset" || change.route == "/transactions/hanging/abort" { // the same offsets exist again
			run(change.setup...)
		}
		applies = !change.onTopic
	}
	var confirmation string
	browse(t, c.browser, evaluate(`new URLSearchParams(new FormData(form)).toString().replaceAll("%0A", "%0D%0A")`, &confirmation))
	want := count()
	page := c.submit(t, click)
	audit("result")
	defer func() {
		if t.Failed() {
			t.Logf("the confirmation %s led to the page:\n%s", confirmation, page)
			t.Logf("%s returns %s", change.state, callAsAdmin(t, c.node(1), expand("GET "+change.state)))
		}
	}()
	if strings.Contains(page, "Not applied") == applies {
		t.Fatalf("the plan should be applied: %v, but the page shows %s", applies, page)
	}
	if applies {
		want = change.count
		eventually(t, "the change has its effect", func() bool { return count() == want })
		resp, err := http.Post(c.url+expand(change.action), "application/x-www-form-urlencoded", strings.NewReader(confirmation))
		noError(t, err)
		defer resp.Body.Close()
		again, err := io.ReadAll(resp.Body)
		if err != nil || !strings.Contains(string(again), "Already applied") {
			t.Errorf("a repeated confirmation shows %s, %v", again, err)
		}
	}
	if got := count(); got != want {
		t.Errorf("%s has %s %d times, want %d", change.state, change.text, got, want)
	}
	if !applies && !change.final && (!strings.HasPrefix(change.route, "/group:delete") || disturbance == "stale page") { // a group can end with its topic
		page = c.submit(t, `window.form = document.querySelector("[name=ticket]").form; `+singleClick)
		if strings.Contains(page, "Not applied") {
			t.Errorf("the new preview cannot be confirmed: %s", page)
		}
	}
}

func TestConsoleAppliesPlansOnce(t *testing.T) {
	c := startPlanCluster(t)
	for i, change := range consoleChanges {
		for j, disturbance := range []string{"double click", "stale page", "recreated topic"} {
			t.Run(strings.ReplaceAll(change.route[1:], "/", " ")+"/"+disturbance, func(t *testing.T) {
				c.try(t, change, disturbance, fmt.Sprintf("orders-%d-%d", i, j))
			})
		}
	}
}

func TestConsoleResumesReplayAfterPageAndNodeAreGone(t *testing.T) {
	const records, batch = 5000, 500
	script := axe(t)
	b, browser := startConsole(t)
	var lines strings.Builder
	for i := range records {
		fmt.Fprintf(&lines, `{"value":"v%d"}`+"\n", i)
	}
	b.call("POST", "/v1/topics", `{"topic":"dead","partitions":1}`)
	b.call("POST", "/v1/records?topic=dead", lines.String())
	b.call("PATCH", "/v1/quotas", `{"defaultClientId":true,"set":{"producer_byte_rate":500}}`) // so that each batch takes time
	browse(t, browser, b.consolePage("/topics/dead/replay?into=empty"), activate("[name=ticket] ~ button"),
		pageSatisfies(`document.querySelectorAll(".checkpoint button").length > 2`))
	b.kill9()
	browse(t, browser, chromedp.Navigate("about:blank"))
	b.start()
	b.call("PATCH", "/v1/quotas", `{"defaultClientId":true,"remove":["producer_byte_rate"]}`)

	browse(t, browser, b.consolePage("/topics/dead/replay"))
	auditPage(t, browser, script, "/replay/incomplete")
	browse(t, browser, activate(".incomplete .primary"), pageSatisfies(`document.body.innerText.includes("its node has stopped")`))
	auditPage(t, browser, script, "/replay/remaining")
	browse(t, browser, activate("[name=ticket] ~ button"), pageSatisfies(`document.body.innerText.includes("Done: ") && localStorage.length === 0`))
	values := regexp.MustCompile(`"v\d+"`).FindAllString(b.call("GET", "/v1/topics/empty/records", ""), -1)
	if distinct := len(slices.Compact(slices.Sorted(slices.Values(values)))); distinct != records || len(values) > records+batch {
		t.Errorf("%d records were produced, of which %d are distinct; want %d", len(values), distinct, records)
	}
}
