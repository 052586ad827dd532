package main

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// apiChanges has a request for each modifying method. Repeating one changes nothing more. A status other than 200 means that a single
// node without transactions can't carry it out.
var apiChanges = map[protoreflect.Name]struct {
	route, fields string
	status        int
}{
	"AbortTransaction":      {"POST /v1/transactions:abort", `{"topic":"orders","partition":0,"startOffset":0}`, 400},
	"AddACLs":               {"POST /v1/acls", `{"topics":"orders","allowPrincipals":"carol","allowHosts":"10.0.0.1","denyPrincipals":"dave","denyHosts":"10.0.0.1","operations":"READ"}`, 200},
	"AlterConfigs":          {"PATCH /v1/configs/{kind}", `{"kind":"broker","name":"1","set":{"log.retention.ms":"80000000"}}`, 200},
	"AlterQuotas":           {"PATCH /v1/quotas", `{"user":"alice","clientId":"etl","set":{"producer_byte_rate":2000000}}`, 200},
	"AlterTopic":            {"PATCH /v1/topics/{topic}", `{"topic":"orders","configs":{"retention.ms":"70000000"}}`, 200},
	"Consume":               {"POST /v1/groups/{group}/records?topics=other&untilEnd=true&delivery=at-most-once", `{"group":"audit"}`, 200},
	"CreateTopic":           {"POST /v1/topics", `{"topic":"payments"}`, 200},
	"DeleteGroups":          {"DELETE /v1/groups/{groups}", `{"groups":"obsolete"}`, 200},
	"DeleteOffsets":         {"POST /v1/groups/{group}/offsets:delete", `{"group":"audit","topics":"orders:0"}`, 200},
	"DeleteRecords":         {"POST /v1/topics/{topic}/records:delete", `{"topic":"orders","offsets":{"0":-1}}`, 200},
	"DeleteTopics":          {"DELETE /v1/topics/{topics}", `{"topics":"obsolete"}`, 200},
	"DrainBroker":           {"POST /v1/nodes/{node}/drain", `{"node":"2"}`, 400},
	"ElectLeaders":          {"POST /v1/partitions:elect", `{"partitions":"orders:0"}`, 200},
	"Poll":                  {"POST /v1/groups/{group}/records:poll?topics=other&untilEnd=true&instanceId=one&ackTimeoutSeconds=300", `{"group":"poller"}`, 200},
	"Produce":               {"POST /v1/topics/{topic}/records", `{"topic":"sink"}`, 200},
	"ProduceBatches":        {"POST /v1/batches", `{"topic":"sink","records":[{"value":"x"}]}`, 200},
	"ProduceStream":         {"POST /v1/records", `{"topic":"sink","value":"x"}`, 200},
	"RemoveACLs":            {"DELETE /v1/acls", `{"topics":"orders","allowPrincipals":"alice","allowHosts":"10.0.0.1","operations":"READ"}`, 200},
	"RemoveUsers":           {"DELETE /v1/users/{users}", `{"users":"bob","mechanisms":"SCRAM-SHA-256"}`, 200},
	"ResetOffsets":          {"POST /v1/groups/{group}/offsets:reset", `{"group":"billing","topics":"orders:1","to":"earliest"}`, 200},
	"SetPassword":           {"PUT /v1/users/{user}", `{"user":"carol","password":"secret","mechanisms":"SCRAM-SHA-256"}`, 200},
	"TerminateTransactions": {"POST /v1/transactions:terminate", `{"transactionalIds":"payments"}`, 404},
	"UndrainBroker":         {"DELETE /v1/nodes/{node}/drain", `{"node":"1"}`, 200},
	"UpdateFeatures":        {"PATCH /v1/features", `{"levels":"streambus.version"}`, 200},

	// The node has no warehouse.
	"CreateIcebergTable":       {"POST /v1/topics/{topic}/iceberg:new-table", `{"topic":"orders","from":"now"}`, 400},
	"ReplayIcebergDeadLetters": {"POST /v1/topics/{topic}/iceberg:replay", `{"topic":"orders"}`, 400},
	"TakeOverIcebergTable":     {"POST /v1/topics/{topic}/iceberg:take-over", `{"topic":"orders"}`, 400},
}

