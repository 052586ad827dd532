package compat

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kgo"
)

// startSecuredConsole starts a broker with an authorizer and a registry, on whose Kafka listener everybody is a super user.
func startSecuredConsole(t *testing.T, flags ...string) *broker {
	notKafka(t)
	return startBroker(t, append(flags, "--set", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"--set", "super.users=User:ANONYMOUS;User:admin", "--set", "schema.registry.listener=127.0.0.1:0", "--add-scram", "SCRAM-SHA-256=[name=admin,password=secret]")...)
}

func logInAt(base, user, password string) browserStep {
	return chromedp.Steps(chromedp.Navigate(base+"/login"), fillIn("user", user), fillIn("password", password), activate("button.primary"), shows("Overview"))
}

// lacks requires that the current page does not have a text.
func lacks(t *testing.T, browser context.Context, text string) {
	t.Helper()
	var page string
	browse(t, browser, pageSatisfies(`document.readyState === "complete"`), evaluate(`document.querySelector("main").innerText`, &page))
	if strings.Contains(page, text) {
		t.Errorf("the page has %q: %s", text, page)
	}
}

// submitForm enters the fields of a query in the last form with an action, and submits it.
func submitForm(action, fields string) browserStep {
	return chromedp.Steps(pageSatisfies(`document.readyState === "complete"`), runScript(fmt.Sprintf(`{
		window.left = true;
		const form = [...document.querySelectorAll('form[action=%q]')].at(-1);
		new URLSearchParams(%q).forEach((value, name) => { form.elements[name].value = value; });
		form.querySelector("button").click();
	}`, action, fields)), pageSatisfies(`!window.left && document.readyState === "complete"`))
}

func TestConsoleQuestionsRulesThatMatchNothing(t *testing.T) {
	needTool(t, "chromium")
	script := axe(t)
	b, browser := startSecuredConsole(t), startBrowser(t)
	browse(t, browser, logInAt("http://"+b.admin, "admin", "secret"))
	deny := func(fields string) browserStep {
		return chromedp.Steps(b.consolePage("/access"), submitForm("/access", "permission=DENY&principal=bob&name=orders&"+fields))
	}
	browse(t, browser, deny(""), shows("Locks out"))
	lacks(t, browser, "Check the name")
	for fields, remedy := range map[string]string{
		"principal=user:bob": `write "User:bob"`, "name=ord*": "pattern type prefixed", "name=orders,clicks": "for each topic", "host=myhost": "only IP addresses",
	} {
		browse(t, browser, deny(fields), shows(remedy), shows("Add ACL anyway"))
		lacks(t, browser, "Locks out")
		auditPage(t, browser, script, "/acl-questioned")
		browse(t, browser, activate(confirmButton), shows("Remove…"), shows("check the name"))
	}
	browse(t, browser, b.consolePage("/access"))
	auditPage(t, browser, script, "/acl-marked")
	for range 4 {
		browse(t, browser, activate(`[href^="/access/remove"]`), activate(confirmButton), shows("New ACL"))
	}
	browse(t, browser, shows("No ACLs found"))

	browse(t, browser, b.consolePage("/access/quotas"), submitForm("/access/quotas", "user=User:bob&quota=producer_byte_rate&value=1000"), shows(`is not the user "bob"`))
	auditPage(t, browser, script, "/quota-questioned")
	browse(t, browser, activate(confirmButton), shows("check the name"))

	browse(t, browser, b.consolePage("/access/users"), submitForm("/access/users", "user=User:carol&password=p"), shows(`is not the user "carol"`))
	auditPage(t, browser, script, "/user-questioned")
	if users := callAsAdmin(t, b, "GET /v1/users"); strings.Contains(users, "carol") {
		t.Errorf("the user was created: %s", users)
	}
	browse(t, browser, activate("[name=force]"), submitForm("/access/users", "password=p"), shows("User:carol\tSCRAM-SHA-512"))

	browse(t, browser, checkInConsole(b, "payments-value", "AVRO", `"int"`), activate(confirmButton), shows("Version 1"),
		checkInConsole(b, "payments-value ", "AVRO", `"int"`), shows(`differs from "payments-value"`), shows("Register schema anyway"))
	auditPage(t, browser, script, "/subject-questioned")
	browse(t, browser, activate(confirmButton), shows("Version 1"), b.consolePage("/schemas"), shows(`"payments-value "`), shows("payments-value\tAVRO"))
}

