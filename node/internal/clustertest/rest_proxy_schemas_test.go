package clustertest

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const avroCity = `{"type":"record","name":"R","fields":[{"name":"city","type":"string"}]}`

func (u apiUser) withFormat(format string) apiUser {
	u.header = http.Header{"Content-Type": {"application/vnd.kafka." + format + ".v2+json"}}
	return u
}

// assignedConsumer returns the path of a new consumer of a topic's partition 0.
func (u apiUser) assignedConsumer(format, topic string) string {
	instance := "/consumers/g/instances/" + topic
	u.must("POST /consumers/g", fmt.Sprintf(`{"name":%q,"format":%q,"auto.offset.reset":"earliest"}`, topic, format))
	u.expect("POST "+instance+"/assignments", fmt.Sprintf(`{"partitions":[{"topic":%q,"partition":0}]}`, topic), 204, "")
	return instance
}

func TestRESTProxySchemaFormats(t *testing.T) {
	n, proxy := startRESTProxy(t, "schema.registry.listener=127.0.0.1:0")
	const value = `{"city":"Wien"}`
	for i, c := range [][2]string{
		{"avro", avroCity}, {"protobuf", `syntax="proto3"; message R{string city=1;}`}, {"jsonschema", `{"properties":{"city":{"type":"string"}}}`},
	} {
		u, produce, id := proxy.withFormat(c[0]), "POST /topics/"+c[0], fmt.Sprint(`"value_schema_id":`, i+1)
		u.expect(produce, fmt.Sprintf(`{"key_schema":%q,"value_schema":%[1]q,"records":[{"key":%s,"value":%[2]s}]}`, c[1], value), 200, id)
		u.expect(produce, `{`+id+`,"records":[{"value":`+value+`},{"value":{"city":1}}]}`, 422, "42203")
		u.expect(produce, `{`+id+`,"records":[{"key":1}]}`, 422, "42201")
		u.expect(produce, `{"records":[{"value":1}]}`, 422, "42202")
		u.expect(produce, `{"value_schema":"{","records":[{"value":1}]}`, 422, "42205")
		u.expect(produce, `{`+id+`,"records":[{"value":`+value+`}]}`, 200, `"offset":1,`)
		if got := u.receive(u.assignedConsumer(c[0], c[0])); !strings.Contains(got, `"key":`+value+`,"value":`+value) {
			t.Errorf("%s: consumed %s", c[0], got)
		}
	}
	avro := proxy.withFormat("avro")
	avro.expect("POST /topics/avro", `{"value_schema_id":2,"records":[{"value":{}}]}`, 422, "PROTOBUF, not AVRO")

	console := apiUser{t: t, address: n.AdminAddr()}
	console.expect("GET /topics/avro/records/0/0", "", 200, "Avro, schema 1")
	console.expect("GET /topics/protobuf", "", 200, `{city: &#34;Wien&#34;}`)
	guid := md5.Sum([]byte(avroCity))
	header := base64.StdEncoding.EncodeToString(append([]byte{1}, guid[:]...))
	console.must("POST /v1/topics", `{"topic":"guid"}`)
	console.must("POST /v1/records?topic=guid", `{"key":"k","value":"\bGraz","headers":[{"key":"__value_schema_id","encoding":"base64","value":"`+header+`"}]}`)
	console.expect("GET /topics/guid", "", 200, `{city: &#34;Graz&#34;}`)
	if got := avro.receive(avro.assignedConsumer("avro", "guid")); !strings.Contains(got, `"key":"k","value":{"city":"Graz"}`) {
		t.Errorf("with a GUID header: %s", got)
	}
}

