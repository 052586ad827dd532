package compat

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

const produceButton = `form:has([name=headers]) button.primary`

func fieldHas(name, text string) browserStep {
	return pageSatisfies(fmt.Sprintf(`document.querySelector("[name=%s]").value.includes(%q)`, name, text))
}

func replaceIn(name, old, new string) browserStep {
	return runScript(fmt.Sprintf(`{ const field = document.querySelector("[name=%s]"); field.value = field.value.replace(%q, %q); }`, name, old, new))
}

func TestConsoleProducesWithSchemas(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	script := axe(t)
	b, browser := startBroker(t, "--set", "schema.registry.listener=127.0.0.1:0"), startBrowser(t)
	const id = "9007199254740993" // JavaScript's numbers would round it
	for format, schema := range orderSchemas {
		topic := strings.ToLower(format)
		b.call("POST", "/v1/topics", fmt.Sprintf(`{"topic":%q,"partitions":1}`, topic))
		for _, subject := range []string{topic + "-key", topic + "-value"} {
			browse(t, browser, checkInConsole(b, subject, format, schema), activate(confirmButton), shows("Version 1"))
		}
		order := `{"order_id":` + id + `,"status":"NEW","total":1.5}`
		browse(t, browser, b.consolePage("/topics/"+topic), activate(".folded > summary"), shows("Example value"))
		auditPage(t, browser, script, "/produce-"+topic)
		browse(t, browser, activate(`[data-field=value] [data-example]`), fieldHas("value", "NEW"), activate(produceButton), shows("Surrounding records"),
			b.consolePage("/topics/"+topic), activate(".folded > summary"), fillIn("key", order), fillIn("value", strings.Replace(order, "NEW", "LOST", 1)),
			activate(produceButton), shows("the value does not match its schema"), fieldHas("key", id), fieldHas("value", "LOST"))
		auditPage(t, browser, script, "/produce-invalid-"+topic)
		browse(t, browser, replaceIn("value", "LOST", "NEW"), activate(produceButton), shows("Surrounding records"),
			b.consolePage("/topics/"+topic+"?filter=key.order_id%3D"+id), shows("matched 1\n"), activate("[data-open]"), activate(".opened .folded > summary"),
			pageSatisfies(`document.querySelector(".opened [name=value]").value.includes("`+id+`")`),
			activate(`[aria-label="Select all"]`), pageSatisfies(`!document.querySelector(".opened [name=null]").checked`),
			b.consolePage("/topics/"+topic+"/records/0/1"), activate(".folded > summary"), fieldHas("value", id))
		auditPage(t, browser, script, "/copy-"+topic)
		browse(t, browser, replaceIn("value", "NEW", "PAID"), activate(produceButton), shows("0:2"))

		consume := fmt.Sprintf("streambus consume %s --until-end --decode value -b %s --registry http://%s/schema-registry", topic, b.addr, b.admin)
		if out, err := shellLine(b, consume, ""); err != nil || strings.Count(out, id) != 2 || strings.Count(out, "PAID") != 1 {
			t.Errorf("%s: %v: %s", format, err, out)
		}
		if out, err := shellLine(b, consume+" --filter status=PAID", ""); err != nil || !strings.Contains(out, `write "value.status=PAID"`) {
			t.Errorf("%s, with text that looks like a condition: %v: %s", format, err, out)
		}
		browse(t, browser, b.consolePage("/topics/"+topic), activate(".folded > summary"), fillIn("value_format", "unencoded"), fillIn("value", "as typed"),
			activate(produceButton), shows("0:3"), shows("as typed"), b.consolePage("/topics/"+topic+"?filter=status%3DPAID"), shows("is not a condition"))
	}
	auditPage(t, browser, script, "/filter-warning")
}

