package compat

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kadm"
)

const resetButton = `[action="/group:reset"] button`

var committedOffset = regexp.MustCompile(`"partition":\d+,"committed":\d+`)

func offsetsIn(description string) string {
	return strings.Join(committedOffset.FindAllString(description, -1), " ")
}

func resetAllToLatest() browserStep {
	return chromedp.Steps(activate("[name=all]"), fillIn("to", "latest"), activate(resetButton))
}

func restoreOffsets() browserStep {
	return chromedp.Steps(shows("Previous offset"), activate(resetButton), shows("Restore offsets"), activate(confirmButton), shows("offsets reset in group"))
}

func confirmationIsShown(want bool) browserStep {
	return pageSatisfies(fmt.Sprintf(`document.querySelector(%q).checkVisibility() === %v`, confirmButton, want))
}

func TestConsoleUndoesOffsetReset(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	script := axe(t)
	b, browser := startBroker(t), startBrowser(t)
	b.call("POST", "/v1/topics", `{"topic":"orders","partitions":6}`)
	for p := range 6 {
		b.call("POST", "/v1/records", strings.Repeat(fmt.Sprintf(`{"topic":"orders","partition":%d,"value":"v"}`+"\n", p), 5))
	}
	b.call("POST", "/v1/groups/billing/offsets:reset", `{"topics":["orders:0-3"],"to":"2"}`)
	start := kadm.Offsets{}
	start.AddOffset("orders", 0, 2, -1)
	_, err := kadm.NewClient(openClient(t, b)).AlterShareGroupOffsets(t.Context(), "workers", start)
	noError(t, err)

	for _, group := range []string{"billing", "workers"} {
		offsets := func() string { return offsetsIn(b.call("GET", "/v1/groups/"+group, "")) }
		before := offsets()
		reset := func() {
			browse(t, browser, b.consolePage("/group?name="+group), resetAllToLatest(), shows("first offset"), activate(confirmButton), shows("6 offsets reset in group "+group))
			if got := offsets(); before == "" || strings.Count(got, `"committed":5`) != 6 {
				t.Fatalf("%s had %s, and has %s after the reset", group, before, got)
			}
		}
		reset()
		auditPage(t, browser, script, "/reset/result-"+group)
		browse(t, browser, runScript("history.back()"), shows("Total lag"), runScript("history.forward()"), shows("Previous offset"),
			activate("a.parent"), shows("Total lag"), runScript("history.back()"), shows("Previous offset"))
		var address string
		browse(t, browser, evaluate("location.href", &address), chromedp.Navigate("about:blank"))
		b.kill9()
		b.start()
		browse(t, browser, chromedp.Navigate(address), activate(resetButton), shows("start as those of a new group"))
		auditPage(t, browser, script, "/reset/undo-"+group)
		browse(t, browser, chromedp.Navigate(address), restoreOffsets())
		if got := offsets(); got != before {
			t.Errorf("%s had %s, and has %s after the undo", group, before, got)
		}

		reset()
		if out, err := shellLine(b, footerCommands(t, browser)[0], ""); err != nil || offsets() != before {
			t.Errorf("%s had %s, and has %s after the command: %v: %s", group, before, offsets(), err, out)
		}
	}
}

// The offsets of a large reset do not fit into a query, and a restart ends the session too.
func TestConsoleUndoesLargeResetAfterRestart(t *testing.T) {
	needTool(t, "chromium")
	b, browser := startSecuredConsole(t), startBrowser(t)
	callAsAdmin(t, b, `POST /v1/topics {"topic":"wide","partitions":300}`)
	callAsAdmin(t, b, `POST /v1/records {"topic":"wide","partition":7,"value":"v"}`)
	callAsAdmin(t, b, `POST /v1/groups/wide/offsets:reset {"topics":["wide:0-99"],"to":"earliest"}`)
	offsets := func() string { return offsetsIn(callAsAdmin(t, b, "GET /v1/groups/wide")) }
	before := offsets()
	var address string
	browse(t, browser, logInAt("http://"+b.admin, "admin", "secret"), b.consolePage("/group?name=wide"), resetAllToLatest(), activate(confirmButton),
		shows("300 offsets reset"), pageSatisfies(`location.hash !== ""`), evaluate("location.href", &address), chromedp.Navigate("about:blank"))
	b.kill9()
	b.start()
	browse(t, browser, chromedp.Navigate(address), pageSatisfies(`document.readyState === "complete"`), fillIn("user", "admin"), fillIn("password", "secret"),
		activate("button.primary"), shows("read from the address"), pageSatisfies(`document.readyState === "complete"`), activate(resetButton),
		shows("Restore offsets"), activate(confirmButton), shows("300 offsets reset"))
	if got := offsets(); got != before || strings.Count(got, "committed") != 100 {
		t.Errorf("the group had %s, and has %s after the undo", before, got)
	}
}