// send makes a request such as "GET /v1/topics" as a super user, and follows no redirect.
func (c selectionCluster) send(request, contentType, body string) (status int, response string) {
	c.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.admin+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	req.SetBasicAuth("admin", "admin-secret")
	req.Header.Set("Content-Type", contentType)
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// rest puts each field where the route takes it: in the path, the query or the body.
func (c selectionCluster) rest(route string, fields map[string]any) (status int, response string) {
	c.t.Helper()
	body, query := map[string]any{}, url.Values{}
	for name, value := range fields {
		text, _ := value.(string)
		switch {
		case strings.Contains(route, "{"+name+"}"):
			route = strings.Replace(route, "{"+name+"}", url.PathEscape(text), 1)
		case strings.HasPrefix(route, "DELETE "):
			query.Set(name, text)
		default:
			body[name] = value
		}
	}
	if len(query) > 0 {
		route += "?" + query.Encode()
	}
	if strings.Contains(route, ":poll") {
		return c.send(route, "application/json", "")
	}
	data, err := json.Marshal(body)
	if err != nil {
		c.t.Fatal(err)
	}
	return c.send(route, "application/json", string(data))
}

func TestEmptyValuesSelectNothingInTheAPI(t *testing.T) {
	t.Parallel()
	shared := startSelectionCluster(t)
	forEachMethod(func(procedure string, m protoreflect.MethodDescriptor) {
		if m.Options().(*descriptorpb.MethodOptions).GetIdempotencyLevel() == descriptorpb.MethodOptions_NO_SIDE_EFFECTS {
			return
		}
		change, listed := apiChanges[m.Name()]
		var valid map[string]any
		if !listed || json.Unmarshal([]byte(change.fields), &valid) != nil {
			t.Errorf("add a valid request for %s to apiChanges", m.Name())
			return
		}
		c := shared
		if m.Name() == "Poll" { // its member would expire during the check of a later method
			c = startSelectionCluster(t)
		}
		if status, response := c.rest(change.route, valid); status != change.status {
			t.Errorf("%s: status %d, want %d: %s", m.Name(), status, change.status, response)
		}
		want := c.state()
		fields := m.Input().Fields()
		for i := range fields.Len() {
			name := fields.Get(i).JSONName()
			if m.IsStreamingServer() && valid[name] == nil {
				continue
			}
			for _, empty := range []any{"", " ", []any{}, []any{""}, []any{" "}, map[string]any{}} {
				variant := maps.Clone(valid)
				variant[name] = empty
				c.rest(change.route, variant)
			}
		}
		c.send("POST "+procedure, "application/json", "{}") // the zero request, in the Connect protocol
		c.expectState(want, string(m.Name()))
	})
}

func TestDeleteWithABodyIsRejected(t *testing.T) {
	t.Parallel()
	c := startSelectionCluster(t)
	want := c.state()
	for request, body := range map[string]string{"DELETE /v1/acls?topics=orders": `{"principals":["alice"]}`, "DELETE /v1/topics/obsolete": `{"dryRun":true}`} {
		if status, response := c.send(request, "application/json", body); status != http.StatusBadRequest {
			t.Errorf("%s %s: status %d: %s", request, body, status, response)
		}
	}
	c.expectState(want, "DELETE")
}

func TestEmptyValuesSelectNothingInTheConsole(t *testing.T) {
	t.Parallel()
	c := startSelectionCluster(t)
	const acl = "resource=topic&name=orders&pattern=literal&permission=ALLOW&operation=READ&host=10.0.0.1&principal="
	for _, form := range []string{
		"/access?" + acl + "carol", "/access/remove?" + acl + "alice", "/access/users/remove?user=bob",
		"/configs?kind=broker&name=1&key=log.retention.ms&unset=true", "/diagnostics/log?node=1&level=WARN",
		"/group:delete?name=obsolete", "/group:reset?name=billing&topics=orders:0&to=earliest", "/group:delete-offsets?name=billing&topic=orders",
		"/topics/orders/partitions?count=3", "/topics:delete?topic=obsolete",
	} {
		path, query, _ := strings.Cut(form, "?")
		valid, err := url.ParseQuery(query)
		if err != nil {
			t.Fatal(err)
		}
		post := func(fields url.Values) (int, string) {
			status, page := c.send("POST "+path, "application/x-www-form-urlencoded", fields.Encode())
			_, rest, previewed := strings.Cut(page, `name="ticket" value="`)
			if !previewed || status != http.StatusOK {
				return status, page
			}
			ticket, _, _ := strings.Cut(rest, `"`)
			return c.send("POST "+path, "application/x-www-form-urlencoded", "ticket="+ticket)
		}
		if status, page := post(valid); status != http.StatusSeeOther {
			t.Errorf("%s: status %d: %s", form, status, page)
		}
		want := c.state()
		for _, name := range slices.Sorted(maps.Keys(valid)) {
			for _, empty := range [][]string{nil, {""}, {" "}} {
				variant := maps.Clone(valid)
				variant[name] = empty
				post(variant)
			}
		}
		c.expectState(want, path)
	}
}
