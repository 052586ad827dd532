package clustertest

import (
	"bufio"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
)

// startConfluentAPIs returns a client of the admin API, and clients with the base paths of the registry and the REST proxy.
func startConfluentAPIs(t *testing.T, settings ...string) (admin, registry, proxy apiUser) {
	n := startNode(t, env.NewMem(), append(settings, "admin.listener=127.0.0.1:0", "rest.listener=127.0.0.1:0", "schema.registry.listener=127.0.0.1:0")...)
	at := func(address string) apiUser { return apiUser{t: t, address: address} }
	return at(n.AdminAddr()), at(n.SchemaRegistry.Addr().String()), at(n.RESTProxy.Addr().String())
}

func (u apiUser) with(header, value string) apiUser {
	u.header = maps.Clone(u.header)
	if u.header == nil {
		u.header = http.Header{}
	}
	u.header.Set(header, value)
	return u
}

// statusWithoutHost sends the health check of HAProxy.
func (u apiUser) statusWithoutHost(request string) int {
	u.t.Helper()
	c, err := net.Dial("tcp", u.address)
	if err != nil {
		u.t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprintf(c, "%s HTTP/1.0\r\n\r\n", request)
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		u.t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

const (
	emptyCredentials   = "Basic Og=="
	unknownCredentials = "Basic b2xkOm9sZA==" // old:old
)

func TestOpenRegistryAndRESTProxyAdmitStockClients(t *testing.T) {
	t.Parallel()
	admin, registry, proxy := startConfluentAPIs(t)
	admin.must("PUT /v1/users/alice", `{"password":"secret"}`)
	for _, u := range []apiUser{registry, proxy} {
		for _, credentials := range []string{emptyCredentials, unknownCredentials, "Bearer old", "Negotiate old"} {
			for range 12 { // beyond the lockout
				u.with("Authorization", credentials).must("GET /", "")
			}
		}
		for _, check := range []string{"GET /", "OPTIONS /"} {
			if status := u.statusWithoutHost(check); status != 200 {
				t.Errorf("%s without a Host: %d", check, status)
			}
		}
		u.with("Host", "rebound.example").expect("GET /", "", 403, "admin.hosts")
		u.with("Sec-Fetch-Site", "cross-site").expect("POST /", "", 403, "cross-origin")
		u.user, u.password = "alice", "wrong"
		u.expect("GET /", "", 401, "wrong user or password")
	}
	admin.with("Authorization", emptyCredentials).must("GET /schema-registry/subjects", "")
	admin.with("Authorization", unknownCredentials).expect("GET /v1/topics", "", 401, "wrong user or password")
	proxy = proxy.with("Content-Type", jsonRecords)
	for _, path := range []string{"/topics/t/", "//topics/t"} {
		proxy.expect("POST "+path, `{"records":[{"value":1}]}`, 200, `"partition":0`)
	}
}

func TestSecuredRegistryAndRESTProxyNeedCredentials(t *testing.T) {
	t.Parallel()
	_, registry, proxy := startConfluentAPIs(t, "listener.name.rest.sasl.enabled.mechanisms=SCRAM-SHA-512")
	for _, u := range []apiUser{registry, proxy} {
		for _, credentials := range []string{"", emptyCredentials, unknownCredentials, "Bearer old"} {
			u.with("Authorization", credentials).expect("GET /", "", 401, "error_code")
		}
		if status := u.statusWithoutHost("OPTIONS /"); status != 401 {
			t.Errorf("without a Host: %d", status)
		}
	}
}

func TestRegistryRespondsToOlderJavaClientsWithTheirFields(t *testing.T) {
	t.Parallel()
	const schema, all = `{"schema":"\"string\""}`, "guid id schema schemaType subject version"
	expectFields := func(u apiUser, request, body, want string) {
		t.Helper()
		var fields map[string]any
		err := json.Unmarshal([]byte(u.must(request, body)), &fields)
		if got := strings.Join(slices.Sorted(maps.Keys(fields)), " "); err != nil || got != want {
			t.Errorf("%s with %v: got the fields %q, %v, want %q", request, u.header, got, err, want)
		}
	}
	asJava := func(u apiUser) apiUser {
		return u.with("User-Agent", "Java/11.0.2").with("Content-Type", "application/vnd.schemaregistry.v1+json")
	}
	_, other, _ := startConfluentAPIs(t)
	_, disabled, _ := startConfluentAPIs(t, "schema.registry.legacy.responses.enable=false")
	java := asJava(other)
	for _, test := range []struct{ request, body, fields, newer string }{
		{"POST /subjects/s/versions", schema, "id", "?normalize=false"},
		{"POST /subjects/s", schema, "id schema subject version", "?normalize=false&deleted=false"},
		{"GET /schemas/ids/1", "", "schema", "?fetchMaxId=false&subject=s"},
		{"GET /subjects/s/versions/latest", "", "id schema subject version", "?format=resolved"},
	} {
		expectFields(java, test.request, test.body, test.fields)
		expectFields(java, test.request+test.newer, test.body, all)
		for _, u := range []apiUser{other, java.with("Confluent-Accept-Unknown-Properties", "true"), java.with("Content-Type", "application/json"), asJava(disabled)} {
			expectFields(u, test.request, test.body, all)
		}
	}
	other.must("POST /subjects/c/versions", `{"schemaType":"JSON","schema":"{}","metadata":{"properties":{"owner":"a"}},`+
		`"ruleSet":{"domainRules":[{"name":"r","kind":"TRANSFORM","mode":"WRITEREAD","type":"ENCRYPT"}]}}`)
	expectFields(java, "GET /subjects/c/versions/latest", "", "id metadata ruleSet schema schemaType subject version")
	expectFields(java, "GET /schemas/ids/2?fetchMaxId=true", "", "maxId metadata ruleSet schema schemaType")
}
