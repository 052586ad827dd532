package compat

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

const listedPositions = `all("tbody .place a").map((a) => a.textContent)`

// listedOrder is a record of a test's topic.
type listedOrder struct {
	partition, offset, total int
	time                     time.Time
}

// orderLog produces records, and predicts their lists.
type orderLog struct {
	b      *broker
	topic  string
	ends   map[int]int
	orders []listedOrder
}

func newOrderLog(b *broker, topic string, partitions int) *orderLog {
	b.call("POST", "/v1/topics", fmt.Sprintf(`{"topic":%q,"partitions":%d,"replicationFactor":1}`, topic, partitions))
	return &orderLog{b: b, topic: topic, ends: map[int]int{}}
}

func (l *orderLog) produce(count int, next func(i int) (partition int, age time.Duration)) {
	var lines strings.Builder
	now := time.Now()
	for i := range count {
		partition, age := next(i)
		o := listedOrder{partition, l.ends[partition], len(l.orders), now.Add(-age)}
		l.ends[partition]++
		l.orders = append(l.orders, o)
		fmt.Fprintf(&lines, `{"partition":%d,"timestamp":%d,"key":"k%d","value":"{\"total\":%[3]d}"}`+"\n", partition, o.time.UnixMilli(), o.total)
	}
	l.b.call("POST", "/v1/records?topic="+l.topic, lines.String())
}

func (l *orderLog) newest(keep func(listedOrder) bool) (positions []string) {
	for _, o := range slices.SortedFunc(slices.Values(l.orders), func(a, b listedOrder) int {
		return cmp.Or(cmp.Compare(b.time.UnixMilli(), a.time.UnixMilli()), a.partition-b.partition, b.offset-a.offset)
	}) {
		if keep == nil || keep(o) {
			positions = append(positions, fmt.Sprintf("%d:%d", o.partition, o.offset))
		}
	}
	return positions
}

// lists waits until a search has stopped with exactly these rows.
func lists(positions []string) browserStep {
	return pageSatisfies(fmt.Sprintf(`!document.querySelector("[data-runs]") && %s.join(" ") === %q`, listedPositions, strings.Join(positions, " ")))
}

func loadMoreUntil(t *testing.T, browser context.Context, shown int, want []string) {
	t.Helper()
	for browse(t, browser, lists(want[:shown])); shown < len(want); browse(t, browser, lists(want[:shown])) {
		browse(t, browser, activate("[data-search]"))
		shown = min(shown+100, len(want))
	}
}