func TestCommandsAndAPIQuestionRulesThatMatchNothing(t *testing.T) {
	parallel(t)
	b := startSecuredConsole(t)
	run := func(line string) (string, error) {
		return shellLine(b, strings.NewReplacer("BROKER", b.addr, "CURL", "curl -sS --fail-with-body -u admin:secret", "ADMIN", b.admin,
			"REGISTRY", "--registry http://"+b.admin+"/schema-registry --registry-user admin --registry-password-file <(echo secret)").Replace(line), `"int"`)
	}
	must := func(lines ...string) {
		t.Helper()
		for _, line := range lines {
			if out, err := run(line); err != nil {
				t.Errorf("%s: %v: %s", line, err, out)
			}
		}
	}
	state := func() (all string) {
		for _, path := range []string{"/v1/acls", "/v1/quotas", "/v1/users", "/schema-registry/subjects"} {
			all += callAsAdmin(t, b, "GET "+path)
		}
		return all
	}
	// FORCE marks the place of the flag or the field. An existing rule is not questioned again.
	for _, c := range []struct{ line, force, remedy string }{
		{"streambus acl add -b BROKER --deny-principal bob --topic orders --topic 'ord*' FORCE", "--force", "pattern type prefixed"},
		{"streambus quota set -b BROKER --user User:bob producer_byte_rate=1 FORCE", "--force", "omit the type"},
		{"streambus user add -b BROKER User:carol FORCE", "--force", "omit the type"},
		{"streambus schema register REGISTRY 'a-value ' - --type avro FORCE", "--force", "remove them"},
		{`CURL ADMIN/v1/acls --json '{FORCE"topics":["a"],"denyPrincipals":["user:bob"]}'`, `"force":true,`, "use force"},
		{`CURL -X PATCH ADMIN/v1/quotas --json '{FORCE"clientId":"*","set":{"producer_byte_rate":1}}'`, `"force":true,`, "the default quota"},
		{`CURL -X PUT ADMIN/v1/users/User:dave --json '{FORCE"password":"p"}'`, `"force":true,`, "omit the type"},
	} {
		before, plain := state(), strings.Replace(c.line, "FORCE", "", 1)
		if out, err := run(plain); err == nil || !strings.Contains(out, c.remedy) || state() != before {
			t.Errorf("%s: %v: %s", plain, err, out)
		}
		must(strings.Replace(c.line, "FORCE", c.force, 1))
		eventually(t, c.line+" takes effect", func() bool { return state() != before })
		must(strings.Replace(plain, "user add", "user password", 1))
	}
	for _, line := range []string{"check 'b ' - --type avro", "config 'b ' --compatibility NONE", "mode 'b ' --set READONLY"} {
		if out, err := run("streambus schema " + line + " REGISTRY"); err == nil || !strings.Contains(out, "remove them") {
			t.Errorf("%s: %v: %s", line, err, out)
		}
	}
	must("streambus acl remove -b BROKER --topic 'ord*' --yes | grep removed", "streambus quota remove -b BROKER --user User:bob", "streambus user remove -b BROKER User:carol",
		"streambus kafka-acls --bootstrap-server BROKER --add --deny-principal user:bob --deny-host myhost --topic 'a,b*'",
		"streambus kafka-configs --bootstrap-server BROKER --alter --entity-type users --entity-name User:erin --add-config producer_byte_rate=1",
		`CURL ADMIN/schema-registry/subjects/c%20/versions --json '{"schema":"\"int\""}'`)
}

func TestConsoleOffersOnlyPermittedPages(t *testing.T) {
	needTool(t, "chromium")
	script := axe(t)
	rights := map[string][]string{
		"reader":  {"topic:orders read"},
		"writer":  {"topic:orders write"},
		"monitor": {"cluster:kafka-cluster describe"},
		"tuner":   {"cluster:kafka-cluster describe_configs"},
		"owner":   {"topic:orders all"},
	}
	b, browser := startWithRights(t, rights), startBrowser(t)
	for user := range rights {
		for address, page := range walkConsole(t, b, user) {
			if _, problem, found := strings.Cut(page, `class="problem"`); found {
				t.Errorf("%s is offered %s: %.200s", user, address, problem)
			}
		}
	}
	common := []string{"Overview", "Topics", "Consumer groups", "Clients", "Schemas", "Transactions", "Nodes"}
	for user, more := range map[string][]string{
		"reader": nil, "owner": {"Configs"}, "tuner": {"Configs", "Security"},
		"monitor": {"Tiered storage", "Backups", "Cluster links", "Security", "Audit log", "Diagnostics"},
	} {
		var menu []string
		browse(t, browser, logInAt("http://"+b.admin, user, "p"), evaluate(`[...document.querySelectorAll("header nav a")].map((a) => a.textContent)`, &menu),
			shows("Topics (with internal)\n–\nPartitions\n–\n"))
		if want := slices.Concat(common, more); !slices.Equal(menu, want) {
			t.Errorf("%s has the menu %q, want %q", user, menu, want)
		}
		lacks(t, browser, "No topics yet")
	}
	browse(t, browser, logInAt("http://"+b.admin, "reader", "p"), b.consolePage("/brokers"), shows("Active controller\n–\n"), firstRowHas(b.addr+"\t–\t–\t–\t–\t–\t–"))
	auditPage(t, browser, script, "/nodes-of-reader")
	browse(t, browser, logInAt("http://"+b.admin, "admin", "p"), shows("Topics (with internal)\n4\n"), b.consolePage("/brokers"), shows("Active controller\n1\n"))
}