// Each page of these tests comes from another node.
func TestConsoleDoesWhatItPreviews(t *testing.T) {
	c := startPlanCluster(t)
	for name, test := range map[string]func(*planCluster, *testing.T){
		"large undo": (*planCluster).undoLargeReset, "edits": (*planCluster).editPreviews, "contradictions": (*planCluster).contradict,
		"schemas": (*planCluster).previewImpossibleSchemaChanges, "retention": (*planCluster).raiseRetention,
	} {
		t.Run(name, func(t *testing.T) { test(c, t) })
	}
	t.Run("drain", c.previewWithDrainedNode) // last, because internal topics need all three nodes
}

func (c *planCluster) page(path string) browserStep { return chromedp.Navigate(c.url + path) }

func (c *planCluster) get(t *testing.T, path string) string {
	return callAsAdmin(t, c.node(1), "GET "+path)
}

// offersNoConfirmation waits for a text on a page that has nothing to confirm.
func offersNoConfirmation(text string) browserStep {
	return chromedp.Steps(shows(text), pageSatisfies(`document.readyState === "complete" && !document.querySelector("[data-confirms]")`))
}

func (c *planCluster) undoLargeReset(t *testing.T) {
	c.step(t, `POST /v1/topics {"topic":"wide","partitions":300,"replicationFactor":1}`)
	c.step(t, `POST /v1/records {"topic":"wide","partition":7,"value":"v"}`)
	c.step(t, `POST /v1/groups/wide/offsets:reset {"topics":["wide:0-99"],"to":"earliest"}`)
	before := offsetsIn(c.get(t, "/v1/groups/wide"))
	browse(t, c.browser, c.page("/group?name=wide"), resetAllToLatest(), activate(confirmButton), shows("300 offsets reset"), pageSatisfies(`location.search.length < 200`),
		activate("a.parent"), shows("Total lag"), runScript("history.back()"), restoreOffsets())
	if got := offsetsIn(c.get(t, "/v1/groups/wide")); got != before || strings.Count(got, "committed") != 100 {
		t.Errorf("the group had %s, and has %s after the undo", before, got)
	}
}

func (c *planCluster) editPreviews(t *testing.T) {
	c.step(t, "create dead")
	c.step(t, `POST /v1/topics {"topic":"live"}`)
	browse(t, c.browser, c.page("/topics/dead/replay?into=live"), confirmationIsShown(true), chromedp.SendKeys("[name=into]", "2"), confirmationIsShown(false),
		shows("The form has changed"))
	auditPage(t, c.browser, c.axe, "/withdrawn/replay")
	browse(t, c.browser, fillIn("into", "live"), runScript(`document.querySelector("[name=into]").dispatchEvent(new Event("input", {bubbles: true}))`), confirmationIsShown(true),
		fillIn("into", "other"), activate(confirmButton), confirmationIsShown(false)) // an edit without an event
	if got := c.get(t, "/v1/topics/live/records"); got != "" {
		t.Errorf("a withdrawn replay has produced %s", got)
	}

	browse(t, c.browser, c.page("/access"), fillIn("name", "live"), runScript(`document.querySelector(".folded [name=principal]").value = "User:bob"`),
		activate(".folded button"), confirmationIsShown(true), activate(".folded summary"), chromedp.SendKeys("[name=permission]", "DENY"), confirmationIsShown(false))

	browse(t, c.browser, c.page("/schemas:new?subject=edited"), fillIn("schema", `"int"`), activate("button.primary"), confirmationIsShown(true),
		activate(".folded summary"), chromedp.SendKeys("[name=schema]", " "), confirmationIsShown(false))
	auditPage(t, c.browser, c.axe, "/withdrawn/schema")
	browse(t, c.browser, fillIn("schema", `"long"`), activate(".folded button"), confirmationIsShown(true), activate(confirmButton), shows("Version 1 of edited registered"))
	if got := c.get(t, "/schema-registry/subjects/edited/versions/1"); !strings.Contains(got, "long") {
		t.Errorf("the subject has %s", got)
	}

	scripts := func(on bool) browserStep {
		return devTools(emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: !on})
	}
	browse(t, c.browser, scripts(false), c.page("/topics/dead/replay?into=live"), confirmationIsShown(true), chromedp.SendKeys("[name=into]", "2\t"), confirmationIsShown(false),
		scripts(true))
}

