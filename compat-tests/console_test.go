package compat

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// markup would run as a script on a page that takes it for a part of itself.
const markup = `"><img src=x onerror=window.ran=%[1]d><script>window.ran=%[1]d</script>{{.}}</textarea><svg onload=window.ran=%[1]d>`

// startConsole starts a broker whose topics, groups and records are full of markup, and a browser.
func startConsole(t *testing.T) (b *broker, browser context.Context) {
	notKafka(t)
	needTool(t, "chromium")
	b = startBroker(t, "--set", "audit.file="+filepath.Join(t.TempDir(), "audit.log"))
	for _, topic := range []string{"orders", "payments", "empty"} {
		b.call("POST", "/v1/topics", fmt.Sprintf(`{"topic":%q,"partitions":2}`, topic))
	}
	var lines strings.Builder
	for i := range 50 {
		evil, _ := json.Marshal(fmt.Sprintf(markup, i))
		value, _ := json.Marshal(fmt.Sprintf(`{"id":%d,"note":%s}`, i, evil))
		fmt.Fprintf(&lines, `{"topic":"orders","key":%s,"value":%s,"headers":[{"key":%s,"value":%s}]}`+"\n", evil, value, evil, evil)
	}
	b.call("POST", "/v1/records", lines.String())
	for i := range 50 {
		name := fmt.Sprintf(markup, i)
		b.call("POST", "/v1/groups/"+url.PathEscape(name)+"/offsets:reset", `{"topics":["orders"],"to":"earliest"}`)
		user, _ := json.Marshal(name)
		b.call("PATCH", "/v1/quotas", fmt.Sprintf(`{"user":%s,"set":{"producer_byte_rate":1e6}}`, user))
	}
	return b, startBrowser(t)
}

func startBrowser(t *testing.T, extra ...chromedp.ExecAllocatorOption) context.Context {
	// The browser's children outlive it for a moment, and write to the profile while that is removed.
	profile := t.TempDir()
	var browser *exec.Cmd
	inOwnGroup := chromedp.ModifyCmdFunc(func(cmd *exec.Cmd) {
		browser, cmd.SysProcAttr = cmd, cmp.Or(dieWithParent(), &syscall.SysProcAttr{})
		cmd.SysProcAttr.Setpgid = true
	})
	t.Cleanup(func() {
		if browser != nil && browser.Process != nil {
			_ = syscall.Kill(-browser.Process.Pid, syscall.SIGKILL)
		}
		eventually(t, "the browser's profile is removed", func() bool { return os.RemoveAll(profile) == nil })
	})
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath("chromium"), chromedp.NoSandbox, chromedp.UserDataDir(profile), inOwnGroup,
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.WindowSize(1360, 900),
		chromedp.StartTimeout(waitTimeout))
	ctx, cancel := chromedp.NewExecAllocator(t.Context(), append(options, extra...)...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatalf("starting chromium: %v", err)
	}
	return ctx
}

// call makes a request of the admin API.
func (b *broker) call(method, path, body string) string {
	b.t.Helper()
	req, err := http.NewRequest(method, "http://"+b.admin+path, strings.NewReader(body))
	if err != nil {
		b.t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		b.t.Fatalf("%s %s: %s %s %v", method, path, resp.Status, answer, err)
	}
	return string(answer)
}

// axe returns the script that looks for what keeps people out of a page.
func axe(t *testing.T) string {
	folder, err := exec.Command("bash", "-c", "source drivers/cache.sh; browser_folder").Output()
	if err != nil {
		t.Fatal(err)
	}
	script, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(folder)), "node_modules", "axe-core", "axe.min.js"))
	if err != nil {
		leaveOut(t, "axe-core is not installed: run compat-tests/setup.sh")
	}
	return string(script)
}

// auditPage checks the current page in light, in dark and on a phone: axe-core finds nothing, no user text has run as a script, and the
// page is no wider than the screen. If SHOTS names a directory, it saves screenshots there.
func auditPage(t *testing.T, browser context.Context, script, path string) {
	t.Helper()
	const violations = `axe.run(%s).then((r) => r.violations.map((v) => v.id + ": " + v.nodes.slice(0, 3).map((n) => n.html.slice(0, 200) + " " + n.failureSummary).join(" | ")))`
	// Hold the refresh, so that the page does not change under axe-core.
	browse(t, browser, pageSatisfies(`!refreshing && (refreshing = true)`), runScript(script))
	for _, mode := range []struct {
		name, scheme, check string
		width               int64
	}{
		{"narrow", "light", `document.documentElement.scrollWidth > innerWidth ? ["the page scrolls sideways"] : []`, 390},
		{"light", "light", fmt.Sprintf(violations, `{}`), 1360},
		{"dark", "dark", fmt.Sprintf(violations, `{runOnly: ["color-contrast"]}`), 1360},
	} {
		var found []string
		var ran bool
		browse(t, browser, chromedp.EmulateViewport(mode.width, 900),
			devTools(emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: mode.scheme}}}),
			evaluate(mode.check, &found, chromedp.EvalAwaitPromise), evaluate(`window.ran !== undefined`, &ran))
		if len(found) > 0 || ran {
			t.Errorf("%s, %s: a script ran: %v; violations: %s", path, mode.name, ran, strings.Join(found, "\n"))
		}
		if folder := os.Getenv("SHOTS"); folder != "" {
			var picture []byte
			browse(t, browser, storeResult(chromedp.FullScreenshot(100), &picture))
			name, _, _ := strings.Cut(strings.ReplaceAll(path, "/", "-"), "?")
			if err := cmp.Or(os.MkdirAll(folder, 0o755), os.WriteFile(filepath.Join(folder, mode.name+name+".png"), picture, 0o644)); err != nil {
				t.Fatal(err)
			}
		}
	}
	browse(t, browser, runScript(`refreshing = false`))
}

