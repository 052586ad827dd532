package rest_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/schema/formats"
)

const eventText = `syntax = "proto3"; message Event { map<string, string> tags = 1; message Paid {} }`

// withEvent replaces $text, $descriptor and $folded with the forms of a file whose message indexes depend on its form.
func withEvent(t *testing.T, script string) string {
	parsed, err := formats.Parse(t.Context(), formats.Source{Type: formats.Protobuf, Text: eventText}, nil, formats.Options{})
	check(t, err)
	field := func(text string) string { return `"schemaType":"PROTOBUF",` + schemaField(text) }
	return strings.NewReplacer("$text", field(eventText), "$descriptor", field(parsed.Serialized()), "$folded", field(parsed.Canonical())).Replace(script)
}

func TestProtobufFormWithOtherIndexesIsAnotherVersion(t *testing.T) {
	f := start(t, embedded.Options{})
	f.run(withEvent(t, `
		POST /subjects/s/versions {$text} => 200 "id":1, !map_entry
		POST /subjects/s {$descriptor} => 200 "id":1,
		POST /subjects/s/versions {$descriptor} => 200 "id":2, "version":2, map_entry
		POST /subjects/s/versions {$descriptor} => 200 "id":2, "version":2,
		POST /subjects/s/versions {$text} => 200 "id":1,
		POST /subjects/s/versions?normalize=true {$descriptor} => 200 "id":1,
		POST /subjects/s {$text} => 200 "id":1,
		POST /subjects/s {$descriptor} => 200 "id":2,

		POST /subjects/other/versions {$descriptor} => 200 "id":2,
		POST /subjects/other/versions?normalize=true {$descriptor} => 200 "id":1, "version":2,`))
	f.checkCompactedCopy()
}

func TestConfluentGoClientGetsMapFields(t *testing.T) {
	f := start(t, embedded.Options{})
	f.run(withEvent(t, `POST /subjects/s/versions {$descriptor} => 200 "id":1,`))
	for client, want := range map[string]string{"go/2.16.1": "map<string, string> tags", "java/8.2.0": "option map_entry = true"} {
		for _, path := range []string{"/schemas/ids/1", "/subjects/s/versions/1"} {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, f.url+path, nil)
			check(t, err)
			req.Header.Set("Confluent-Client-Version", client)
			resp, err := httpClient.Do(req)
			check(t, err)
			var got struct{ Schema string }
			check(t, json.NewDecoder(resp.Body).Decode(&got), resp.Body.Close())
			if !strings.Contains(got.Schema, want) {
				t.Errorf("%s for %s lacks %q: %s", path, client, want, got.Schema)
			}
		}
	}
}

// Release 0.9.0 stored both forms as $folded.
func TestProtobufVersionWithoutItsMapEntriesKeepsItsID(t *testing.T) {
	f := start(t, embedded.Options{Topics: map[string]int{schemasTopic: 1}})
	check(t, f.write(withEvent(t, `{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"subject":"s","version":1,"id":7,$folded,"deleted":false}`)))
	f.run(withEvent(t, `
		PUT /v1/owner => 200
		POST /subjects/s {$text} => 200 "id":7,
		POST /subjects/s {$descriptor} => 200 "id":7,
		POST /subjects/s/versions {$text} => 200 "id":7,
		POST /subjects/s/versions {$descriptor} => 200 "id":7, "version":1,
		POST /subjects/other/versions {$text} => 200 "id":7,

		# The manual's remedy keeps the earlier id readable.
		DELETE /subjects/s/versions/1 => 200
		POST /subjects/s/versions {$descriptor} => 200 "id":8, map_entry
		GET /schemas/ids/7 => 200 !map_entry`))
}