func TestConsoleFindsAndRemovesAccessRules(t *testing.T) {
	needTool(t, "chromium")
	b, browser := startSecuredConsole(t), startBrowser(t)
	for _, step := range []string{
		`PUT /v1/users/carol {"password":"p"}`, `POST /v1/acls {"topics":["orders"],"allowPrincipals":["dave"]}`,
		`PATCH /v1/quotas {"user":"erin","set":{"producer_byte_rate":1111}}`, `PATCH /v1/quotas {"defaultUser":true,"set":{"producer_byte_rate":2222222}}`,
		`PATCH /v1/quotas {"user":"*","force":true,"set":{"producer_byte_rate":3333}}`,
	} {
		callAsAdmin(t, b, step)
	}
	browse(t, browser, logInAt("http://"+b.admin, "admin", "secret"))
	for typed, want := range map[string]string{"CAROL": "carol\tSCRAM-SHA-256", "dave": "User:dave", "erin": "1111", "quotas": "2222222", "users": "admin\tSCRAM", "acls": "New ACL"} {
		browse(t, browser, b.consolePage("/topics"), chromedp.WaitVisible("[data-jump]"), activate("[data-jump]"), chromedp.WaitVisible("dialog input"),
			chromedp.KeyEvent(typed+"\r"), shows(want))
	}
	browse(t, browser, b.consolePage("/access/quotas"), activate(`[href^="/access/quotas/remove"][href*="user=`+url.QueryEscape("*")+`"]`), shows("3333"),
		activate(confirmButton), shows("2222222"))
	lacks(t, browser, "3333")
	browse(t, browser, activate(`[href^="/access/quotas/remove"][href*="default=user"]`), activate(confirmButton), shows("1111"))
	lacks(t, browser, "2222222")
	browse(t, browser, b.consolePage("/configs?filter=LOG.Retention"), shows("log.retention.hours"), b.consolePage("/configs?kind=broker&name=1&filter=LOG.Retention"), shows("log.retention.hours"))
}

func TestConsoleTablesFitOnAPhone(t *testing.T) {
	needTool(t, "chromium")
	script := axe(t)
	b, browser := startSecuredConsole(t), startBrowser(t)
	const topic, group = "commerce.checkout.orders.enriched.v2", "fraud-detection-realtime-scoring-production"
	for _, step := range []string{
		`POST /v1/topics {"topic":"` + topic + `","partitions":2}`, `POST /schema-registry/subjects/` + topic + `-value/versions {"schema":"\"int\""}`,
		`POST /v1/acls {"topics":["` + topic + `"],"allowPrincipals":["svc-checkout-order-enrichment"]}`,
		`PATCH /v1/quotas {"user":"svc-checkout-order-enrichment","set":{"producer_byte_rate":1e7}}`,
	} {
		callAsAdmin(t, b, step)
	}
	startTraffic(t, b, topic, group)
	leaveOpen(t, b, "checkout-7d9f8b6c54-x2k4q-transactions", topic)
	tooLarge := openClient(t, b, kgo.ClientID("uploader"), kgo.ProducerBatchMaxBytes(8<<20), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if tooLarge.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: make([]byte, 2<<20)}).FirstErr() == nil {
		t.Fatal("the client list needs an error")
	}
	eventually(t, "the group has a member", func() bool {
		return strings.Contains(callAsAdmin(t, b, "GET /v1/groups"), `"Stable"`)
	})
	browse(t, browser, logInAt("http://"+b.admin, "admin", "secret"))
	for _, path := range strings.Fields(strings.ReplaceAll(`/clients /client?id=uploader /topics/T/clients /topics/T/partitions /topics/T/groups /topics/T/configs /topics /groups
		/group?name=`+group+` /schemas /transactions / /brokers /brokers/1 /configs /access /access/users /access/quotas /diagnostics/metrics /diagnostics/listeners`, "/T/", "/"+topic+"/")) {
		var clipped []string
		browse(t, browser, chromedp.EmulateViewport(390, 900), b.consolePage(path), pageSatisfies(`!!document.querySelector("tbody tr")`),
			evaluate(`all(".scroll").filter((e) => e.scrollWidth > e.clientWidth).map((e) => e.querySelector("thead").textContent)`, &clipped))
		if len(clipped) > 0 {
			t.Errorf("%s scrolls sideways: %q", path, clipped)
		}
		if strings.HasPrefix(path, "/client") || strings.HasPrefix(path, "/access") || path == "/group?name="+group || strings.HasSuffix(path, "/configs") {
			auditPage(t, browser, script, "/phone"+path)
		}
	}
}
