package compat

// The Iceberg tests derive each table's expected content from the records that they produce, and compare it with what the readers in
// drivers/iceberg return. Both sides use this JSON notation:
//
//   - A primitive type is its Iceberg name, a struct is an object, a list is [element], and a map is [key, value].
//   - A struct value omits its null fields. Dates are days; times and timestamps are microseconds.
//   - Values that JSON lacks are tagged strings: "hex:00ff", "decimal:1.50", "float:NaN".

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func startIcebergDriver(t *testing.T, name string) *driver {
	t.Helper()
	versions := map[string]string{"python": "0.12", "java": "1.12", "spark": "1.12", "serializers": "2.", "polars": "2.", "chdb": "4."}
	return startDriver(t, &broker{}, client{Name: name, Version: versions[name], Command: []string{"iceberg/run"}})
}

// icebergSite is a cluster with a catalog and its readers.
type icebergSite struct {
	sys         system
	catalog     string // URL
	external    bool
	user        string // "" without a login
	registry    string // URL
	serializers *driver
	readers     []*driver
}

func (s *icebergSite) connect(t *testing.T, readers ...*driver) {
	t.Helper()
	s.readers = readers
	for _, d := range readers {
		noError(t, d.ask("open", fields{"uri": s.catalog, "user": s.user, "password": "p"}, nil))
	}
}

// icebergTotals is part of a snapshot's summary.
type icebergTotals struct {
	Records int `json:"total-records,string"`
	Files   int `json:"total-data-files,string"`
}

// totals is a cheap way to follow a table's progress. It returns zeros until the catalog has a snapshot.
func (s *icebergSite) totals(t *testing.T, table string) icebergTotals {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.catalog+"/v1/namespaces/default/tables/"+table, http.NoBody)
	noError(t, err)
	if s.user != "" {
		req.SetBasicAuth(s.user, "p")
	}
	resp, err := (&http.Client{Timeout: waitTimeout}).Do(req)
	noError(t, err)
	defer resp.Body.Close()
	var loaded struct {
		Metadata struct {
			Current   int64 `json:"current-snapshot-id"`
			Snapshots []struct {
				ID      int64 `json:"snapshot-id"`
				Summary icebergTotals
			}
		}
	}
	if resp.StatusCode == http.StatusOK {
		noError(t, json.NewDecoder(resp.Body).Decode(&loaded))
	}
	for _, snapshot := range loaded.Metadata.Snapshots {
		if snapshot.ID == loaded.Metadata.Current {
			return snapshot.Summary
		}
	}
	return icebergTotals{}
}

// icebergTopic is a topic and the expected content of its tables.
type icebergTopic struct {
	t           *testing.T
	site        *icebergSite
	name        string
	table       string
	producer    *kgo.Client
	flat        bool // the value's fields are top-level columns; rows and valueType still have the form of schema mode
	valueType   any
	transform   string
	rows        []fields
	deadLetters []fields
}

const icebergPartitions = 3

func (s *icebergSite) createTopic(t *testing.T, name, mode string, configs ...string) *icebergTopic {
	t.Helper()
	createTopic(t, s.sys, name, icebergPartitions, append(configs, "iceberg.mode", mode, "iceberg.commit.interval.ms", "100", "retention.ms", "-1")...)
	x := &icebergTopic{t: t, site: s, name: name, table: name, valueType: "binary", transform: "day"}
	x.flat = mode != "key_value" && mode != "schema"
	x.producer = x.newProducer()
	return x
}

