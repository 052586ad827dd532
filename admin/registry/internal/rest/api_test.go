package rest_test

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/embedded"
)

func TestScripts(t *testing.T) {
	for _, name := range []string{"subjects", "deletes", "references", "contexts", "settings", "contracts", "migrated"} {
		t.Run(name, func(t *testing.T) {
			script, err := os.ReadFile(filepath.Join("testdata", name+".txt"))
			check(t, err)
			f := start(t, embedded.Options{})
			f.run(string(script))
			f.checkCompactedCopy()
		})
	}
}

// checkCompactedCopy checks that a fully compacted copy of the topic has the same state, and assigns the same next id.
func (f *fixture) checkCompactedCopy() {
	var compacted []*kgo.Record
	all := f.records()
	for i, r := range all {
		if r.Value == nil || slices.ContainsFunc(all[i+1:], func(later *kgo.Record) bool { return bytes.Equal(later.Key, r.Key) }) {
			r = &kgo.Record{Key: []byte(`{"keytype":"NOOP","magic":0}`)} // keeps the offsets, as compaction does
		}
		compacted = append(compacted, &kgo.Record{Topic: schemasTopic, Key: r.Key, Value: r.Value})
	}
	copied := start(f.t, embedded.Options{Topics: map[string]int{schemasTopic: 1}})
	check(f.t, copied.produce(compacted...))
	copied.run("PUT /v1/owner?force=true => 200")
	for _, request := range []string{
		"GET /schemas?deleted=true&subjectPrefix=:*:", "GET /config", "GET /mode", "GET /contexts", `POST /subjects/next/versions {"schema":"\"double\""}`,
	} {
		status, want := f.call(request)
		if _, got := copied.call(request); got != want || status != 200 {
			f.t.Errorf("%s after compaction:\n%swant %d\n%s", request, got, status, want)
		}
	}
}

func TestGUIDIsTheHashOfTextAndReferences(t *testing.T) {
	guid := md5.Sum([]byte(avroRecord("Outer", `{"name":"r","type":"R"}`) + "R" + "r" + "\x00\x00\x00\x01"))
	start(t, embedded.Options{}).run(fmt.Sprintf(`
		POST /subjects/r/versions {$empty} => 200
		POST /subjects/o/versions {$outer,"references":[{"name":"R","subject":"r","version":1}]} => 200 "guid":"%[1]s"
		GET /schemas/guids/%[1]s => 200 Outer
		GET /schemas/guids/%[1]s/ids => 200 [{"context":".","id":2}]`,
		fmt.Sprintf("%x-%x-%x-%x-%x", guid[:4], guid[4:6], guid[6:8], guid[8:10], guid[10:])))
}

func TestLimits(t *testing.T) {
	f := start(t, embedded.Options{Config: map[string]string{
		"schema.registry.max.schema.bytes": "1000", "schema.registry.max.depth": "5", "schema.registry.max.total.bytes": "700",
	}})
	for _, body := range []string{
		schemaField(avroRecord(strings.Repeat("N", 1000), "")),
		schemaField(strings.Repeat(`{"type":"array","items":`, 30) + `"int"` + strings.Repeat("}", 30)),
		`$int,"references":[` + strings.Repeat("{},", 1<<20) + "{}]",
	} {
		f.run("POST /compatibility/subjects/s/versions {" + body + "} => 42209")
	}
	f.run("POST /subjects/" + strings.Repeat("s", 1025) + "/versions {$int} => 42208")
	f.run("POST /subjects/s/versions {$int,\"x\":\"\xff\"} => 400 UTF-8")
	f.run("POST /subjects/a/versions \ufeff{$int} => 200")
	f.run(`
		POST /subjects/b/versions {$long} => 200
		POST /subjects/c/versions {$string} => 42209 schema.registry.max.total.bytes
		POST /subjects/a/versions {$int} => 200
		DELETE /subjects/a => 200
		DELETE /subjects/a?permanent=true => 200
		POST /subjects/c/versions {$string} => 200`)
}

func TestMetadataCountsWithItsDecodedSize(t *testing.T) {
	tags := func(n int) string {
		list := make([]string, n)
		for i := range list {
			list[i] = fmt.Sprintf(`"%d":[]`, i)
		}
		return `{"tags":{` + strings.Join(list, ",") + `}}`
	}
	f := start(t, embedded.Options{Config: map[string]string{"schema.registry.max.schema.bytes": "10000", "schema.registry.max.total.bytes": "20000"}})
	f.run(fmt.Sprintf(`
		POST /subjects/s/versions {$int,"metadata":%[1]s} => 42209 max.schema.bytes
		PUT /config/s {"defaultMetadata":%[1]s} => 42209 max.schema.bytes
		POST /subjects/s/versions {$empty,"metadata":%[2]s} => 200
		POST /subjects/s/versions {$optional} => 200
		POST /subjects/s/versions {$required} => 42209 max.total.bytes
		PUT /config/s {"defaultMetadata":%[2]s} => 42209 max.total.bytes`, tags(100), tags(60)))
}

func TestLimitsDoNotHideImportedSchemas(t *testing.T) {
	text := avroRecord(strings.Repeat("N", 1000), "")
	start(t, embedded.Options{Config: map[string]string{"schema.registry.max.schema.bytes": "1000"}}).run(fmt.Sprintf(`
		PUT /mode {"mode":"IMPORT"} => 200
		POST /subjects/s/versions {%s,"id":7} => 200
		DELETE /mode => 200
		PUT /config {"validateNewSchemas":false,"compatibility":"NONE"} => 200
		POST /subjects/s/versions {%s} => 200 "id":7,
		POST /subjects/s/versions {%s} => 42209`, schemaField(text), schemaField(text+" "), schemaField(strings.ReplaceAll(text, "N", "M"))))
}

func TestLongPrintedTextLiftsNoOtherLimit(t *testing.T) {
	field := func(text string) string { return `"schemaType":"PROTOBUF",` + schemaField(text) }
	text := "package " + strings.Repeat("p", 400) + "; message M{optional M a=1; optional M b=2;}"
	start(t, embedded.Options{Config: map[string]string{"schema.registry.max.schema.bytes": "1000"}}).run(fmt.Sprintf(`
		POST /subjects/s/versions {%s} => 200
		POST /subjects/s {%s} => 200
		POST /subjects/s {%s} => 42209 nesting`,
		field(text), field(text+strings.Repeat(" ", 1000)), field("option (o)="+strings.Repeat("{a:", 200)+"1"+strings.Repeat("}", 200)+";")))
}
