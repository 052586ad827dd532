package clustertest

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
)

var ticketField = regexp.MustCompile(`<input type="hidden" name="(ticket)" value="([^"]*)">`)

// fieldsOf returns the fields of the form that confirms the plan of a page.
func fieldsOf(page string) (pairs []string) {
	if m := ticketField.FindStringSubmatch(page); m != nil {
		return m[1:]
	}
	return nil
}

// Users of other consoles request this feature, for many records at once (kafbat/kafka-ui#1920, tchiotludo/akhq#579).
func TestConsoleRedrivesRecordsByHeader(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		for _, topic := range []string{"dead", "orders", "payments"} {
			u.must("POST /v1/topics", `{"topic":"`+topic+`"}`)
		}
		const records = 15_000 // a third of them name no topic that exists
		want := map[string][]string{}
		var lines strings.Builder
		for i := range records {
			topic := []string{"orders", "payments", "gone"}[i%3]
			want[topic] = append(want[topic], fmt.Sprintf("k%d v%d %d", i, i, i))
			fmt.Fprintf(&lines, `{"key":"k%d","value":"v%d","headers":[{"key":"from","value":%q},{"key":"n","value":"%d"}]}`+"\n", i, i, topic, i)
		}
		u.must("POST /v1/records?topic=dead", lines.String())
		u.expect("GET /topics/dead/replay", "", 200, "<option>from</option>")
		plan := u.must("GET /topics/dead/replay?header=from", "")
		if !strings.Contains(plan, "Replay 10,000 records") || !strings.Contains(plan, "topic not found") {
			t.Fatalf("the plan is %s", plan)
		}
		status, response := u.post("/topics/dead/replay", fieldsOf(plan)...)
		u.expectPage(status, response, 200, "Done: 10,000 records produced", "Resume from here")
		status, response = u.post("/topics/dead/replay", fieldsOf(plan)...) // the user reloads the page
		u.expectPage(status, response, 200, "Already applied")
		for _, topic := range []string{"orders", "payments"} {
			var got []string
			for line := range strings.Lines(u.must("GET /v1/topics/"+topic+"/records", "")) {
				var r struct {
					Key, Value string
					Headers    []struct{ Key, Value string }
				}
				if err := json.Unmarshal([]byte(line), &r); err != nil || len(r.Headers) != 2 {
					t.Fatal(line, err)
				}
				got = append(got, r.Key+" "+r.Value+" "+r.Headers[1].Value)
			}
			if !slices.Equal(got, want[topic]) {
				t.Errorf("%s has %d records, want %d: %.200q", topic, len(got), len(want[topic]), got)
			}
		}

		plan = u.must("GET /topics/dead/replay?record=0:3&record=0:900&into=payments", "")
		status, response = u.post("/topics/dead/replay", fieldsOf(plan)...)
		u.expectPage(status, response, 200, "Done: 2 records produced")
		if got := u.must("GET /v1/topics/payments/records?from=-2", ""); !strings.Contains(got, `"v3"`) || !strings.Contains(got, `"v900"`) {
			t.Errorf("the ticked records are %s", got)
		}
		u.expect("GET /topics/dead", "", 200, `name="selected"`)
		u.expect("GET /topics/dead/replay?selected=true", "", 400, "no records selected")
		u.expect("GET /topics/dead/replay?record=x", "", 400, "is not PARTITION:OFFSET")
		u.expect("GET /topics/dead/replay?record=0:1&into=nope", "", 200, "topic not found")
	})
}

// found is an event of the console's stream of records.
type found struct {
	Rows, Text, Next string
	Runs             bool
}

// events reads the events of a stream until one marks its end, or until enough returns true.
func events(t *testing.T, u apiUser, path string, enough func(found) bool) (last found, places []string) {
	t.Helper()
	resp := u.open("GET "+path, http.NoBody)
	defer resp.Body.Close()
	in := bufio.NewReader(resp.Body)
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			t.Fatalf("%s: %v after %v", path, err, places)
		}
		data, ok := strings.CutPrefix(line, "data: ")
		if !ok {
			continue
		}
		last = found{}
		if err := json.Unmarshal([]byte(data), &last); err != nil {
			t.Fatalf("%s: %v: %s", path, err, data)
		}
		settled, _, _ := strings.Cut(last.Rows, "Provisional")
		for _, m := range regexp.MustCompile(`name="record" value="([^"]*)"`).FindAllStringSubmatch(settled, -1) {
			places = append(places, m[1])
		}
		if !last.Runs || (enough != nil && enough(last)) {
			return last, places
		}
	}
}

