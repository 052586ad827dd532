package compat

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

func TestConsoleWithSchemas(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	script := axe(t)
	b, browser := startBroker(t, "--set", "schema.registry.listener=127.0.0.1:0"), startBrowser(t)
	browse(t, browser, b.consolePage("/schemas"), shows("No subjects found"))
	subject := fmt.Sprintf(markup, 1)
	for _, field := range []string{"", `,{"name":"coupon","type":"string","default":""}`} {
		schema := fmt.Sprintf(`{"type":"record","name":"Order","doc":%q,"fields":[{"name":"id","type":"long"}%s]}`, subject, field)
		resp, err := http.Post("http://"+b.admin+"/schema-registry/subjects/"+url.PathEscape(subject)+"/versions", "application/json",
			strings.NewReader(fmt.Sprintf(`{"schema":%q}`, schema)))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Fatal(resp.Status)
		}
	}
	browse(t, browser, b.consolePage("/schemas"), firstRowHas(subject), firstRowHas("AVRO"), firstRowHas("BACKWARD"))
	auditPage(t, browser, script, "/subjects")
	browse(t, browser, activate("tbody a"), shows("Version 2"), activate(`[href*="compare=1"]`), shows("Changes from version 1 to 2"),
		pageSatisfies(`Array.from(document.querySelectorAll("ins"), (e) => e.textContent).join().includes("coupon") && !document.querySelector("del")`))
	auditPage(t, browser, script, "/schema-diff")
	browse(t, browser, b.consolePage("/schema?version=1&subject="+url.QueryEscape(subject)), shows("Version 1"), pageSatisfies(`!document.body.innerText.includes("coupon")`),
		b.consolePage("/schema?subject=missing"), shows("not found"))
	t.Run("editing", func(t *testing.T) { editSchemas(t, b, browser, script) })
	t.Run("search", func(t *testing.T) { searchDecodedRecords(t, b, browser) })
}

// orderSchemas describe the same record in each format.
var orderSchemas = map[string]string{
	"AVRO": `{"type":"record","name":"Order","fields":[{"name":"order_id","type":"long"},` +
		`{"name":"status","type":{"type":"enum","name":"Status","symbols":["NEW","PAID"]}},{"name":"total","type":["null","double"]}]}`,
	"PROTOBUF": `syntax = "proto3"; message Order { int64 order_id = 1; Status status = 2; double total = 3; enum Status { NEW = 0; PAID = 1; } }`,
	"JSON":     `{"type":"object","properties":{"order_id":{"type":"integer"},"status":{"enum":["NEW","PAID"]},"total":{"type":"number"}}}`,
}

func fillIn(name, value string) browserStep {
	return pageSatisfies(fmt.Sprintf(`document.readyState === "complete" && !!(document.querySelector("[name=%s]:not([type=hidden])").value = %q)`, name, value))
}

const confirmButton = `[name=ticket] ~ button`

func checkInConsole(b *broker, subject, format, schema string) browserStep {
	return chromedp.Steps(b.consolePage("/schemas:new?subject="+url.QueryEscape(subject)), fillIn("type", format), fillIn("schema", schema), activate("button.primary"))
}