func TestConsoleRecordList(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	script := axe(t)
	b, browser := startBroker(t, "--set", "schema.registry.listener=127.0.0.1:0"), startBrowser(t)
	orders := newOrderLog(b, "orders", 6)
	orders.produce(60, func(i int) (int, time.Duration) { return i % 6, 3 * time.Hour })
	orders.produce(1080, func(i int) (int, time.Duration) { return i * i % 13 % 6, time.Duration(1200-i+i*7%40) * time.Second })
	const search = "/topics/orders?from=1h&filter=value.total>400"
	matches := orders.newest(func(o listedOrder) bool { return o.total > 400 })

	t.Run("a search with From lists the newest matches, also after a reload", func(t *testing.T) {
		browse(t, browser, b.consolePage(search), lists(matches[:100]), b.consolePage(search), lists(matches[:100]))
		auditPage(t, browser, script, "/records-search")
	})
	t.Run("the next page continues Load more within the range", func(t *testing.T) {
		recent := orders.newest(func(o listedOrder) bool { return o.total >= 60 })
		browse(t, browser, b.consolePage("/topics/orders?from=1h"))
		loadMoreUntil(t, browser, 100, recent[:900])
		browse(t, browser, activate("[rel=next]"), lists(recent[900:1000]), activate("[rel=next]"), lists(recent[1000:]), fieldHas("from", "Z"))
		auditPage(t, browser, script, "/records-last-page")
	})
	t.Run("Load more keeps all rows", func(t *testing.T) {
		browse(t, browser, b.consolePage(search))
		loadMoreUntil(t, browser, 100, matches)
		browse(t, browser, shows(fmt.Sprint("matched ", len(matches))), pageSatisfies(`document.querySelector("[data-search]").hidden`))
	})
	t.Run("uneven partitions and a late record", func(t *testing.T) {
		uneven := newOrderLog(b, "uneven", 3)
		uneven.produce(120, func(i int) (int, time.Duration) { return 1 + i%2, 24*time.Hour - time.Duration(i)*time.Second })
		uneven.produce(300, func(i int) (int, time.Duration) { return 0, time.Duration(300-i) * time.Second })
		oldest := uneven.newest(nil)
		slices.Reverse(oldest)
		uneven.produce(1, func(int) (int, time.Duration) { return 0, 48 * time.Hour })
		browse(t, browser, b.consolePage("/topics/uneven"), shows("Newest 100 of up to 421 records"))
		loadMoreUntil(t, browser, 100, uneven.newest(nil))
		browse(t, browser, fillIn("order", "oldest"), activate("form:has([name=order]) button"), shows("First 100 of up to 421 records"))
		auditPage(t, browser, script, "/records-oldest")
		loadMoreUntil(t, browser, 100, append(oldest, "0:300"))
	})
	t.Run("Select all covers all rows, and all matches can be replayed", func(t *testing.T) {
		const every = `document.querySelector("[aria-label='Select all']")`
		browse(t, browser, b.consolePage(search), activate(`[aria-label="Select all"]`))
		loadMoreUntil(t, browser, 100, matches[:300])
		browse(t, browser, pageSatisfies(every+`.indeterminate && !`+every+`.checked`), activate(`[aria-label="Select all"]`),
			activate(`form[action$="/replay"] .fields button`), shows("300 records selected"),
			b.consolePage(search), activate(`.search a[href*="/replay"]`), shows(fmt.Sprint(len(matches), " records selected")))
	})
	t.Run("all matches of the last records are the listed ones", func(t *testing.T) {
		busy := newOrderLog(b, "busy", 2)
		next := func(i int) (int, time.Duration) { return i % 2, 0 }
		busy.produce(10, next)
		browse(t, browser, b.consolePage("/topics/busy?from=-2"), shows("4 records"))
		busy.produce(10, next)
		var export, replay string
		browse(t, browser, evaluate(`document.querySelector("a[download]").getAttribute("href")`, &export),
			evaluate(`document.querySelector(".search a[href*='/replay']").getAttribute("href")`, &replay), activate("[data-follow]"), shows("Live tail: 10 new records"))
		if got := b.call("GET", replay+"&into=busy", ""); !strings.Contains(got, "Offsets: 0:3-5, 1:3-5.") {
			t.Errorf("the preview of the replay is %s", got)
		}
		if got := b.call("GET", export, ""); strings.Count(got, `"key"`) != 4 || !strings.Contains(got, `"k6"`) {
			t.Errorf("the export is %s", got)
		}
	})
	t.Run("a replay goes where its form and its result say", func(t *testing.T) {
		newOrderLog(b, "first", 1)
		newOrderLog(b, "second", 1)
		const preview = `form:has([name=into]) button`
		browse(t, browser, b.consolePage("/topics/orders/replay?record=0:0&into=first&header=origin"), shows("not both"),
			pageSatisfies(`!document.querySelector("[name=ticket]")`),
			b.consolePage("/topics/orders/replay?record=0:0&into=first"), shows("Replay 1 record to first"))
		auditPage(t, browser, script, "/records-replay")
		browse(t, browser, replaceIn("into", "first", "secon"), chromedp.SendKeys("[name=into]", "d"),
			activate(preview), shows("Replay 1 record to second"), activate(confirmButton), shows("Done: 1 record produced to second."))
		if first, second := b.call("GET", "/v1/topics/first/records", ""), b.call("GET", "/v1/topics/second/records", ""); first != "" || !strings.Contains(second, `"k0"`) {
			t.Errorf("first has %q, and second %q", first, second)
		}
	})
	t.Run("a number with a comma is not compared as text", func(t *testing.T) {
		browse(t, browser, b.consolePage("/topics/orders?filter=value.total>1,000"), shows(`"1,000" is not a number`), shows("matched 0"), lists(nil))
	})
	t.Run("a long value with a schema is decoded", func(t *testing.T) {
		newOrderLog(b, "long", 1)
		browse(t, browser, checkInConsole(b, "long-value", "AVRO", `{"type":"record","name":"R","fields":[{"name":"note","type":"string"}]}`), activate(confirmButton), shows("Version 1"))
		note := "R&D " + strings.Repeat("x", 5000)
		value := append(binary.AppendVarint([]byte{0, 0, 0, 0, 1}, int64(len(note))), note...)
		b.call("POST", "/v1/records?topic=long", fmt.Sprintf(`{"valueEncoding":"base64","value":%q}`, base64.StdEncoding.EncodeToString(value)))
		browse(t, browser, b.consolePage("/topics/long"), firstRowHas(`{note: "R&D xxx`))
	})
	t.Run("the tail and Load more share one position", func(t *testing.T) {
		browse(t, browser, b.consolePage(search), lists(matches[:100]), activate("[data-follow]"), shows("Live tail: 0 new records"))
		for round := 1; round <= 8; round++ {
			orders.produce(60+10*round, func(i int) (int, time.Duration) { return i % 6, 0 })
			browse(t, browser, shows(fmt.Sprintf("Live tail: %d new records", len(orders.orders)-1140)))
		}
		var rows []string
		var omitted int
		browse(t, browser, activate("[data-follow]"), activate("[data-search]"), shows("Newest 200 matches"), evaluate(listedPositions, &rows),
			evaluate(`all("[data-omitted]").reduce((sum, row) => sum + parseInt(row.innerText), 0)`, &omitted))
		followed := rows[:len(rows)-200]
		distinct := slices.Compact(slices.Sorted(slices.Values(rows)))
		if !slices.Equal(rows[len(followed):], matches[:200]) || omitted == 0 || len(followed)+omitted != len(orders.orders)-1140 || len(distinct) != len(rows) {
			t.Errorf("%d records are marked as not shown, and the rows are %q", omitted, rows)
		}
		auditPage(t, browser, script, "/records-tail")
	})
}