func TestRESTProxyAndConsoleReadSchemasAsTheCaller(t *testing.T) {
	n, u := startRESTProxy(t, "schema.registry.listener=127.0.0.1:0",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
		"cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]\nSCRAM-SHA-256=[name=bob,password=bob-secret]")
	proxy := func(user string) apiUser {
		return apiUser{t: t, address: u.address, user: user, password: user + "-secret"}.withFormat("avro")
	}
	console := func(user string) apiUser {
		return apiUser{t: t, address: n.AdminAddr(), user: user, password: user + "-secret"}
	}
	const records = `"records":[{"value":{"city":"Wien"}}]}`
	byText, byID := fmt.Sprintf(`{"value_schema":%q,%s`, avroCity, records), `{"value_schema_id":1,`+records
	console("admin").must("POST /v1/acls", `{"topics":["public"],"allowPrincipals":["bob"],"operations":["all"]}`)
	proxy("admin").must("POST /topics/private", byText)
	proxy("admin").must("POST /topics/public", byID)
	console("admin").expect("GET /topics/public/records/0/0", "", 200, "Avro, schema 1")
	console("bob").expect("GET /topics/public/records/0/0", "", 200, "schema 1: schema registry error 403")
	console("admin").expect("GET /schemas", "", 200, "private-value")
	console("bob").expect("GET /schemas", "", 200, "No subjects found")
	console("bob").expect("GET /schema?subject=private-value", "", 403, "40301")
	proxy("bob").expect("POST /topics/private", byText, 403, "40301")
	proxy("bob").expect("POST /topics/public", byID, 403, "40301")
}

func TestRESTProxyWithAnExternalRegistry(t *testing.T) {
	var down atomic.Bool
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case down.Load():
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.URL.Path == "/subjects/t-value" || r.URL.Path == "/schemas/ids/7":
			_, _ = io.WriteString(w, `{"id":7,"schema":"\"int\""}`)
		case r.URL.Path == "/schemas/ids/8":
			_, _ = io.WriteString(w, `{"schema":"\"int\"","ruleSet":{"domainRules":[{"name":"encrypt","mode":"WRITEREAD"}]}}`)
		default:
			http.NotFound(w, r)
		}
	}))
	defer registry.Close()
	_, u := startRESTProxy(t, "schema.registry.url="+registry.URL)
	u = u.withFormat("avro")
	const body = `{"value_schema":"\"int\"","records":[{"value":5}]}`
	u.expect("POST /topics/t", body, 200, `"value_schema_id":7`)
	u.expect("POST /topics/other", body, 422, "in the external registry first")
	u.expect("POST /topics/t", `{"value_schema_id":8,"records":[{"value":5}]}`, 422, "executes rules")

	instance := u.assignedConsumer("avro", "t")
	down.Store(true)
	response := "[]"
	for end := time.Now().Add(time.Minute); response == "[]" && time.Now().Before(end); {
		_, response = u.call("GET "+instance+"/records?timeout=1000", "")
	}
	if !strings.Contains(response, "40801") {
		t.Errorf("during the outage: %s", response)
	}
	down.Store(false)
	if got := u.receive(instance); !strings.Contains(got, `"value":5`) {
		t.Errorf("after the outage: %s", got)
	}
}

func TestRESTProxyAndConsoleFollowTheConfiguredFormOfBytes(t *testing.T) {
	n, proxy := startRESTProxy(t, "schema.registry.listener=127.0.0.1:0", "schema.registry.prefixed.bytes=old-value")
	avro := proxy.withFormat("avro")
	console := apiUser{t: t, address: n.AdminAddr()}
	const schema = `{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`
	for topic, price := range map[string]string{"new": "6.12", "old": "1"} {
		avro.expect("POST /topics/"+topic, fmt.Sprintf(`{"value_schema":%q,"records":[{"value":%s}]}`, schema, price), 200, `"value_schema_id":1`)
		stored := base64.StdEncoding.EncodeToString([]byte("\x00\x00\x00\x00\x01\x02\x64"))
		proxy.withFormat("binary").expect("POST /topics/"+topic, `{"records":[{"value":"`+stored+`"}]}`, 200, `"offset":1,`)
		for _, offset := range []string{"0", "1"} {
			console.expect("GET /topics/"+topic+"/records/0/"+offset, "", 200, ">"+price+"<")
		}
		page := console.must("GET /topics/"+topic+"/records/0/0", "")
		if got := editorField(page, "value"); !strings.HasPrefix(got, price) {
			t.Errorf("%s: the copy has the value %s, want %s", topic, got, price)
		}
		console.produceFrom(page, []string{"value", "0.01"}, 200)
		console.expectNewest(topic, 2, "null", "\x00\x00\x00\x00\x01"+map[string]string{"new": "\x01", "old": "\x02\x01"}[topic])
		want := map[string]string{"new": `"value":"\u0002d"`, "old": `"value":"d"`}[topic]
		if got := avro.receive(avro.assignedConsumer("avro", topic)); !strings.Contains(got, want) {
			t.Errorf("%s: consumed %s, want %s", topic, got, want)
		}
	}
}
