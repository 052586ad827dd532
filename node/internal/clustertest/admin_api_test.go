package clustertest

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/security/audit"
)

// Any node returns the slow requests and audit logs of all nodes.
func TestEveryNodeReturnsClusterSlowRequestsAndAuditLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, "admin.listener=127.0.0.1:0", "audit.file=audit.log")
		u := apiUser{t: t, address: nodes[1].AdminAddr()}
		for id, n := range nodes[1:] {
			client := fmt.Sprint("client-", id+1)
			n.Metrics.BrokerEvents().Request(broker.RequestEvent{
				Received: time.UnixMilli(1_700_000_000_000).Add(time.Duration(id) * time.Second), ClientID: &client, Remote: "10.0.0.1", Listener: "PLAINTEXT",
				Local: 2 * time.Second, Handling: 5 * time.Second, Total: 5500 * time.Millisecond,
			})
			n.Audit.Note(audit.Event{Event: audit.Changed, API: "CreateTopics", Resource: fmt.Sprint("topic-", id+1)})
			time.Sleep(time.Millisecond) // events are sorted by time
		}
		slow := u.must("GET /v1/requests:slow?filter=CLIENT-&pageSize=2", "")
		if want := `{"requests":[{"node":3,"time":"2023-11-14T22:13:22Z","api":"Produce","tookMs":5500,"stages":[{"name":"handle","tookMs":2000},{"name":"wait","tookMs":3000},` +
			`{"name":"send","tookMs":500}],"clientId":"client-3","peer":"10.0.0.1","listener":"PLAINTEXT","bytesIn":0,"bytesOut":0},{"node":2,`; !strings.HasPrefix(slow, want) {
			t.Errorf("got  %s\nwant %s", slow, want)
		}
		u.expect("GET /v1/requests:slow?filter=client-&orderBy=node", "", 200, `{"requests":[{"node":1,`)

		// The log is written a moment after the event.
		var page struct {
			Events []struct {
				Node     int
				Resource string
			}
			NextPageToken string
		}
		read := func(query string) (found string) {
			t.Helper()
			page.Events, page.NextPageToken = nil, ""
			if err := json.Unmarshal([]byte(u.must("GET /v1/audit?"+query, "")), &page); err != nil {
				t.Fatal(err)
			}
			for _, e := range page.Events {
				found += fmt.Sprint(e.Node, "=", e.Resource, " ")
			}
			return found
		}
		const all = "3=topic-3 2=topic-2 1=topic-1 "
		for end := time.Now().Add(20 * time.Second); ; time.Sleep(5 * time.Millisecond) {
			if got := read("events=changed&filter=createtopics+topic-"); got == all {
				break
			} else if time.Now().After(end) {
				t.Fatalf("changed topics: %q, want %q", got, all)
			}
		}
		for _, n := range nodes[1:] {
			u.address = n.AdminAddr()
			if got := read("filter=topic-&pageSize=2"); got != "3=topic-3 2=topic-2 " {
				t.Errorf("first page: %q", got)
			}
			if got := read("filter=topic-&pageSize=2&pageToken=" + url.QueryEscape(page.NextPageToken)); got != "1=topic-1 " || page.NextPageToken != "" {
				t.Errorf("second page: %q, then %q", got, page.NextPageToken)
			}
		}
		if got := read("filter=topic-&to=1h"); got != "" {
			t.Errorf("an hour ago there was %q", got)
		}
		u.expect("GET /v1/audit?events=all", "", 400, "allowed: login,")
		u.expect("GET /v1/audit?from=soon", "", 400, "from: ")
		u.expect("GET /v1/audit?pageSize=1001", "", 400, "pageSize")

		_, silent := startAPI(t)
		silent.expect("GET /v1/audit", "", 404, "set audit.file")
	})
}