// Every page is accessible, and shows no error on a broker without security.
func TestConsoleAccessibility(t *testing.T) {
	script := axe(t)
	b, browser := startConsole(t)
	for _, path := range []string{
		"/topics", "/topics:new", "/topics/orders", "/topics/orders/records/0/0", "/topics/empty", "/topics/orders/partitions", "/topics/orders/clients",
		"/topics/orders/groups", "/topics/orders/configs", "/topics/orders/replay?into=payments", "/groups", "/group?name=" + url.QueryEscape(fmt.Sprintf(markup, 1)),
		"/schemas", "/brokers", "/brokers/1", "/configs", "/tiered-storage", "/backups", "/links", "/access", "/access/users", "/access/quotas",
		"/transactions", "/transactions/hanging", "/audit", "/diagnostics", "/diagnostics/metrics", "/diagnostics/listeners", "/diagnostics/log",
		"/diagnostics/bundle", "/login", "/nope", "/?range=15m",
	} {
		var shown string
		browse(t, browser, b.consolePage(path), evaluate(`document.querySelector("#errors").innerText`, &shown))
		if (shown != "") != (path == "/nope") {
			t.Errorf("%s shows the errors %q", path, shown)
		}
		auditPage(t, browser, script, path)
	}
}

// browserStep is an action without a result, which can run in a sequence.
type browserStep = chromedp.Action[chromedp.Void]

func storeResult[T any](action chromedp.Action[T], result *T) browserStep {
	return chromedp.Func(func(ctx context.Context, page *chromedp.Target) (err error) {
		*result, err = action(ctx, page)
		return err
	})
}

func evaluate[T any](expression string, result *T, options ...chromedp.EvaluateOption) browserStep {
	return storeResult(chromedp.Evaluate[T](expression, options...), result)
}

func runScript(script string) browserStep { return chromedp.Evaluate[chromedp.Void](script) }

// devTools sends a command of the DevTools protocol to the page.
func devTools[P, R any](command cdp.Command[P, R], params P) browserStep {
	return chromedp.Func(func(ctx context.Context, page *chromedp.Target) error {
		_, err := cdp.Call(ctx, page, command, params)
		return err
	})
}

// shows waits until the page has a text.
func shows(text string) browserStep {
	quoted, _ := json.Marshal(text)
	return pageSatisfies(fmt.Sprintf("document.querySelector('main').innerText.includes(%s)", quoted))
}

// pageSatisfies waits until an expression is true. It retries after errors, because the browser may be navigating.
func pageSatisfies(expression string) browserStep {
	return chromedp.Func(func(ctx context.Context, page *chromedp.Target) error {
		for {
			if holds, err := chromedp.Evaluate[bool](expression)(ctx, page); err == nil && holds {
				return nil
			}
			select {
			case <-ctx.Done():
				return fmt.Errorf("waiting for %s: %w", expression, ctx.Err())
			case <-time.After(50 * time.Millisecond):
			}
		}
	})
}

func TestConsoleKeyboardNavigation(t *testing.T) {
	b, browser := startConsole(t)
	b.call("POST", "/v1/topics/payments/records?key=k1&partition=0", `{"paid":"in full"}`)
	b.call("POST", "/v1/groups/billing/offsets:reset", `{"topics":["payments"],"to":"latest"}`)
	ctx, cancel := context.WithTimeout(browser, 2*time.Minute)
	defer cancel()
	step := func(what string, actions ...browserStep) {
		t.Helper()
		if err := chromedp.Do(ctx, actions...); err != nil {
			var page string
			_ = chromedp.Do(browser, evaluate(`location.href + document.body.innerText.slice(0, 1000)`, &page))
			t.Fatalf("%s: %v on %s", what, err, page)
		}
	}
	// Enter is pressed before the answers to the last letters have come: it must not go to what fewer letters have found.
	const slowAnswers = `{ const fetch = window.fetch; window.fetch = (...args) => new Promise((go) => setTimeout(go, 200)).then(() => fetch(...args)); }`
	palette := func(text string) browserStep {
		return chromedp.Steps(
			chromedp.WaitVisible("[data-jump]"), // the script has run
			runScript(slowAnswers),
			chromedp.KeyEvent("k", chromedp.KeyModifiers(chromedp.ModifierCtrl)), chromedp.WaitVisible("dialog input"), chromedp.KeyEvent(text+kb.Enter),
		)
	}
	step("from the overview to a topic", chromedp.Navigate("http://"+b.admin), palette("payments"), shows("k1"))
	step("to a record's value", chromedp.WaitVisible("[data-jump]"), chromedp.KeyEvent("j"), chromedp.KeyEvent(kb.Enter), shows("in full"), chromedp.WaitVisible(".opened .record"))
	step("to the group", palette("billing"), shows("Reset offsets"))
	step("to the plan of a reset", chromedp.Focus(`input[name=all]`), chromedp.KeyEvent(" "),
		chromedp.Focus(`select[name=to]`), chromedp.KeyEvent("Earliest"), chromedp.KeyEvent(kb.Tab), chromedp.KeyEvent(kb.Enter), shows("rewind 1"))
	step("through the reset", chromedp.Focus(`button.danger`), chromedp.KeyEvent(kb.Enter), shows("2 offsets reset"),
		chromedp.Focus(`a.parent`), chromedp.KeyEvent(kb.Enter), shows("Total lag\n1\n"))
}