func TestConsoleKeepsTicksOnTheirRecords(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	b := startBroker(t)
	// A browser loads a page again on Back unless it has kept it, which it does only for some pages and for a few minutes.
	browser := startBrowser(t, chromedp.Flag("disable-back-forward-cache", true))
	orders := newOrderLog(b, "orders", 1)
	produce := func(count int) { orders.produce(count, func(int) (int, time.Duration) { return 0, 0 }) }
	const ticked = `all("[name=record]:checked").map((box) => box.value)`
	produce(5)

	t.Run("after Back", func(t *testing.T) {
		browse(t, browser, b.consolePage("/topics/orders"), activate(`[value="0:3"]`), activate(`form[action$="/replay"] .fields button`), shows("1 record selected"))
		produce(2)
		var got []string
		browse(t, browser, runScript(`history.back()`), lists(orders.newest(nil)), pageSatisfies(`performance.getEntriesByType("navigation")[0].loadEventEnd > 0`),
			evaluate(ticked, &got))
		if len(got) > 0 && !slices.Equal(got, []string{"0:3"}) {
			t.Errorf("the tick of 0:3 is now on %q", got)
		}
	})
	t.Run("in a tail that drops rows", func(t *testing.T) {
		browse(t, browser, b.consolePage("/topics/orders"), activate("[data-follow]"), shows("Live tail: 0 new records"))
		before := len(orders.orders)
		follow := func(count int) {
			produce(count)
			browse(t, browser, shows(fmt.Sprintf("Live tail: %d new record", len(orders.orders)-before)))
		}
		follow(3)
		chosen := fmt.Sprint("0:", before+1)
		browse(t, browser, activate(fmt.Sprintf("[value=%q]", chosen)))
		for range 7 {
			follow(90)
		}
		var got, last []string
		browse(t, browser, evaluate(ticked, &got),
			evaluate(`all("tbody:first-of-type tr").slice(-3).map((row) => row.dataset.omitted ?? row.querySelector(".place").textContent)`, &last))
		if want := []string{"131", chosen, "1"}; !slices.Equal(got, []string{chosen}) || !slices.Equal(last, want) {
			t.Errorf("%q is ticked, and the tail ends with %q, want %q", got, last, want)
		}
	})
}

