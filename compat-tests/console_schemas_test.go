package compat

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestTheConsoleShowsSubjectsAndDiffs(t *testing.T) {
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
}