// Tailing a topic shows new records and, after a pause, those produced in the meantime.
func TestConsoleTailsTopic(t *testing.T) {
	b, browser := startConsole(t)
	ctx, cancel := context.WithTimeout(browser, time.Minute)
	defer cancel()
	run := func(actions ...browserStep) {
		t.Helper()
		if err := chromedp.Do(ctx, actions...); err != nil {
			t.Fatal(err)
		}
	}
	write := func(value string) { b.call("POST", "/v1/topics/payments/records", value) }
	run(chromedp.Navigate("http://"+b.admin+"/topics/payments"), chromedp.WaitVisible("[data-follow]"))
	write("before it follows")
	run(chromedp.Click("[data-follow]"), shows("before it follows"))
	write("while it follows")
	run(shows("while it follows"), chromedp.Click("[data-follow]"), shows("Resume live tail"))
	write("while it has stopped")
	var rows int
	run(chromedp.Click("[data-follow]"), shows("while it has stopped"), evaluate(`document.querySelectorAll("tbody tr").length`, &rows))
	if rows != 3 {
		t.Errorf("%d rows, want each record once", rows)
	}
	run(chromedp.Navigate("http://"+b.admin+"/topics"), chromedp.WaitVisible("[data-live]"), chromedp.SendKeys("[data-live]", "pay"),
		chromedp.WaitNotPresent(`a[href="/topics/orders"]`), shows("payments"))
}

// A group's page updates as its lag changes (kafbat/kafka-ui#233, #1374).
func TestConsoleShowsLiveLag(t *testing.T) {
	b, browser := startConsole(t)
	ctx, cancel := context.WithTimeout(browser, time.Minute)
	defer cancel()
	b.call("POST", "/v1/groups/billing/offsets:reset", `{"topics":["payments"],"to":"earliest"}`)
	lag := 0
	for path, want := range map[string]string{"/group?name=billing": "Total lag\n%d\n", "/groups?filter=billing": "\t0\t1\t%d\t"} {
		if err := chromedp.Do(ctx, chromedp.Navigate("http://"+b.admin+path), chromedp.WaitVisible("[data-jump]")); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			b.call("POST", "/v1/topics/payments/records", "one more")
			lag++
			// The page looks every 5 s, and when it comes to the front.
			again := runScript(`document.dispatchEvent(new Event("visibilitychange"))`)
			if err := chromedp.Do(ctx, again, shows(fmt.Sprintf(want, lag))); err != nil {
				t.Error(path, err)
			}
		}
	}
}

func TestConsoleWorksWithoutScripts(t *testing.T) {
	b, browser := startConsole(t)
	ctx, cancel := context.WithTimeout(browser, time.Minute)
	defer cancel()
	at := func(path, selector string) browserStep {
		return chromedp.Steps(chromedp.Navigate("http://"+b.admin+path), chromedp.WaitVisible(selector))
	}
	err := chromedp.Do(ctx, devTools(emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true}),
		at("/topics/orders?filter=note", `a[href="/topics/orders/records/0/0"]`), chromedp.Click(`a[href="/topics/orders/records/0/0"]`), chromedp.WaitVisible(".record .tree"),
		at("/topics", `input[name=filter]`), chromedp.SendKeys(`input[name=filter]`, "pay\r"), chromedp.WaitNotPresent(`a[href="/topics/orders"]`),
		at("/topics/payments", "details.folded summary"), chromedp.Click("details.folded summary"), chromedp.SendKeys("textarea[name=value]", "by hand"),
		chromedp.Click(`//button[text()="Produce"]`), chromedp.WaitVisible(".record"),
	)
	if err != nil {
		t.Fatal(err)
	}
	if got := b.call("GET", "/v1/topics/payments/records", ""); !strings.Contains(got, "by hand") {
		t.Errorf("payments has %s", got)
	}
}