// A search that stops and resumes, in either direction, finds each record once. So does following a topic.
func TestConsoleSearchResumes(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders","partitions":3}`)
		var lines strings.Builder
		want := map[string]bool{}
		for i := range 3000 {
			value := "other"
			if i%7 == 0 {
				value, want[fmt.Sprintf("%d:%d", i%3, i/3)] = "wanted", true
			}
			fmt.Fprintf(&lines, `{"partition":%d,"value":"%s"}`+"\n", i%3, value)
		}
		u.must("POST /v1/records?topic=orders", lines.String())
		for _, order := range []string{"oldest", "newest"} {
			all := map[string]bool{}
			for next := "?filter=wanted&order=" + order; next != ""; {
				last, places := events(t, u, "/topics/orders/stream"+next, nil)
				for _, p := range places {
					if all[p] {
						t.Errorf("%s comes twice", p)
					}
					all[p] = true
				}
				next = last.Next
			}
			if !maps.Equal(all, want) {
				t.Errorf("%s first: found %d of %d", order, len(all), len(want))
			}
		}
		next := html.UnescapeString(regexp.MustCompile(`data-tail="([^"]*)"`).FindStringSubmatch(u.must("GET /topics/orders", ""))[1])
		for i := range 5 { // records that are written while following is paused arrive later, also those of new partitions
			if i >= 3 {
				u.must("PATCH /v1/topics/orders", fmt.Sprintf(`{"partitions":%d}`, i+1))
			}
			u.must("POST /v1/records?topic=orders", fmt.Sprintf(`{"partition":%d,"value":"new"}`, i)+"\n"+`{"partition":0,"value":"new"}`+"\n")
			want := 2
			count := 0
			last, _ := events(t, u, "/topics/orders/stream"+next, func(f found) bool {
				count += strings.Count(f.Rows, "<tr>")
				return count >= want
			})
			if count != want {
				t.Errorf("%d new records, want %d", count, want)
			}
			next = last.Next
		}
	})
}

func TestConsoleShowsNodeStatus(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		fill(u)
		u.expect("GET /diagnostics", "", 200, "slow.request.ms")
		u.expect("GET /diagnostics/metrics?filter=streambus_partitions", "", 200, "streambus_partitions")
		u.expect("GET /audit?event=login", "", 200, "<h1>Audit log</h1>")
	})
}

var exportLink = regexp.MustCompile(`href="([^"]*)" download="orders.jsonl"`)

func TestConsoleIsolationLevel(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		createOrders(t, n)
		u.must("POST /v1/topics", `{"topic":"copy"}`)
		producer := client(t, n, kgo.DefaultProduceTopic("orders"), kgo.TransactionalID("tx"))
		err := errors.Join(producer.BeginTransaction(), producer.ProduceSync(t.Context(), kgo.StringRecord("value-aborted")).FirstErr(),
			producer.EndTransaction(t.Context(), kgo.TryAbort))
		if err != nil {
			t.Fatal(err)
		}
		transact(t, producer, "value-committed")
		u.awaitText("GET /v1/topics/orders/records?readCommitted=true", "value-committed")
		for query, want := range map[string]int{"": 2, "isolation=read_committed": 1, "isolation=read_committed&from=earliest": 1} {
			page := u.must("GET /topics/orders?"+query, "")
			file := u.must("GET "+html.UnescapeString(exportLink.FindStringSubmatch(page)[1]), "")
			if strings.Count(page, ">value-") != want || strings.Count(file, `"offset"`) != 1 || strings.Contains(file, "aborted") {
				t.Errorf("%q: want the committed record in the export %s, and %d on the page %s", query, file, want, page)
			}
			if want == 2 {
				u.expect("GET "+html.UnescapeString(regexp.MustCompile(`data-uncommitted="([^"]*)"`).FindStringSubmatch(page)[1]), "", 200, "value-aborted")
			}
			plan := u.must("GET /topics/orders/replay?into=copy&"+query, "")
			_, result := u.post("/topics/orders/replay", fieldsOf(plan)...)
			if !strings.Contains(plan, "Replay 1 record") || !strings.Contains(result, "Done: 1 record") {
				t.Errorf("%q: want the committed record in the plan %s", query, plan)
			}
		}
		status, result := u.confirm("/topics/orders/replay", "into", "copy", "isolation", "read_uncommitted")
		u.expectPage(status, result, 200, "Done: 2 records")
		u.expect("GET /topics/orders?isolation=committed", "", 400, "neither read_uncommitted nor read_committed")
		if err := errors.Join(producer.BeginTransaction(), producer.ProduceSync(t.Context(), kgo.StringRecord("open")).FirstErr()); err != nil {
			t.Fatal(err)
		}
		u.expect("GET /v1/topics/orders/records?readCommitted=true&progress=true", "", 200, `"unstableOffsets":1`)
	})
}