func (c *planCluster) contradict(t *testing.T) {
	c.step(t, `POST /v1/topics {"topic":"typed"}`)
	browse(t, c.browser, c.page("/topics/typed"), fillIn("value", "kept"), activate("[name=null]"), activate(produceButton), shows("a tombstone has no value"), fieldHas("value", "kept"))
	if got := c.get(t, "/v1/topics/typed/records"); got != "" {
		t.Errorf("the topic has %s", got)
	}

	const setPassword = `[action="/access/users"] button`
	browse(t, c.browser, c.page("/access/users"), fillIn("user", "admin"), fillIn("password", "other"), activate(setPassword), shows("user admin already exists"))
	auditPage(t, c.browser, c.axe, "/user-exists")
	browse(t, c.browser, fillIn("user", "carol"), fillIn("password", "first"), activate("[name=replace]"), activate(setPassword), shows("user carol does not exist"),
		fillIn("password", "first"), activate("[name=replace]"), activate(setPassword), shows("User carol created"))
	for _, b := range c.nodes { // admin still has its password
		eventually(t, "the node has the user", func() bool { return strings.Contains(callAsAdmin(t, b, "GET /v1/users"), "carol") })
	}
	browse(t, c.browser, fillIn("user", "carol"), fillIn("password", "second"), activate("[name=replace]"), activate(setPassword), shows("Password of user carol replaced"))

	browse(t, c.browser, c.page("/topics/typed/configs"), fillIn("key", "retention.ms"), fillIn("value", "1h"), activate("[name=unset]"), activate(`[action="/configs"] button`),
		offersNoConfirmation("either enter a value"),
		c.page("/topics:new"), fillIn("topic", "twice"), fillIn("configs", "retention.ms=1h\nretention.ms=-1"), activate("button.primary"), offersNoConfirmation("given twice"),
		c.page("/access"), fillIn("resource", "cluster"), fillIn("name", "typed"), runScript(`document.querySelector(".folded [name=principal]").value = "User:bob"`),
		activate(".folded button"), offersNoConfirmation("the cluster has no name"))
}

func (c *planCluster) previewImpossibleSchemaChanges(t *testing.T) {
	const first = `{"type":"enum","name":"E","symbols":["A"]}`
	for _, schema := range []string{first, strings.Replace(first, `"A"`, `"A","B"`, 1)} {
		c.step(t, fmt.Sprintf(`POST /schema-registry/subjects/base/versions {"schema":%q}`, schema))
	}
	c.step(t, `POST /schema-registry/subjects/user/versions {"schema":"[\"null\",\"E\"]","references":[{"name":"E","subject":"base","version":2}]}`)
	check := func(subject, schema string) browserStep {
		return chromedp.Steps(c.page("/schemas:new?subject="+subject), fillIn("schema", schema), activate("button.primary"))
	}
	browse(t, c.browser, check("base", first), offersNoConfirmation("This is version 1 of base"))
	auditPage(t, c.browser, c.axe, "/schema-registered")
	browse(t, c.browser, c.page("/schema?subject=base"), activate(`[action="/schema:delete"] button`), offersNoConfirmation("references exist"),
		c.page("/schema?subject=base"), fillIn("level", "inherit"), activate(`[action="/schema:config"] button`), offersNoConfirmation("RESOURCE_NOT_FOUND"),
		c.page("/schema?subject=user"), activate(`[action="/schema:delete"] button`), confirmationIsShown(true))
	if got := c.get(t, "/schema-registry/subjects"); !strings.Contains(got, `"user"`) {
		t.Errorf("a preview has deleted the subject: %s", got)
	}
	c.step(t, `PUT /schema-registry/mode/frozen {"mode":"READONLY"}`)
	browse(t, c.browser, check("frozen", `"int"`), offersNoConfirmation("read-only"))
}