// A quota makes the scan for late records outlast the page's request.
func TestConsoleMarksProvisionalRows(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	script := axe(t)
	b, browser := startBroker(t), startBrowser(t)
	b.call("POST", "/v1/topics", `{"topic":"orders","partitions":1,"configs":{"compression.type":"uncompressed"}}`)
	orders := &orderLog{b: b, topic: "orders", ends: map[int]int{}}
	orders.produce(5, func(i int) (int, time.Duration) { return 0, 2 * time.Hour })
	orders.produce(1000, func(int) (int, time.Duration) { return 0, 0 })
	orders.produce(1, func(int) (int, time.Duration) { return 0, 90 * time.Minute })
	for range 40 {
		b.call("POST", "/v1/records?topic=orders", strings.Repeat(`{"value":"`+strings.Repeat("x", 10_000)+`"}`+"\n", 50))
	}
	b.call("PATCH", "/v1/quotas", `{"defaultClientId":true,"set":{"consumer_byte_rate":200000}}`)
	browse(t, browser, b.consolePage("/topics/orders?to=1h"), shows("Provisional"), activate(`[value="0:3"]`), activate("[data-search]"), shows("Load more"))
	auditPage(t, browser, script, "/records-provisional")
	b.call("PATCH", "/v1/quotas", `{"defaultClientId":true,"remove":["consumer_byte_rate"]}`)
	browse(t, browser, activate("[data-search]"), lists([]string{"0:1005", "0:4", "0:3", "0:2", "0:1", "0:0"}),
		pageSatisfies(`!document.querySelector(".provisional") && document.querySelector("[value='0:3']").checked`))
}

func TestConsoleWithOfflinePartitions(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	c := startCluster(t, nil)
	b, browser := c.node(1), startBrowser(t)
	orders := newOrderLog(b, "orders", 3)
	orders.produce(300, func(i int) (int, time.Duration) { return i % 3, time.Duration(300-i) * time.Second })
	leaders := c.look(1, "orders").leader
	online := orders.newest(func(o listedOrder) bool { return leaders[int32(o.partition)] != 3 })

	// The health banner refreshes while an element of its section has the keyboard focus, and keeps that.
	const focusLink = `(document.querySelector("[data-fresh] .banner").insertAdjacentHTML("afterend", "<a href='/x' id='focused'>x</a>"), focused.focus({ focusVisible: true }), true)`
	browse(t, browser, b.consolePage("/"), shows("3 of 3"), pageSatisfies(focusLink))
	c.node(3).kill9()
	browse(t, browser, pageSatisfies(`document.querySelector(".banner b").textContent === "Critical"`),
		pageSatisfies(`(window.link = document.querySelector(".findings a[href='/brokers/3']"), link.focus({ focusVisible: true }), document.activeElement === link)`),
		pageSatisfies(`!link.isConnected && document.activeElement.href === link.href`))

	browse(t, browser, b.consolePage("/topics/orders?from=1h"), shows("no leader responds"))
	loadMoreUntil(t, browser, 100, online)

	const without = " · without the partitions that were offline"
	browse(t, browser, shows("200 records"+without), activate("[data-follow]"), shows("Live tail: 0 new records"+without))
}

func TestConsoleTailLeadsToLoginAfterLogout(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	b, _ := startWithUsers(t, []string{"admin"}, "super.users=User:ANONYMOUS;User:admin")
	createTopic(t, b, "orders", 1)
	browse(t, startBrowser(t), b.consolePage("/topics/orders"), fillIn("user", "admin"), fillIn("password", "p"), activate("main button"),
		activate("[data-follow]"), shows("Live tail: 0 new records"), runScript(`void fetch("/logout", { method: "POST" })`), pageSatisfies(`location.pathname === "/login"`))
}

func TestConsoleSearchWithoutCursorStartsAgain(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	b := startBroker(t)
	orders := newOrderLog(b, "orders", 1)
	orders.produce(4, func(int) (int, time.Duration) { return 0, 0 })
	// The state of a page that has timed out with too many partitions for a URL. The copy has no event listeners.
	const timeOut = `{
		const box = document.querySelector(".search").cloneNode(true);
		document.querySelector(".search").replaceWith(box);
		Object.assign(box.dataset, { runs: "", next: location.search });
		search(box);
	}`
	want := lists([]string{"0:2", "0:1"})
	browse(t, startBrowser(t), b.consolePage("/topics/orders?from=1&to=2"), want, runScript(timeOut), want)
}
