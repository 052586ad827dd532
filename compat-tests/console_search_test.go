package compat

import (
	"context"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

func TestConsoleSearchWithoutAPositionKeepsItsRange(t *testing.T) {
	b, browser := startConsole(t)
	ctx, cancel := context.WithTimeout(browser, time.Minute)
	defer cancel()
	b.call("POST", "/v1/topics", `{"topic":"single","partitions":1}`)
	for range 4 {
		b.call("POST", "/v1/topics/single/records", "v")
	}
	// The state of a page that has timed out with too many partitions for a URL. The copy has no event listeners.
	const timeOut = `{
		const box = document.querySelector(".search").cloneNode(true);
		document.querySelector(".search").replaceWith(box);
		Object.assign(box.dataset, { runs: "", at: "" });
		search(box);
	}`
	var rows int
	noError(t, chromedp.Do(ctx, chromedp.Navigate("http://"+b.admin+"/topics/single?from=1&to=2"), chromedp.WaitVisible("[data-follow]"),
		chromedp.WaitReady("[data-search][hidden]"), runScript(timeOut), chromedp.WaitReady("[data-search][hidden]"),
		evaluate(`document.querySelectorAll("tbody tr").length`, &rows)))
	if rows != 2 {
		t.Errorf("%d rows, want offsets 1 and 2", rows)
	}
	noError(t, chromedp.Do(ctx, runScript(timeOut+`document.querySelector("[data-follow]").click()`), shows("Live tail: ")))
}
