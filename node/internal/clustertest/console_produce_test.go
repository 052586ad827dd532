package clustertest

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
)

var (
	produceForm    = regexp.MustCompile(`(?s)<form action="/topics/[^/"]+" method="post">.*?</form>`)
	selectElement  = regexp.MustCompile(`(?s)<select name="(\w+)">.*?</select>`)
	selectedFormat = regexp.MustCompile(`<option value="([^"]*)" selected>`)
)

// editorFields returns what a browser submits for the produce form of a page, after edits of its fields.
func editorFields(page string, edits ...string) []string {
	form := produceForm.FindString(page)
	pairs := submitted(selectElement.ReplaceAllString(form, ""))
	for _, m := range selectElement.FindAllStringSubmatch(form, -1) {
		if format := selectedFormat.FindStringSubmatch(m[0]); format != nil {
			pairs = append(pairs, m[1], html.UnescapeString(format[1]))
		}
	}
	for edit := range slices.Chunk(edits, 2) {
		if i := fieldIndex(pairs, edit[0]); i >= 0 {
			pairs = slices.Delete(pairs, i-1, i+1)
		}
		pairs = append(pairs, edit...)
	}
	return pairs
}

// fieldIndex returns the position of a field's value, or -1.
func fieldIndex(pairs []string, name string) int {
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i] == name {
			return i + 1
		}
	}
	return -1
}

func editorField(page, name string) string {
	pairs := editorFields(page)
	if i := fieldIndex(pairs, name); i >= 0 {
		return pairs[i]
	}
	return ""
}

// produceFrom submits the produce form of a page, and returns the response, which must have a status and texts.
func (u apiUser) produceFrom(page string, edits []string, status int, texts ...string) string {
	u.t.Helper()
	_, action, _ := strings.Cut(produceForm.FindString(page), `"`)
	action, _, _ = strings.Cut(action, `"`)
	got, response := u.post(action, editorFields(page, edits...)...)
	u.expectPage(got, html.UnescapeString(response), status, texts...)
	return response
}

func (u apiUser) registerSchema(subject, format, schema, references string) {
	u.t.Helper()
	u.with("Content-Type", "application/json").must("POST /schema-registry/subjects/"+subject+"/versions",
		fmt.Sprintf(`{"schemaType":%q,"schema":%q,"references":[%s]}`, format, schema, references))
}

func (u apiUser) produceBytes(topic, key, value, headers string) {
	u.t.Helper()
	encode := base64.StdEncoding.EncodeToString
	u.must("POST /v1/records?topic="+topic, fmt.Sprintf(`{"key":%q,"keyEncoding":"base64","value":%q,"valueEncoding":"base64","headers":[%s]}`,
		encode([]byte(key)), encode([]byte(value)), headers))
}

// expectNewest checks the offset, the key and the value of a topic's last record. A null is "null".
func (u apiUser) expectNewest(topic string, offset int, key, value string) {
	u.t.Helper()
	var r struct {
		Offset                     int
		Key, Value                 *string
		KeyEncoding, ValueEncoding string
	}
	noErrors(u.t, json.Unmarshal([]byte(u.must("GET /v1/topics/"+topic+"/records?from=-1", "")), &r))
	bytesOf := func(text *string, encoding string) string {
		if text == nil {
			return "null"
		}
		if raw, err := base64.StdEncoding.DecodeString(*text); err == nil && encoding == "base64" {
			return string(raw)
		}
		return *text
	}
	if gotKey, gotValue := bytesOf(r.Key, r.KeyEncoding), bytesOf(r.Value, r.ValueEncoding); r.Offset != offset || gotKey != key || gotValue != value {
		u.t.Errorf("%s ends with %d %q %q, want %d %q %q", topic, r.Offset, gotKey, gotValue, offset, key, value)
	}
}

func withSchemaID(id int, payload string) string {
	return "\x00\x00\x00\x00" + string(rune(id)) + payload
}