func TestConsoleShowsLocalTime(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	script := axe(t)
	b, browser := startBroker(t), startBrowser(t)
	b.call("POST", "/v1/topics", `{"topic":"orders","partitions":1,"configs":{"retention.ms":"-1"}}`)
	produce := func(month time.Month) {
		b.call("POST", fmt.Sprint("/v1/topics/orders/records?timestamp=", time.Date(2025, month, 1, 1, 0, 0, 0, time.UTC).UnixMilli()), "value")
	}
	produce(time.January)
	const utc, winter, summer = "2025-01-01 01:00:00.000Z", "2024-12-31 21:30:00.000-03:30", "2025-06-30 22:30:00.000-02:30"
	browse(t, browser, devTools(emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "America/St_Johns"}), b.consolePage("/topics/orders"), shows(utc), activate("[data-zone]"), shows(winter),
		b.consolePage("/topics/orders?from="+url.QueryEscape(winter)), shows(winter), activate("[data-follow]"))
	produce(time.July)
	browse(t, browser, shows(summer), activate("[data-follow]"), activate("[data-open]"), shows(summer+" CreateTime"))
	auditPage(t, browser, script, "/local-time")
	browse(t, browser, activate("[data-zone]"), shows(utc), activate("[data-zone]"), b.consolePage("/"),
		pageSatisfies(`/^\d\d:\d\d(:\d\d)? UTC-0[23]:30$/.test(document.querySelector(".x-axis > :last-child").textContent)`))
}

func TestConsoleDeletesOffsetsOfOneTopic(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	b, browser := startBroker(t), startBrowser(t)
	for _, topic := range []string{"current", "former"} {
		b.call("POST", "/v1/topics", fmt.Sprintf(`{"topic":%q,"partitions":1}`, topic))
	}
	b.call("POST", "/v1/groups/billing/offsets:reset", `{"topics":["current","former"],"to":"earliest"}`)
	const form = `form[action="/group:delete-offsets"]`
	browse(t, browser, b.consolePage("/group?name=billing"), pageSatisfies(`!!(document.querySelector('`+form+` [name=topic]').value = "former")`),
		activate(form+" button"), shows("These offsets will be deleted"), activate(confirmButton), shows("Reset offsets"))
	if group := b.call("GET", "/v1/groups/billing", ""); !strings.Contains(group, `"current"`) || strings.Contains(group, `"former"`) {
		t.Errorf("the group is %s", group)
	}
}

// Browsers state the origin of an image's request only to localhost and over HTTPS, so the proxy is also called by a name that the browser
// resolves to the loopback address.
func TestPageOfOtherOriginCannotPollRESTProxy(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	address := freePorts(t, 1)[0]
	b := startBroker(t, "--set", "rest.listener="+address, "--set", "admin.hosts=proxy.example")
	browser := startBrowser(t, chromedp.Flag("host-resolver-rules", "MAP proxy.example 127.0.0.1"), chromedp.Flag("no-proxy-server", true))
	call := func(method, path, body string) string {
		t.Helper()
		out, err := shellLine(b, fmt.Sprintf("curl -sSf -X %s 'http://%s%s' %s", method, address, path, body), "")
		if err != nil {
			t.Fatalf("%s %s: %v: %s", method, path, err, out)
		}
		return out
	}
	const instance = "/consumers/g/instances/i"
	b.call("POST", "/v1/topics/readings/records", "1")
	call("POST", "/consumers/g", `--json '{"name":"i","format":"json","auto.offset.reset":"earliest"}'`)
	call("POST", instance+"/assignments", `--json '{"partitions":[{"topic":"readings","partition":0}]}'`)
	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		for _, host := range []string{address, strings.Replace(address, "127.0.0.1", "proxy.example", 1)} {
			fmt.Fprintf(w, `<img src="http://%s%s/records?timeout=9000"><img referrerpolicy="no-referrer" src="http://%[1]s%[2]s/records?timeout=9001">`, host, instance)
		}
	}))
	defer page.Close()
	browse(t, browser, chromedp.Navigate(page.URL), pageSatisfies(`document.readyState === "complete"`))
	if metrics := b.call("GET", "/metrics", ""); !strings.Contains(metrics, `{reason="origin"} 4`) {
		t.Error("the proxy has not rejected all four requests")
	}
	if got := call("GET", instance+"/records?timeout=30000", ""); !strings.Contains(got, `"offset":0`) {
		t.Errorf("the application received %s", got)
	}
}
