package table

import (
	"fmt"
	"strings"
	"testing"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

func TestListFindsTablesOfAnyTopicName(t *testing.T) {
	f := newFixture(t)
	topics := []string{".a", "a", "a-dlq", "." + strings.Repeat("x", 248)}
	for i, topic := range topics {
		for _, deadLetters := range []bool{true, false} {
			f.id = Identity{Root: "cluster", Topic: topic, ID: fmt.Sprintf("%032x", i), DeadLetters: deadLetters}
			f.restart()
			f.ok(f.append(1))
		}
		f.equal("entries", must(f.w.List(f.ctx, "cluster", topic))[1:], []Entry{{Identity: f.id, Created: f.clock.Now().Local()}})
	}
	f.equal("tables", len(must(f.w.List(f.ctx, "cluster", ""))), 2*len(topics))
	f.equal("tables of a", len(must(f.w.List(f.ctx, "cluster", "a"))), 2)
	location, data, err := f.w.ReadMetadata(f.ctx, f.id)
	f.ok(err)
	f.equal("metadata", data, f.peek(location))
	f.id.Topic = "other"
	_, _, err = f.w.ReadMetadata(f.ctx, f.id)
	f.is(err, ErrNotFound)
}

func TestDamagedOrMovedTableIsRefused(t *testing.T) {
	for want, damage := range map[string]func(*fixture){
		"missing from the built-in catalog": func(f *fixture) { f.mem.Poke(f.id.metadataObject(hintFile), nil) },
		"must contain the name":             func(f *fixture) { f.mem.Poke(f.id.metadataObject(hintFile), []byte("7")) },
		metadataSuffix:                      func(f *fixture) { f.poke(f.table.state.location, nil) },
		"invalid table metadata":            func(f *fixture) { f.poke(f.table.state.location, []byte("{")) },
		"cannot be copied or moved":         func(f *fixture) { f.options.URL = "s3://copy" },
		"missing from the catalog http":     func(f *fixture) { f.useMockCatalog() },
		"belongs to another table": func(f *fixture) {
			f.ok(f.table.Commit(f.ctx, Change{Properties: map[string]string{idProperty: "other"}}))
		},
	} {
		f := newFixture(t)
		f.ok(f.append(1))
		damage(f)
		f.restart()
		f.fails(f.open(), want)
		_, err := f.w.Create(f.ctx, f.id, testSchema(), spec.Day)
		f.fails(err, want)
	}
}

func TestWarehouseURLs(t *testing.T) {
	for address, want := range map[string]string{
		"file:///my%20lake/":     "file:///my lake map[]",
		"gs://b/p/":              "gs://b/p map[]",
		"azblob://c/p?account=a": "abfss://c@a.dfs.core.windows.net/p map[]",
		"s3://b?region=r&endpoint=http://127.0.0.1:9": "s3://b map[client.region:r s3.endpoint:http://127.0.0.1:9 s3.path-style-access:true s3.region:r]",
		"file:///a%23b": "query engines cannot read",
		"hdfs://b":      "scheme",
	} {
		if got := fmt.Sprintln(parseWarehouseURL(address)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", address, got, want)
		}
	}
}
