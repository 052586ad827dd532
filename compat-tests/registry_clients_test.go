package compat

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// valueCase is a value of one top-level type.
type valueCase struct {
	format, typ, schema string
	value               string // for the driver
	shown               string // a part of the console's tree
	text, row           string // for the CLI and the REST proxy, and in an Iceberg table, if they differ from value
}

const (
	protoSchema = `syntax = "proto3"; package shop;
		message First { string name = 1; } message Second { string city = 1; message Nested { string street = 1; } }`
	firstMessage = "first message"
)

// protoDescriptor returns protoSchema as a FileDescriptorProto.
func protoDescriptor() []byte {
	field := func(number byte, content string) string {
		return string(binary.AppendUvarint([]byte{number<<3 | 2}, uint64(len(content)))) + content
	}
	message := func(name, member string) string {
		const firstOptionalString = "\x18\x01\x20\x01\x28\x09" // the number, label and type
		return field(1, name) + field(2, field(1, member)+firstOptionalString+field(10, member))
	}
	second := message("Second", "city") + field(3, message("Nested", "street"))
	return []byte(field(1, "shop.proto") + field(2, "shop") + field(4, message("First", "name")) + field(4, second) + field(12, "proto3"))
}

var protoMessages = map[string]string{firstMessage: "shop.First", "second message": "shop.Second", "nested message": "shop.Second.Nested"}

// valueCases begins with the one that also runs behind the load balancers.
var valueCases = []valueCase{
	{"AVRO", "record", `{"type":"record","name":"User","namespace":"shop","fields":[{"name":"name","type":"string"}]}`, `{"name":"Zoë"}`, "Zoë", "", ""},
	{"AVRO", "boolean", `{"type":"boolean"}`, `true`, "true", "", ""},
	{"AVRO", "int", `{"type":"int"}`, `-321`, "-321", "", ""},
	{"AVRO", "long", `{"type":"long"}`, `12345678901`, "12345678901", "", ""},
	{"AVRO", "float", `{"type":"float"}`, `1.5`, "1.5", "", ""},
	{"AVRO", "double", `{"type":"double"}`, `0.1`, "0.1", "", ""},
	{"AVRO", "string", `{"type":"string"}`, `"Zoë"`, "Zoë", "", ""},
	{"AVRO", "bytes", `{"type":"bytes"}`, `"hello"`, "0x68656c6c6f", "", `"hex:68656c6c6f"`},
	{"AVRO", "fixed", `{"type":"fixed","name":"Five","namespace":"shop","size":5}`, `"hello"`, "0x68656c6c6f", "", `"hex:68656c6c6f"`},
	{"AVRO", "enum", `{"type":"enum","name":"Status","namespace":"shop","symbols":["NEW","PAID"]}`, `"PAID"`, "PAID", "", ""},
	{"AVRO", "array", `{"type":"array","items":"string"}`, `["tea","milk"]`, "milk", "", ""},
	{"AVRO", "map", `{"type":"map","values":"string"}`, `{"drink":"milk"}`, "milk", "", ""},
	{"AVRO", "union", `["null","string"]`, `"milk"`, "milk", `{"string":"milk"}`, ""},
	{"JSON", "object", `{"title":"User","type":"object","properties":{"name":{"type":"string"}}}`, `{"name":"Zoë"}`, "Zoë", "", ""},
	{"JSON", "array", `{"title":"List","type":"array","items":{"type":"string"}}`, `["tea","milk"]`, "milk", "", ""},
	{"JSON", "string", `{"title":"Text","type":"string"}`, `"Zoë"`, "Zoë", "", ""},
	{"JSON", "integer", `{"title":"Count","type":"integer"}`, `-321`, "-321", "", ""},
	{"JSON", "number", `{"title":"Price","type":"number"}`, `1.5`, "1.5", "", ""},
	{"JSON", "boolean", `{"title":"Flag","type":"boolean"}`, `true`, "true", "", ""},
	{"PROTOBUF", firstMessage, protoSchema, `{"name":"Zoë"}`, "Zoë", "", ""},
	{"PROTOBUF", "second message", protoSchema, `{"city":"Oslo"}`, "Oslo", "", ""},
	{"PROTOBUF", "nested message", protoSchema, `{"street":"Storgata"}`, "Storgata", "", ""},
}

var gateTypes = []string{"record", "bytes", "object", firstMessage}