func TestConsoleProducesWithSchemas(t *testing.T) {
	t.Parallel()
	_, u := startAPI(t, "schema.registry.listener=127.0.0.1:0")
	for i, c := range []struct{ topic, schema, encoded string }{
		{"AVRO", avroCity, "\bGraz"},
		{"PROTOBUF", `syntax="proto3"; message R{string city=1;}`, "\x00\n\x04Graz"},
		{"JSON", `{"properties":{"city":{"type":"string"}}}`, `{"city":"Graz"}`},
	} {
		u.must("POST /v1/topics", `{"topic":"`+c.topic+`"}`)
		stale := u.must("GET /topics/"+c.topic, "")
		u.registerSchema(c.topic+"-key", c.topic, c.schema, "")
		u.registerSchema(c.topic+"-value", c.topic, c.schema, "")
		const city = `{"city": "Graz"}`
		encoded := withSchemaID(i+1, c.encoded)
		u.produceFrom(stale, []string{"value", city}, 409, "the value schema of topic")

		page := u.must("GET /topics/"+c.topic, "")
		u.expectPage(200, html.UnescapeString(page), 200, "Example key", "Example value", `"city": "text"`, c.topic+"-value version 1")
		page = u.produceFrom(page, []string{"key", city, "value", `{"city": 7}`, "headers", "a: b"}, 400, "the value does not match its schema")
		if got := editorField(page, "key") + editorField(page, "value") + editorField(page, "headers"); got != city+`{"city": 7}a: b` {
			t.Errorf("%s: the form has kept %s", c.topic, got)
		}
		u.produceFrom(page, []string{"value", city}, 200, "<dt>a</dt>")
		u.expectNewest(c.topic, 0, encoded, encoded)

		page = u.must("GET /topics/"+c.topic, "")
		u.produceFrom(page, []string{"key", "plain", "null", "true"}, 400, "the key does not match its schema")
		u.produceFrom(u.must("GET /topics/"+c.topic, ""), []string{"key", city, "null", "true"}, 200)
		u.expectNewest(c.topic, 1, encoded, "null")
		u.produceFrom(u.must("GET /topics/"+c.topic+"/records/0/1", ""), nil, 200)
		u.expectNewest(c.topic, 2, encoded, "null")

		u.produceFrom(u.must("GET /topics/"+c.topic, ""), []string{"value", city, "value_format", "unencoded"}, 200)
		u.expectNewest(c.topic, 3, "null", city)
		page = u.produceFrom(u.must("GET /topics/"+c.topic+"/records/0/3", ""), nil, 400, "value: select a format")
		u.produceFrom(page, []string{"value_format", "latest"}, 200)
		u.expectNewest(c.topic, 4, "null", encoded)

		status, response := u.post("/topics/"+c.topic, "value", "from a script")
		u.expectPage(status, response, 400, "does not match its schema")
		u.expect("GET /v1/topics/"+c.topic+"/records?filter=key.city==Graz+-value:Graz&progress=true", "", 200, `"found":2`)
	}
}

