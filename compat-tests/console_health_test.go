package compat

import (
	"context"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// browse runs actions, and fails the test with the text of the page if one fails.
func browse(t *testing.T, browser context.Context, actions ...browserStep) {
	t.Helper()
	ctx, cancel := context.WithTimeout(browser, 3*time.Minute)
	defer cancel()
	if err := chromedp.Do(ctx, actions...); err != nil {
		var page string
		_ = chromedp.Do(browser, evaluate(`location.href + document.body.innerText.slice(0, 2000)`, &page))
		t.Fatalf("%v on %s", err, page)
	}
}

func (b *broker) consolePage(path string) browserStep {
	return chromedp.Navigate("http://" + b.admin + path)
}

// activate clicks an element as soon as it exists. Unlike chromedp.Click, it holds no reference that a refresh could invalidate.
func activate(selector string) browserStep {
	return pageSatisfies(fmt.Sprintf(`document.readyState === "complete" && document.querySelector(%q).click() === undefined`, selector))
}

func firstRowHas(text string) browserStep {
	return pageSatisfies(fmt.Sprintf(`document.querySelector("tbody tr").innerText.includes(%q)`, text))
}

func TestConsoleDuringMaintenanceAndOutage(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	script := axe(t)
	c := startCluster(t, nil, "--set", "backup.enable=true", "--set", "backup.omit.credentials=true", "--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url=file://"+t.TempDir())
	b, source, browser := c.node(1), startBroker(t), startBrowser(t)
	b.call("POST", "/v1/topics", `{"topic":"orders","partitions":3,"replicationFactor":3,"configs":{"remote.storage.enable":"true"}}`)
	if out, err := exec.Command(b.program, "link", "create", "warehouse", "--readable", "--from", source.addr, "-b", b.addr).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for path, want := range map[string]string{"/backups": "Up to date", "/tiered-storage": "orders", "/links": "warehouse", "/brokers/3": "Safe to restart"} {
		browse(t, browser, b.consolePage(path), shows(want))
		auditPage(t, browser, script, path)
	}
	browse(t, browser, b.consolePage("/brokers/3"), activate(`[action$="/drain"] button`), shows("No data is copied"), activate("button.danger"), shows("leaders drained"),
		activate(`[action$="/undrain"] button`), pageSatisfies(`document.querySelector(".stats dd").innerText.trim() === "Up"`))

	// The overview follows the outage without a reload.
	browse(t, browser, b.consolePage("/"), shows("3 of 3"))
	c.node(3).kill9()
	browse(t, browser, shows("Node 3 is down"), shows("2 of 3"), activate(`[data-check=node_unreachable] [data-key=under_replicated] summary`),
		pageSatisfies(`document.querySelector("[data-key=under_replicated] p").textContent.startsWith("Partition orders:")`),
		pageSatisfies(`!document.querySelector("[data-check=under_replicated], [data-check=quorum_degraded]")`))
	auditPage(t, browser, script, "/unhealthy")
	browse(t, browser, b.consolePage("/groups"), shows("Node 3 is down"), b.consolePage("/diagnostics/log"), shows("3\t–\tUnreachable"),
		b.consolePage("/diagnostics"), shows("node 3: unreachable"), b.consolePage("/audit"), shows("The audit log is not enabled"))
	browse(t, browser, b.consolePage("/brokers/2"), shows("Not safe to restart"), b.consolePage("/backups"), shows("Unreachable"), b.consolePage("/"))
	c.node(2).kill9()
	browse(t, browser, shows("Critical"), shows("quorum_lost"))
	b.kill9()
	browse(t, browser, shows("Refresh failed"))
}

func TestConsoleSortsListsAndDrawsCharts(t *testing.T) {
	b, browser := startConsole(t)
	b.call("POST", "/v1/groups/idle/offsets:reset", `{"topics":["orders"],"to":"latest"}`)
	browse(t, browser, b.consolePage("/topics"), activate(".title .primary"), shows("Replication factor"), chromedp.WaitVisible("[data-jump]"),
		chromedp.SendKeys("[name=configs]", "retention.ms=2592000000"), chromedp.SendKeys("[name=topic]", "returns"+kb.Enter),
		shows("30 days"), activate("button.primary"), shows("The topic has no records"))
	browse(t, browser, b.consolePage("/topics"), firstRowHas("empty"), activate(`th [href$="=-sizeBytes"]`), firstRowHas("orders"),
		activate(`th [href$="=-retentionMs"]`), firstRowHas("30 days"))
	browse(t, browser, b.consolePage("/groups"), activate(`th [href$="=-lag"]`), activate(`[aria-sort=descending] a`), firstRowHas("idle"))
	browse(t, browser, b.consolePage("/"), activate(`[href$="range=15m"]`), pageSatisfies(`location.search === "?range=15m"`), pageSatisfies(`(() => {
		const plot = document.querySelector(".plot[data-step='10000']");
		plot.dispatchEvent(new PointerEvent("pointermove", {bubbles: true, clientX: plot.getBoundingClientRect().right}));
		const tooltip = plot.innerText;
		plot.dispatchEvent(new PointerEvent("pointerout", {bubbles: true}));
		return /B\/s\s+\d\d:\d\d:\d\d UTC/.test(tooltip) && !plot.querySelector(".cursor");
	})()`))
}