func TestConsoleExportsAllMatches(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/records?topic=orders", strings.Repeat(`{"value":"R&D"}`+"\n"+`{"value":"other"}`+"\n", 150))
		page := u.must("GET /topics/orders?from=20&filter="+url.QueryEscape("R&D OR #1"), "")
		link := exportLink.FindStringSubmatch(page)
		if link == nil {
			t.Fatalf("no export link in %s", page)
		}
		if file := u.must("GET "+html.UnescapeString(link[1]), ""); strings.Count(file, `"offset"`) != 140 || strings.Contains(file, "other") {
			t.Errorf("want 140 matches, got %s", file)
		}
	})
}

func TestConsoleShowsFieldsAsColumns(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/records?topic=orders", strings.Repeat(`{"value":"/w==","valueEncoding":"base64"}`+"\n", 150))
		u.must("POST /v1/topics/orders/records", `{"pad":"`+strings.Repeat("x", 5000)+`","id":9007199254740993,"a":{"<b>":"<i>","list":[1,null]},"none":null}`)
		query := "columns=" + url.QueryEscape("id, value.a.<b>,a.list,none,missing")
		for _, path := range []string{"?", "?from=149&", "/stream?at=0:149-151&"} {
			status, page := u.call("GET /topics/orders"+path+query, "")
			u.expectPage(status, page, 200, ">9007199254740993<", ">&lt;i&gt;<", ">[1,null]<", ">–<", ">not decoded<")
		}
		status, page := u.call("GET /topics/orders?"+query, "")
		u.expectPage(status, page, 200, ">a.&lt;b&gt;</th>", `value">null<`, `data-tail="?columns=id`, `href="/topics/orders?columns=id`)
		u.expect("GET /topics/orders?columns=1,2,3,4,5,6,7,8,9", "", 400, "at most 8 fields")
	})
}

func TestConsoleDeletesOnlyPreviewedRecords(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		fill(u)
		const path = "/topics/orders/delete"
		u.expect("GET /topics/orders", "", 200, path)
		_, unconfirmed := u.post(path, "before", "end", "partition", "all")
		u.expect("GET "+path+"?"+strings.Join(fieldsOf(unconfirmed), "="), "", 200, `action="/topics:delete"`)
		for _, c := range [][3]string{
			{"1", "1", "--offset=1:1"}, {"2100-01-01T00:00:00Z", "1", "--offset=1:1"}, {"24h", "all", "No records to delete"},
			{"7d", "all", "No records to delete"},
			{"-1", "all", "enter an offset"}, {"end", "", "not a partition"}, {"9", "0", "past the end offset"},
		} {
			if _, page := u.post(path, "before", c[0], "partition", c[1]); !strings.Contains(page, c[2]) {
				t.Errorf("%q: %s", c, page)
			}
		}
		status, preview := u.post(path, "before", "end", "partition", "all")
		u.expectPage(status, preview, 200, "Delete 2 records")
		u.must("POST /v1/topics/orders/records?partition=0", "later")
		u.post(path, fieldsOf(preview)...)
		if left := u.must("GET /v1/topics/orders/records", ""); strings.Count(left, "\n") != 1 || !strings.Contains(left, "later") {
			t.Errorf("remaining records: %s", left)
		}
	})
}

func TestConsoleConfirmationSparesRecreatedTopic(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics/orders/records", "old")
		_, records := u.post("/topics/orders/delete", "before", "end", "partition", "all")
		_, topic := u.post("/topics:delete", "topic", "orders")
		u.confirm("/topics:delete", "topic", "orders")
		u.must("POST /v1/topics", `{"topic":"orders"}`)
		u.must("POST /v1/topics/orders/records", "new")
		for path, preview := range map[string]string{"/topics/orders/delete": records, "/topics:delete": topic} {
			status, page := u.post(path, fieldsOf(preview)...)
			u.expectPage(status, page, 409, "Not applied", "the ID of topic orders")
		}
		u.expect("GET /v1/topics/orders/records", "", 200, `"new"`)
	})
}

func TestLiveTailWarnsWhileAPartitionIsOffline(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, disks, join := startThree(t, "admin.listener=127.0.0.1:0")
		u := apiUser{t: t, address: nodes[1].AdminAddr()}
		u.must("POST /v1/topics", `{"topic":"orders","partitions":3,"replicationFactor":1}`)
		await(t, "the topic", nodes[1:], func(img *controller.Image) bool { return partitionOf(img, "orders") != nil })
		steps := []func(){func() { stopNode(t, nodes[3]) }, func() { startNode(t, disks[3], "node.id=3", join) }, func() {}}
		done := 0
		deadline := time.Now().Add(2 * time.Minute)
		last, _ := events(t, u, "/topics/orders/stream?follow=true", func(f found) bool {
			if strings.Contains(f.Text, "waiting for offline partitions") == (done == 1) {
				steps[done]()
				done++
			}
			return done == len(steps) || time.Now().After(deadline)
		})
		if done < len(steps) {
			t.Errorf("after %d steps, the status is %q", done, last.Text)
		}
	})
}