// registryStep is a cell of the table: a value that takes a route.
type registryStep struct {
	valueCase
	name     string
	balancer string // empty: none
}

func (c registryClient) steps(balancers []string) (steps []registryStep) {
	for _, v := range valueCases {
		if strings.Contains(c.formats, v.format) {
			steps = append(steps, registryStep{valueCase: v, name: formatNames[v.format] + " " + v.typ})
		}
	}
	for _, name := range balancers {
		steps = append(steps, registryStep{valueCases[0], "behind " + name, name})
	}
	return steps
}

// serializerRequest and serializerResult are described in drivers/registry/README.md.
type serializerRequest struct {
	URL        string          `json:"url"`
	Topic      string          `json:"topic"`
	Format     string          `json:"format"`
	Type       string          `json:"type"`
	Schema     string          `json:"schema"`
	Descriptor []byte          `json:"descriptor"`
	Message    string          `json:"message"`
	Value      json.RawMessage `json:"value"`
	Data       []byte          `json:"data,omitempty"`
}

type serializerResult struct {
	Data  []byte
	Value json.RawMessage
	Error string
}

func (c registryClient) call(t *testing.T, requests []serializerRequest) (version string, results []serializerResult) {
	t.Helper()
	input := filepath.Join(t.TempDir(), "requests.json")
	noError(t, os.WriteFile(input, []byte(formatNotation(t, requests)), 0o600))
	var response struct {
		Version string
		Results []serializerResult
	}
	noError(t, json.Unmarshal(runClient(t, input, "drivers/registry/run", c.language, c.name), &response))
	if len(response.Results) != len(requests) {
		t.Fatalf("%d results for %d requests", len(response.Results), len(requests))
	}
	return response.Version, response.Results
}

// registrySite is a broker with everything that encodes or decodes values.
type registrySite struct {
	*icebergSite
	broker              *broker
	balancers           []string
	registries, proxies map[string]string // URLs by load balancer
}

func (s *registrySite) testClient(t *testing.T, c registryClient) {
	registryClientFolder(t, c.language)
	run := registryResults.of(client{Name: c.name})
	var steps []registryStep
	var encodings, decodings []serializerRequest
	for i, step := range c.steps(s.balancers) {
		if inGate() && !slices.Contains(gateTypes, step.typ) {
			continue
		}
		if reason := c.lacks[step.name]; reason != "" {
			run.note(step.name, lacking+reason)
			continue
		}
		steps = append(steps, step)
		encodings = append(encodings, serializerRequest{
			URL: s.registries[step.balancer], Topic: fmt.Sprint(c.name, "-", i), Format: step.format, Type: step.typ, Schema: step.schema,
			Descriptor: protoDescriptor(), Message: protoMessages[step.typ], Value: json.RawMessage(step.value),
		})
	}
	version, encoded := c.call(t, encodings)
	run.Version = version
	var decodedSteps []string
	for i, step := range steps {
		outcome := fails
		t.Run(step.name, func(t *testing.T) {
			if encoded[i].Error != "" {
				t.Fatalf("encoding: %s", encoded[i].Error)
			}
			request := encodings[i]
			for _, request.Data = range s.exchange(t, step, request.Topic, encoded[i].Data) {
				decodings = append(decodings, request)
				decodedSteps = append(decodedSteps, step.name)
			}
			if !t.Failed() {
				outcome = works
			}
		})
		run.note(step.name, outcome)
	}
	_, decoded := c.call(t, decodings)
	for i, got := range decoded {
		if got.Error != "" || !isSameJSON(t, string(got.Value), string(decodings[i].Value)) {
			t.Errorf("%s: %q is decoded as %s %s", decodedSteps[i], decodings[i].Data, got.Value, got.Error)
			run.note(decodedSteps[i], fails)
		}
	}
}

func isSameJSON(t *testing.T, a, b string) bool {
	return json.Valid([]byte(a)) && formatNotation(t, parseNotation(t, a)) == formatNotation(t, parseNotation(t, b))
}

