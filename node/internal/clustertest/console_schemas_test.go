package clustertest

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// The list and the page of a record decode Avro with the schemas of a registry. Without the registry they show the
// bytes and the reason.
func TestConsoleDecodesRecordsWithSchemas(t *testing.T) {
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); r.URL.Path != "/schemas/ids/7" || user != "console" || password != "of-the-registry" {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		_, _ = w.Write([]byte(`{"schema":"{\"type\":\"record\",\"name\":\"Order\",\"fields\":[{\"name\":\"paid\",\"type\":\"boolean\"},{\"name\":\"by\",\"type\":\"string\"}]}"}`))
	}))
	defer registry.Close()
	_, u := startAPI(t, "schema.registry.url="+registry.URL, "schema.registry.basic.auth.user.info=console:of-the-registry")
	write := func(topic, value string) {
		t.Helper()
		u.must("POST /v1/topics", `{"topic":"`+topic+`"}`)
		u.must("POST /v1/records?topic="+topic, `{"valueEncoding":"base64","value":"`+base64.StdEncoding.EncodeToString([]byte(value))+`"}`)
	}
	write("orders", "\x00\x00\x00\x00\x07\x01\x0aalice")
	u.expect("GET /topics/orders", "", 200, `{paid: true, by: &#34;alice&#34;}`)
	u.expect("GET /topics/orders/records/0/0", "", 200, "Avro, schema 7")
	if page := u.must("GET /configs?kind=broker&name=1&filter=schema.registry", ""); !strings.Contains(page, registry.URL) || strings.Contains(page, "of-the-registry") {
		t.Errorf("the configs are %s", page)
	}

	write("packed", "\x81\xa5total\xcd\x30\x39")
	u.expect("GET /topics/packed?filter=12345", "", 200, "{total: 12345}")

	write("others", "\x00\x00\x00\x00\x08\xff\xff")
	for _, path := range []string{"/topics/others", "/topics/others/records/0/0"} {
		page := u.must("GET "+path, "")
		u.expectPage(200, page, 200, "schema 8: not found in the schema registry")
	}
	u.expect("GET /topics/others", "", 200, "0x0000000008ffff")
	registry.Close()
	write("later", "\x00\x00\x00\x00\x09\xff\xff")
	u.expect("GET /topics/later/records/0/0", "", 200, "schema 9: the schema registry is unreachable")
	u.expect("GET /topics/orders", "", 200, `{paid: true, by: &#34;alice&#34;}`) // this schema is known
	u.expect("GET /v1/topics/orders/records?filter=value.paid%3Dtrue", "", 200, `"offset":0`)
	for _, path := range []string{"/v1/topics/later/records?", "/topics/later?", "/topics/later?from=0&", "/topics/later/replay?"} {
		u.expect("GET "+path+"filter=paid", "", 200, "offset 0: value schema 9: the schema registry is unreachable")
	}
}

func TestSchemaChangesAndSearchFollowACLs(t *testing.T) {
	t.Parallel()
	_, u := startAPI(t, "schema.registry.listener=127.0.0.1:0", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:admin", "cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]\nSCRAM-SHA-256=[name=bob,password=bob-secret]")
	admin, bob := u, u
	admin.user, admin.password = "admin", "admin-secret"
	bob.user, bob.password = "bob", "bob-secret"
	admin.must("POST /v1/topics", `{"topic":"orders"}`)
	admin.must("POST /v1/acls", `{"topics":["orders"],"allowPrincipals":["bob"],"operations":["read"]}`)
	for _, subject := range []string{"secret", "orders-value"} {
		status, page := admin.confirm("/schemas", "subject", subject, "schema", `{"type":"enum","name":"E","doc":"`+subject+`","symbols":["PAID"]}`)
		admin.expectPage(status, page, 200, "Version 1", "New version", "/schema:config", "/schema:delete")
	}
	admin.must("POST /v1/topics/orders/records", "\x00\x00\x00\x00\x01\x00")
	admin.expect("GET /v1/topics/orders/records?filter=PAID", "", 200, `"offset":0`)
	if got := bob.must("GET /v1/topics/orders/records?filter=PAID", ""); strings.Contains(got, `"offset"`) || !strings.Contains(got, "could not be decoded") {
		t.Errorf("search with an unreadable schema: %s", got)
	}
	if page := bob.must("GET /schema?subject=orders-value", ""); strings.Contains(page, "New version") || strings.Contains(page, "/schema:") {
		t.Errorf("a reader is offered changes: %s", page)
	}
	for _, path := range []string{"/schemas", "/schema:config", "/schema:delete"} {
		fields := []string{"schema", `{"type":"enum","name":"E","symbols":["PAID","OPEN"]}`, "level", "NONE", "version", "all"}
		status, page := bob.post(path, fields...)
		bob.expectPage(status, page, 400)
		_, preview := admin.post(path, append(fields, "subject", "orders-value")...)
		status, page = bob.post(path, fieldsOf(preview)...)
		bob.expectPage(status, page, 409, "Not applied")
		_, own := bob.post("/topics/orders", "into", "nowhere") // returns its form, with a new ticket
		edited := ticketOf(t, preview)
		edited["ID"] = ticketOf(t, own)["ID"]
		text, err := json.Marshal(edited)
		noErrors(t, err)
		status, page = bob.post(path, "ticket", base64.RawURLEncoding.EncodeToString(text))
		bob.expectPage(status, page, 403)
	}
}

// ticketOf decodes the first ticket on a page.
func ticketOf(t *testing.T, page string) (ticket map[string]any) {
	t.Helper()
	_, rest, _ := strings.Cut(page, `name="ticket" value="`)
	encoded, _, _ := strings.Cut(rest, `"`)
	text, err := base64.RawURLEncoding.DecodeString(encoded)
	noErrors(t, err, json.Unmarshal(text, &ticket))
	return ticket
}
