package node

import (
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// The list and the page of a record show Avro by the schemas of a registry. Without the registry they show the bytes, and say why.
func TestTheConsoleShowsRecordsByTheirSchemas(t *testing.T) {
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
}