// shellLine runs a command line in which streambus is the broker's binary.
func shellLine(b *broker, line, stdin string) (string, error) {
	cmd := exec.Command("bash", "-c", `streambus() { "$0" "$@"; }; `+line, b.program)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func footerCommands(t *testing.T, browser context.Context) (lines []string) {
	t.Helper()
	browse(t, browser, pageSatisfies(`document.readyState === "complete"`),
		evaluate(`Array.from(document.querySelectorAll("footer pre"), (e) => e.textContent.replace(/^curl/, "curl -sSf"))`, &lines))
	return lines
}

// runFooter runs both commands of the page, and returns their outputs.
func runFooter(t *testing.T, b *broker, browser context.Context) (outputs []string) {
	t.Helper()
	for _, line := range footerCommands(t, browser) {
		out, err := shellLine(b, line, "")
		if err != nil {
			t.Errorf("%s: %v: %s", line, err, out)
		}
		outputs = append(outputs, out)
	}
	if len(outputs) != 2 {
		t.Fatalf("the footer has %d commands", len(outputs))
	}
	return outputs
}

// produceOrders writes records of which every 500th is paid, from the 500th on.
func produceOrders(t *testing.T, b *broker, topic string, count int) {
	t.Helper()
	var lines strings.Builder
	for i := 1; i <= count; i++ {
		status := "NEW"
		if i%500 == 0 {
			status = "PAID"
		}
		fmt.Fprintf(&lines, `{"order_id":%d,"status":%q,"total":%d.02}`+"\n", i, status, i)
	}
	line := fmt.Sprintf("streambus produce %s --value-subject %[1]s-value -b %s --registry http://%s/schema-registry", topic, b.addr, b.admin)
	if out, err := shellLine(b, line, lines.String()); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

func editSchemas(t *testing.T, b *broker, browser context.Context, script string) {
	const subject = "-it's a/b"
	first := orderSchemas["AVRO"]
	second := strings.TrimSuffix(first, "]}") + `,{"name":"coupon","type":"string"}]}`
	browse(t, browser, checkInConsole(b, subject, "AVRO", "{broken"), shows("42201"), pageSatisfies(`document.querySelector("[name=schema]").value === "{broken"`),
		checkInConsole(b, subject, "AVRO", first), shows("first version"), activate(confirmButton), shows("Version 1"),
		checkInConsole(b, subject, "AVRO", second), shows("Incompatible"), shows("unchanged lines"), pageSatisfies(`!document.querySelector("[name=ticket]")`))
	auditPage(t, browser, script, "/schema-incompatible")
	browse(t, browser, b.consolePage("/schema?subject="+url.QueryEscape(subject)), fillIn("level", "FORWARD"), activate(`[action="/schema:config"] button`),
		shows("BACKWARD\tFORWARD"), activate(confirmButton), shows("Compatibility\nFORWARD"), checkInConsole(b, subject, "AVRO", second), shows("Compatible"))
	runFooter(t, b, browser)
	// The footer's commands have made the change, so the preview is stale.
	browse(t, browser, activate(confirmButton), shows("Not applied"), b.consolePage("/schema?subject="+url.QueryEscape(subject)), shows("Versions\n2"))
	runFooter(t, b, browser)
	browse(t, browser, activate(`[action="/schema:delete"] button`), shows("soft-deleted: 2."), activate(confirmButton), shows("Versions\n1"),
		fillIn("level", "inherit"), activate(`[action="/schema:config"] button`), activate(confirmButton), shows("Compatibility\nBACKWARD"),
		b.consolePage("/schemas"), fillIn("level", "FULL"), activate(`[action="/schema:config"] button`), shows("BACKWARD\tFULL"))
	runFooter(t, b, browser)
	browse(t, browser, activate(confirmButton), shows("Not applied"), b.consolePage("/schemas"), shows("AVRO\tFULL"))
}

func searchDecodedRecords(t *testing.T, b *broker, browser context.Context) {
	for format, schema := range orderSchemas {
		topic := "commerce.checkout.orders.enriched." + strings.ToLower(format)
		b.call("POST", "/v1/topics", fmt.Sprintf(`{"topic":%q,"partitions":1}`, topic))
		browse(t, browser, checkInConsole(b, topic+"-value", format, schema), activate(confirmButton), shows("Version 1"),
			b.consolePage("/topics/"+topic+"/schema"), shows(format+" · version 1"))
		produceOrders(t, b, topic, 1500)
		for query, want := range map[string]int{"PAID": 3, "value.status%3DNEW+value.total>1490&to=1494": 6, "-NEW&at=0:0-1200": 2} {
			browse(t, browser, b.consolePage("/topics/"+topic+"?filter="+query), shows(fmt.Sprintf("matched %d\n", want)), firstRowHas("order_id: "))
			for _, out := range runFooter(t, b, browser) {
				if strings.Count(out, "\n") != want {
					t.Errorf("%s, %s: want %d records, got %.500s", format, query, want, out)
				}
			}
		}
	}

	const topic, incomplete = "commerce.checkout.orders.enriched.avro", "1 of the records could not be decoded"
	page := b.consolePage("/topics/" + topic + "?filter=PAID")
	browse(t, browser, page, shows("Scanned 1,500, matched 3"), activate("[data-follow]"))
	b.call("POST", "/v1/topics/"+topic+"/records", "\x00\x00\x00\x01\x00 has an unknown schema")
	browse(t, browser, shows(incomplete), page, shows(incomplete), shows("offset 1500: value schema 256: not found"), shows("matched 3"))
	for i, line := range footerCommands(t, browser) {
		if out, err := shellLine(b, line, ""); !strings.Contains(out, incomplete) || (err != nil) != (i == 0) {
			t.Errorf("%s: %v: %s", line, err, out)
		}
	}
	browse(t, browser, b.consolePage("/topics"), firstRowHas(topic), pageSatisfies(`!document.body.innerText.includes("_schemas")`),
		pageSatisfies(`document.querySelector("tbody td").offsetWidth < 50`), b.consolePage("/topics?internal=true"), firstRowHas(topic), shows("_schemas"),
		b.consolePage("/topics/missing"), pageSatisfies(`!document.querySelector(".tabs") && document.body.innerText.match(/UNKNOWN_TOPIC/g).length === 1`))
}