func (x *icebergTopic) newProducer(opts ...kgo.Opt) *kgo.Client {
	opts = append(opts, kgo.DefaultProduceTopic(x.name), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	return openClient(x.t, x.site.sys, append(opts, backSoon...)...)
}

func (x *icebergTopic) configure(key, value string) {
	x.t.Helper()
	altered, err := kadm.NewClient(x.producer).AlterTopicConfigs(x.t.Context(), []kadm.AlterConfig{{Name: key, Value: &value}}, x.name)
	noError(x.t, err)
	noError(x.t, altered[0].Err)
}

// produce returns the records as rows with binary values.
func (x *icebergTopic) produce(producer *kgo.Client, records ...*kgo.Record) (rows []fields) {
	x.t.Helper()
	noError(x.t, producer.ProduceSync(x.t.Context(), records...).FirstErr())
	for _, r := range records {
		rows = append(rows, icebergRow(r))
	}
	return rows
}

func (x *icebergTopic) add(records ...*kgo.Record) {
	x.t.Helper()
	x.rows = append(x.rows, x.produce(x.producer, records...)...)
}

func (x *icebergTopic) addDeadLetters(records ...*kgo.Record) {
	x.t.Helper()
	x.deadLetters = append(x.deadLetters, x.produce(x.producer, records...)...)
}

// addTyped produces the record and expects want in the column value.
func (x *icebergTopic) addTyped(r *kgo.Record, want string) {
	x.t.Helper()
	x.add(r)
	x.rows[len(x.rows)-1]["value"] = parseNotation(x.t, want)
}

// serialize encodes a value with a stock serializer. Every other record has its schema id in a header.
func (x *icebergTopic) serialize(kind, schema, value string) *kgo.Record {
	x.t.Helper()
	r := &kgo.Record{}
	noError(x.t, x.site.serializers.ask("serialize", fields{
		"url": x.site.registry, "topic": x.name, "kind": kind, "schema": schema, "value": json.RawMessage(value), "id_in_header": len(x.rows)%2 == 1,
	}, r))
	return r
}

func icebergRow(r *kgo.Record) fields {
	setBytes := func(parent fields, name string, b []byte) {
		if b != nil {
			parent[name] = fmt.Sprintf("hex:%x", b)
		}
	}
	headers := []any{}
	for _, h := range r.Headers {
		header := fields{"key": h.Key}
		setBytes(header, "value", h.Value)
		headers = append(headers, header)
	}
	row := fields{"partition": int64(r.Partition), "offset": r.Offset, "headers": headers}
	if millis := r.Timestamp.UnixMilli(); millis >= 0 {
		row["timestamp"] = millis * 1000
	}
	setBytes(row, "key", r.Key)
	setBytes(row, "value", r.Value)
	return row
}

// parseNotation decodes integers as int64, which keeps all their digits.
func parseNotation(t *testing.T, text string) any {
	t.Helper()
	var convert func(any) any
	convert = func(value any) any {
		switch v := value.(type) {
		case fields:
			for name := range v {
				v[name] = convert(v[name])
			}
		case []any:
			for i := range v {
				v[i] = convert(v[i])
			}
		case json.Number:
			if n, err := v.Int64(); err == nil {
				return n
			}
			f, err := v.Float64()
			noError(t, err)
			return f
		}
		return value
	}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	var value any
	noError(t, decoder.Decode(&value))
	return convert(value)
}

func formatNotation(t *testing.T, value any) string {
	text, err := json.Marshal(value)
	noError(t, err)
	return string(text)
}

// icebergFilter is a scan's predicate. The zero value matches every row.
type icebergFilter struct {
	Column  string `json:"column"`
	Op      string `json:"op"`      // "=", or for an int64 "<" and ">="
	Literal any    `json:"literal"` // nil: IS NULL
}

func (f icebergFilter) valueIn(row any) any {
	for name := range strings.SplitSeq(f.Column, ".") {
		parent, _ := row.(fields)
		row = parent[name]
	}
	return row
}

func (f icebergFilter) excludes(row fields) bool {
	value := f.valueIn(row)
	if f.Op == "<" || f.Op == ">=" {
		return value == nil || (value.(int64) < f.Literal.(int64)) != (f.Op == "<")
	}
	return value != f.Literal
}

type icebergScan struct {
	Types     any
	Transform string
	Snapshots int // only from PyIceberg
	Files     int // after pruning
	Rows      []json.RawMessage
}

func (x *icebergTopic) scan(d *driver, table string, where icebergFilter) (got icebergScan) {
	x.t.Helper()
	if err := d.ask("scan", fields{"table": table, "where": where}, &got); err != nil {
		x.t.Errorf("%s where %v: %v", table, where, err)
	}
	return got
}

// await waits until the tables have at least the expected numbers of rows.
func (x *icebergTopic) await() {
	x.t.Helper()
	eventually(x.t, fmt.Sprintf("%s has %d rows and %d dead letters", x.name, len(x.rows), len(x.deadLetters)), func() bool {
		return x.site.totals(x.t, x.table).Records+x.site.totals(x.t, x.deadLetterTable()).Records >= len(x.rows)+len(x.deadLetters)
	})
}

func (x *icebergTopic) deadLetterTable() string {
	if x.site.external {
		return x.table + "_dlq"
	}
	return x.table + "~dlq"
}

// awaitMerge calls add for one commit after the other, until the number of data files drops.
func (x *icebergTopic) awaitMerge(add func()) {
	x.t.Helper()
	files := 0
	eventually(x.t, "small files are merged", func() bool {
		before := files
		add()
		x.await()
		files = x.site.totals(x.t, x.table).Files
		return files < before
	})
}

// check compares the types and rows of both tables, with every reader.
func (x *icebergTopic) check() {
	x.t.Helper()
	x.await()
	for _, d := range x.site.readers {
		x.checkTable(d, x.table, x.arrange(withMetadataTypes(fields{"value": x.valueType}), "boolean"), x.transform, x.tableRows())
		if len(x.deadLetters) > 0 || x.site.totals(x.t, x.deadLetterTable()).Records > 0 {
			x.checkTable(d, x.deadLetterTable(), withMetadataTypes(fields{"value": "binary", "reason": "string"}), "", x.deadLetters)
		}
	}
}

func withMetadataTypes(types fields) fields {
	maps.Copy(types, fields{
		"partition": "int", "offset": "long", "timestamp": "timestamptz", "key": "binary", "headers": []any{fields{"key": "string", "value": "binary"}},
	})
	return types
}

// arrange converts a row, or its types, to the table's layout.
func (x *icebergTopic) arrange(row fields, tombstone any) fields {
	if !x.flat {
		return row
	}
	metadata := maps.Clone(row)
	metadata["tombstone"] = tombstone
	delete(metadata, "value")
	flat := fields{"_kafka": metadata}
	if value, ok := row["value"].(fields); ok {
		maps.Copy(flat, value)
	} else if row["value"] != nil {
		flat["_value"] = row["value"]
	}
	return flat
}

func (x *icebergTopic) tableRows() (rows []fields) {
	for _, row := range x.rows {
		rows = append(rows, x.arrange(row, row["value"] == nil))
	}
	return rows
}

func (x *icebergTopic) checkTable(d *driver, table string, types fields, transform string, rows []fields) {
	x.t.Helper()
	scan := x.scan(d, table, icebergFilter{})
	what := d.client.Name + ": " + table
	if got, want := formatNotation(x.t, scan.Types), formatNotation(x.t, types); got != want {
		x.t.Errorf("%s has the types\n%s, want\n%s", what, got, want)
	}
	if scan.Transform != transform {
		x.t.Errorf("%s is partitioned by %q, want %q", what, scan.Transform, transform)
	}
	x.compare(d, what, scan, rows, table != x.table)
}

// checkFilter returns the most files that a reader had to open.
func (x *icebergTopic) checkFilter(where icebergFilter) (files int) {
	x.t.Helper()
	for _, d := range x.site.readers {
		scan := x.scan(d, x.table, where)
		x.compare(d, fmt.Sprintf("%s: %s where %v", d.client.Name, x.name, where), scan, slices.DeleteFunc(x.tableRows(), where.excludes), false)
		files = max(files, scan.Files)
	}
	return files
}

// checkLookups filters by each value of each column, null included, so that any wrong bound or count in the statistics loses a row.
func (x *icebergTopic) checkLookups(columns ...string) {
	x.t.Helper()
	seen := map[icebergFilter]bool{}
	for _, column := range columns {
		for _, row := range x.tableRows() {
			where := icebergFilter{Column: column, Op: "="}
			where.Literal = where.valueIn(row)
			if !seen[where] {
				seen[where] = true
				x.checkFilter(where)
			}
		}
	}
}

func (x *icebergTopic) compare(d *driver, what string, got icebergScan, want []fields, withReason bool) {
	x.t.Helper()
	surplus := map[string]int{}
	reasons := map[string]string{}
	for _, text := range got.Rows {
		row := parseNotation(x.t, string(text)).(fields)
		reason, _ := row["reason"].(string)
		if withReason && reason == "" {
			x.t.Errorf("%s: no reason in %s", what, text)
		}
		delete(row, "reason")
		key := formatNotation(x.t, x.asReadBy(d, row))
		surplus[key]++
		reasons[key] = reason
	}
	for _, row := range want {
		surplus[formatNotation(x.t, x.asReadBy(d, row))]--
	}
	var diff []string
	for _, row := range slices.Sorted(maps.Keys(surplus)) {
		if surplus[row] != 0 {
			diff = append(diff, fmt.Sprintf("%+d %.1500s %s", surplus[row], row, reasons[row]))
		}
	}
	if len(diff) > 0 {
		x.t.Errorf("%s: %d rows, want %d; surplus (+) and missing (-):\n%s", what, len(got.Rows), len(want), strings.Join(diff[:min(len(diff), 8)], "\n"))
	}
}