func (c *planCluster) raiseRetention(t *testing.T) {
	browse(t, c.browser, c.page("/topics:new"), fillIn("topic", "brief"), fillIn("configs", "retention.ms=3d"), activate("button.primary"), shows("259200000"),
		activate(confirmButton), shows("Topic brief created"))
	auditPage(t, c.browser, c.axe, "/topic-created")
	for _, change := range []struct {
		page, key, value string // the brokers' default is 7 days
		warns            bool
	}{
		{"/topics/brief/configs", "retention.ms", "", false}, {"/topics/brief/configs", "retention.ms", "1d", true},
		{"/configs", "log.retention.ms", "30d", false}, {"/configs", "log.retention.ms", "6d", true},
	} {
		edit := fillIn("value", change.value)
		if change.value == "" {
			edit = activate("[name=unset]")
		}
		var warns bool
		browse(t, c.browser, c.page(change.page), fillIn("key", change.key), edit, activate(`[action="/configs"][method=post] button`), confirmationIsShown(true),
			evaluate(`document.body.innerText.includes("Affects existing records")`, &warns))
		if warns != change.warns {
			t.Errorf("%+v: the preview warns: %v", change, warns)
		}
	}
}

func (c *planCluster) previewWithDrainedNode(t *testing.T) {
	c.step(t, `POST /v1/topics {"topic":"alone","replicaAssignment":"3"}`)
	c.step(t, `POST /v1/topics {"topic":"paired","replicaAssignment":"3:1"}`)
	browse(t, c.browser, c.page("/brokers/3"), activate(`[action$="/drain"] button`), shows("cannot move"), shows("alone:0"))
	auditPage(t, c.browser, c.axe, "/drain-preview")
	browse(t, c.browser, activate(confirmButton), shows("Drain of the leaders of broker 3 started"), shows("drained, but leads"), shows("alone:0"))
	auditPage(t, c.browser, c.axe, "/drained")
	for _, b := range c.nodes {
		eventually(t, "the leader has moved", func() bool { return strings.Contains(callAsAdmin(t, b, "GET /v1/topics/paired"), `"leader":1`) })
	}
	browse(t, c.browser, c.page("/brokers"), shows("on nodes that are not drained"), pageSatisfies(`!document.querySelector('[action="/brokers:elect"]')`))
}

// A user who may commit offsets, but not delete them, must not get half of an undo.
func TestUndoWithoutDeletePermissionChangesNothing(t *testing.T) {
	parallel(t)
	b := startWithRights(t, map[string][]string{"alice": {"topic:* read", "group:* read"}})
	curl := func(arguments string) string {
		out, err := shellLine(b, "curl -sS -u alice:p http://"+b.admin+arguments, "")
		noError(t, err)
		return out
	}
	before := offsetsIn(curl("/v1/groups/unseen-group"))
	id := regexp.MustCompile(`"id":"([^"]+)"`).FindStringSubmatch(curl("/v1/topics/orders"))[1]
	if page := curl("/group:reset -d name=unseen-group --data-urlencode 'offsets=orders " + id + " 0:1:-1'"); !strings.Contains(page, "requires DELETE") || strings.Contains(page, "data-confirms") {
		t.Errorf("the preview is %s", page)
	}
	response := curl(`/v1/groups/unseen-group/offsets:reset --json '{"offsets":[{"topic":"orders","offset":-1},{"topic":"unseen-topic","offset":0}]}'`)
	if after := offsetsIn(curl("/v1/groups/unseen-group")); before == "" || after != before || !strings.Contains(response, "GROUP_AUTHORIZATION_FAILED") {
		t.Errorf("the group had %s, and has %s after %s", before, after, response)
	}
}