func TestConsoleCopyKeepsSchemaAndUneditedBytes(t *testing.T) {
	t.Parallel()
	_, u := startAPI(t, "schema.registry.listener=127.0.0.1:0")
	open := func(topic string, offset int) string {
		return u.must(fmt.Sprintf("GET /topics/%s/records/0/%d", topic, offset), "")
	}
	edit := func(page, old, new string) []string {
		return []string{"value", strings.Replace(editorField(page, "value"), old, new, 1)}
	}
	for _, topic := range []string{"orders", "lines", "cities"} {
		u.must("POST /v1/topics", `{"topic":"`+topic+`"}`)
	}

	// An older version, with a reference. The key is a map whose entries are in two blocks.
	const order = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"total","type":"Money"},{"name":"n","type":["int","long"]},
			{"name":"blob","type":"bytes"},{"name":"note","type":"string"}%s]}`
	const reference = `{"name":"Money","subject":"money","version":1}`
	u.registerSchema("money", "AVRO", `{"type":"fixed","name":"Money","size":2,"logicalType":"decimal","precision":4,"scale":2}`, "")
	u.registerSchema("orders-value", "AVRO", fmt.Sprintf(order, ""), reference)
	u.registerSchema("orders-value", "AVRO", fmt.Sprintf(order, `,{"name":"paid","type":"boolean","default":true}`), reference)
	u.registerSchema("orders-key", "AVRO", `{"type":"map","values":"int"}`, "")
	const fields = "\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01" + "\xfb\x2e" + "\x02\x02" + "\x08\x00\r\x85\xff"
	key := withSchemaID(4, "\x02\x02b\x02\x02\x02a\x04\x00")
	u.produceBytes("orders", key, withSchemaID(2, fields+"\x06old"), "")
	page := open("orders", 0)
	u.expectPage(200, editorField(page, "value"), 200, `"id": 9223372036854775807`, `"total": -12.34`)
	u.produceFrom(page, edit(page, "old", "new"), 200)
	u.expectNewest("orders", 1, key, withSchemaID(2, fields+"\x06new"))
	u.produceFrom(open("orders", 0), []string{"value_format", "3"}, 200)
	u.expectNewest("orders", 2, key, withSchemaID(3, fields+"\x06old\x01"))
	u.produceFrom(open("orders", 0), edit(page, "-12.34", `"12"`), 400, "without quotes")

	// A nested message, under a subject that is not the topic's.
	u.registerSchema("shop.Order", "PROTOBUF", `syntax="proto3"; package shop; message Order{message Line{uint64 id=1; string note=2;}}`, "")
	const line = "\x04\x00\x00" + "\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"
	u.produceBytes("lines", "k", withSchemaID(5, line+"\x12\x03old"), "")
	page = open("lines", 0)
	u.produceFrom(page, edit(page, "old", "new"), 200)
	u.expectNewest("lines", 1, "k", withSchemaID(5, line+"\x12\x03new"))
	u.produceFrom(u.must("GET /topics/lines", ""), []string{"value", "text"}, 400, "does not match its schema")
	unknownField := withSchemaID(5, line+"\x18\x01")
	u.produceBytes("lines", "k", unknownField, "")
	u.expectPage(200, open("lines", 2), 200, "JSON cannot represent all of it")
	page = u.produceFrom(open("lines", 2), nil, 400, "value: select a format")
	u.produceFrom(page, []string{"value_format", "unencoded"}, 200)
	u.expectNewest("lines", 3, "k", unknownField)

	// A GUID in a header.
	u.registerSchema("cities-value", "AVRO", avroCity, "")
	guid := md5.Sum([]byte(avroCity))
	u.produceBytes("cities", "k", "\bGraz", `{"key":"__value_schema_id","encoding":"base64","value":"`+base64.StdEncoding.EncodeToString(append([]byte{1}, guid[:]...))+`"}`)
	page = open("cities", 0)
	u.produceFrom(page, edit(page, "Graz", "Linz"), 200, "<dt>__value_schema_id</dt>")
	u.expectNewest("cities", 1, "k", "\bLinz")
}

func TestConsoleFindsSchemasOfOtherSubjectsInNewestRecords(t *testing.T) {
	t.Parallel()
	_, u := startAPI(t, "schema.registry.listener=127.0.0.1:0")
	for _, topic := range []string{"cities", "numbered", "foreign"} {
		u.must("POST /v1/topics", `{"topic":"`+topic+`"}`)
	}
	u.registerSchema("code", "AVRO", `"string"`, "")
	u.registerSchema("geo.City", "AVRO", avroCity, "")
	key, value := withSchemaID(1, "\x04AT"), withSchemaID(2, "\bGraz") // the key is as long as a Java Long
	typed := []string{"key", `"AT"`, "value", `{"city":"Graz"}`}
	u.produceBytes("cities", key, value, "")
	for i, query := range []string{"", "?filter=nothing", "?from=2999-01-01T00:00:00Z"} {
		u.produceFrom(u.must("GET /topics/cities"+query, ""), typed, 200)
		u.expectNewest("cities", i+1, key, value)
	}
	u.produceFrom(u.must("GET /topics/cities", ""), []string{"key", "AT"}, 400, "write a string in double quotes")
	u.produceBytes("cities", "plain", "plain", "")
	u.produceFrom(u.must("GET /topics/cities", ""), typed, 200)
	u.expectNewest("cities", 5, key, value)

	u.produceBytes("numbered", withSchemaID(1, "\x00\x00\x00"), "plain", "")
	u.produceFrom(u.must("GET /topics/numbered", ""), []string{"key", "k", "value", "v"}, 200)
	u.expectNewest("numbered", 1, "k", "v")

	u.produceBytes("foreign", "k", withSchemaID(99, "\bGraz"), "")
	u.produceFrom(u.must("GET /topics/foreign", ""), typed, 400, "schema 99: not found")
}

func TestConsoleDoesNotTakeUnreadableRegistryForNoSchema(t *testing.T) {
	t.Parallel()
	var status atomic.Int32
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		code := int(status.Load())
		if code > 1000 {
			w.WriteHeader(code / 100)
		} else {
			w.WriteHeader(code)
		}
		fmt.Fprintf(w, `{"error_code":%d}`, code)
	}))
	defer registry.Close()
	_, u := startAPI(t, "schema.registry.url="+registry.URL)
	u.must("POST /v1/topics", `{"topic":"orders"}`)
	for i, code := range []int32{500, 401, 40301, 404, 200} {
		status.Store(40401)
		before := u.must("GET /topics/orders", "")
		status.Store(code)
		u.produceFrom(before, []string{"value", "text"}, 503, "cannot read the subject orders-value")
		page := u.must("GET /topics/orders", "")
		u.expectPage(200, page, 200, "The value may need a schema that is not available")
		page = u.produceFrom(page, []string{"value", "text"}, 503, "select the format Unencoded")
		u.produceFrom(page, []string{"value_format", "unencoded"}, 200)
		u.expectNewest("orders", i, "null", "text")
	}
	status.Store(40401)
	u.produceFrom(u.must("GET /topics/orders", ""), []string{"value", "no subject"}, 200)
	u.expectNewest("orders", 5, "null", "no subject")
}

func TestConsoleDoesNotTakeForbiddenSchemaForNone(t *testing.T) {
	t.Parallel()
	_, u := startAPI(t, "schema.registry.listener=127.0.0.1:0", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:admin", "cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]\nSCRAM-SHA-256=[name=bob,password=bob-secret]")
	admin, bob := u, u
	admin.user, admin.password = "admin", "admin-secret"
	bob.user, bob.password = "bob", "bob-secret"
	admin.must("POST /v1/topics", `{"topic":"orders"}`)
	admin.must("POST /v1/acls", `{"topics":["orders"],"allowPrincipals":["bob"],"operations":["read","write"]}`)
	admin.registerSchema("secret", "AVRO", `{"type":"enum","name":"Secret","symbols":["CLASSIFIED"]}`, "")
	admin.registerSchema("orders-value", "AVRO", `["null","Secret"]`, `{"name":"Secret","subject":"secret","version":1}`)
	page := bob.produceFrom(bob.must("GET /topics/orders", ""), []string{"value", "null"}, 403, "select the format Unencoded")
	page += bob.produceFrom(page, []string{"value_format", "1"}, 403)
	if strings.Contains(page, "CLASSIFIED") || admin.must("GET /v1/topics/orders/records", "") != "" {
		t.Errorf("bob has read the schema, or written a record: %s", page)
	}

	// The topic has no subject, and bob may not read that of its records.
	admin.must("POST /v1/topics", `{"topic":"events"}`)
	admin.must("POST /v1/acls", `{"topics":["events"],"allowPrincipals":["bob"],"operations":["read","write"]}`)
	admin.produceBytes("events", "k", withSchemaID(1, "\x00"), "")
	status, page := bob.post("/topics/events", editorFields(bob.must("GET /topics/events", ""), "value", "text")...)
	if status == 200 || !strings.Contains(page, "select the format Unencoded") || strings.Contains(page, "CLASSIFIED") {
		t.Errorf("status %d: %s", status, page)
	}
}

func TestConsoleWithoutRegistryDoesNotAddTextToEncodedRecords(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders"}`)
		u.produceBytes("orders", "k", withSchemaID(7, "\bGraz"), "")
		u.produceFrom(u.must("GET /topics/orders", ""), []string{"value", "{}"}, 400, "this node has no schema registry")
		u.produceFrom(u.must("GET /topics/orders/records/0/0", ""), nil, 200)
		u.expectNewest("orders", 1, "k", withSchemaID(7, "\bGraz"))
	})
}