// exchange has the client, the CLI and the REST proxy write the value to a validated topic, and checks what every reader makes of each
// record. It returns the records' values.
func (s *registrySite) exchange(t *testing.T, step registryStep, topic string, fromClient []byte) (values [][]byte) {
	x := s.createTopic(t, topic, "schema", "confluent.value.schema.validation", "true")
	x.add(kgo.SliceRecord(fromClient))
	text := cmp.Or(step.text, step.value)
	cli := func(stdin, command string) string {
		out, err := shellLine(s.broker, fmt.Sprintf("streambus %s -b %s --registry %s", command, s.broker.addr, s.registries[step.balancer]), stdin)
		if err != nil {
			t.Fatalf("%s: %v: %s", command, err, out)
		}
		return out
	}
	cli(text, fmt.Sprintf("produce %s --partition 0 --value-subject %[1]s-value --value-message '%s'", topic, protoMessages[step.typ]))
	count := 2
	format := strings.Replace(strings.ToLower(step.format), "json", "jsonschema", 1)
	proxy := s.proxies[step.balancer]
	if step.format != "PROTOBUF" || step.typ == firstMessage { // the REST proxy's API cannot select another message
		var latest struct{ ID int }
		noError(t, json.Unmarshal([]byte(fetchOK(t, "GET", s.registries[step.balancer]+"/subjects/"+topic+"-value/versions/latest", "", "")), &latest))
		fetchOK(t, "POST", proxy+"/topics/"+topic+"/partitions/0", format, fmt.Sprintf(`{"value_schema_id":%d,"records":[{"value":%s}]}`, latest.ID, text))
		count++
	}

	expectValues := func(reader string, got []string, want string) {
		for i := range max(count, len(got)) {
			if len(got) != count || !isSameJSON(t, got[i], want) {
				t.Fatalf("%s has %q, want %d times %s", reader, got, count, want)
			}
		}
	}
	expectValues("the CLI", strings.Split(strings.TrimSpace(cli("", "consume "+topic+" --decode value --until-end")), "\n"), text)
	expectValues("the REST proxy", readThroughProxy(t, proxy, topic, format, count), text)
	for offset := range count {
		page := fetchOK(t, "GET", fmt.Sprintf("http://%s/topics/%s/records/0/%d", s.broker.admin, topic, offset), "", "")
		_, tree, _ := strings.Cut(page, `<ul class="tree">`)
		if tree, _, _ = strings.Cut(tree, "</details>"); !strings.Contains(html.UnescapeString(tree), step.shown) {
			t.Errorf("the console's tree at offset %d lacks %s: %s", offset, step.shown, tree)
		}
	}
	eventually(t, "the records are translated", func() bool {
		return s.totals(t, x.table).Records+s.totals(t, x.deadLetterTable()).Records >= count
	})
	var rows []string
	for _, row := range x.scan(s.readers[0], x.table, icebergFilter{}).Rows {
		var columns struct{ Value json.RawMessage }
		noError(t, json.Unmarshal(row, &columns))
		rows = append(rows, string(columns.Value))
	}
	expectValues("the Iceberg table", rows, cmp.Or(step.row, step.value))
	for _, encoded := range readThroughProxy(t, proxy, topic, "binary", count) {
		var value []byte
		noError(t, json.Unmarshal([]byte(encoded), &value))
		values = append(values, value)
	}
	return values
}

// readThroughProxy returns the first values of partition 0 as JSON.
func readThroughProxy(t *testing.T, proxy, topic, format string, count int) (values []string) {
	group := proxy + "/consumers/" + topic + "-" + format
	instance := group + "/instances/one"
	fetchOK(t, "POST", group, "", fmt.Sprintf(`{"name":"one","format":%q,"auto.offset.reset":"earliest"}`, format))
	defer fetchOK(t, "DELETE", instance, "", "")
	fetchOK(t, "POST", instance+"/assignments", "", fmt.Sprintf(`{"partitions":[{"topic":%q,"partition":0}]}`, topic))
	eventually(t, "the REST proxy returns the records", func() bool {
		var records []struct{ Value json.RawMessage }
		noError(t, json.Unmarshal([]byte(fetchOK(t, "GET", instance+"/records", "", "")), &records))
		for _, r := range records {
			values = append(values, string(r.Value))
		}
		return len(values) >= count
	})
	return values
}

// fetchOK returns the body of a successful response. format is that of records for the REST proxy, or empty.
func fetchOK(t *testing.T, method, url, format, body string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	noError(t, err)
	req.Header.Set("Content-Type", "application/json")
	if format != "" {
		req.Header.Set("Content-Type", "application/vnd.kafka."+format+".v2+json")
	}
	resp, err := (&http.Client{Timeout: waitTimeout}).Do(req)
	noError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s %s: %s, %v: %.500s", method, url, resp.Status, err, text)
	}
	return string(text)
}
