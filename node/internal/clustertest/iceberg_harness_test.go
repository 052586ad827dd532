package clustertest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/twmb/avro/ocf"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// icebergTest has a warehouse in a directory, and one topic named orders.
type icebergTest struct {
	backupTest
	warehouse string
}

func newIcebergTest(t *testing.T) *icebergTest {
	return &icebergTest{*newBackupTest(t), t.TempDir()}
}

func (w *icebergTest) settings(more ...string) []string {
	return append([]string{"iceberg.warehouse.url=file://" + w.warehouse, "iceberg.commit.interval.ms=100"}, more...)
}

func (w *icebergTest) startOn(disk env.FS, settings ...string) {
	w.use(startNode(w, disk, w.settings(settings...)...))
}

func (w *icebergTest) use(n *Node) {
	w.node = n
	w.client = client(w, n)
}

// create creates the topic in key_value mode, unless configs has another.
func (w *icebergTest) create(partitions int32, replicas int16, configs ...string) {
	w.Helper()
	set := map[string]*string{"iceberg.mode": new("key_value")}
	for _, c := range configs {
		name, value, _ := strings.Cut(c, "=")
		set[name] = &value
	}
	_, err := kadm.NewClient(w.client).CreateTopic(w.Context(), partitions, replicas, set, "orders")
	w.check(err)
}

func (w *icebergTest) alter(name, value string) {
	w.Helper()
	results, err := kadm.NewClient(w.client).AlterTopicConfigs(w.Context(), []kadm.AlterConfig{{Name: name, Value: &value}}, "orders")
	w.check(err)
	w.check(results[0].Err)
}

func (w *icebergTest) send(values ...string) { produce(w, w.client, "orders", values...) }

func (w *icebergTest) awaitStatus(what string, ok func(icebergstatus.Topic) bool) (status icebergstatus.Topic) {
	w.Helper()
	defer func() {
		if w.Failed() {
			w.Logf("status: %+v", status)
		}
	}()
	testwait.Until(w, what, func() bool {
		for _, status = range w.node.Iceberg.Status(w.Context(), []string{"orders"}, true) {
			return ok(status)
		}
		return false
	})
	return status
}

func (w *icebergTest) awaitError(text string) {
	w.Helper()
	w.awaitStatus(text, func(s icebergstatus.Topic) bool { return strings.Contains(s.Error, text) })
}

// expect waits for the topic's table to have as many rows as want, and compares their values and the gaps.
func (w *icebergTest) expect(want string, gaps ...string) icebergstatus.Topic {
	w.Helper()
	status := w.awaitStatus("the table has "+want, func(s icebergstatus.Topic) bool {
		return s.State == icebergstatus.Running && s.Records >= int64(len(want))
	})
	w.expectTable("orders", want)
	var got []string
	for _, g := range status.Gaps {
		got = append(got, fmt.Sprintf("%s %d-%d", g.Kind, g.From, g.To))
	}
	if !slices.Equal(got, gaps) {
		w.Fatalf("the gaps are %q, want %q", got, gaps)
	}
	return status
}

// expectTable compares the sorted first bytes of a table's values.
func (w *icebergTest) expectTable(name, want string) {
	w.Helper()
	var got []byte
	for _, path := range w.dataFiles(name) {
		reader := parquet.NewReader(w.open(path))
		value, _ := reader.Schema().Lookup("value")
		rows := make([]parquet.Row, 1)
		for range reader.NumRows() {
			if n, err := reader.ReadRows(rows); n == 0 {
				w.Fatal(err)
			}
			i := slices.IndexFunc(rows[0], func(v parquet.Value) bool { return v.Column() == value.ColumnIndex })
			got = append(got, rows[0][i].ByteArray()[0])
		}
	}
	if slices.Sort(got); string(got) != want {
		w.Fatalf("table %s has %q, want %q", name, got, want)
	}
}

func (w *icebergTest) tables() []string {
	names, err := w.node.Iceberg.Catalog().Tables(w.Context())
	w.check(err)
	return names
}

func (w *icebergTest) dataFiles(table string) (paths []string) {
	_, text, err := w.node.Iceberg.Catalog().Load(w.Context(), table)
	if errors.Is(err, fs.ErrNotExist) {
		w.Fatalf("no table %s among %q", table, w.tables())
	}
	w.check(err)
	var metadata struct {
		Snapshots []struct {
			List string `json:"manifest-list"`
		}
	}
	w.check(json.Unmarshal(text, &metadata))
	const deleted = int32(2)
	for _, manifest := range w.avroRecords(metadata.Snapshots[len(metadata.Snapshots)-1].List) {
		for _, entry := range w.avroRecords(manifest["manifest_path"].(string)) {
			if entry["status"] != deleted {
				paths = append(paths, entry["data_file"].(map[string]any)["file_path"].(string))
			}
		}
	}
	return paths
}

func (w *icebergTest) avroRecords(uri string) (records []map[string]any) {
	reader, err := ocf.NewReader(w.open(uri))
	w.check(err)
	for {
		var record map[string]any
		if err = reader.Decode(&record); err == io.EOF {
			return records
		}
		w.check(err)
		records = append(records, record)
	}
}

func (w *icebergTest) open(uri string) *bytes.Reader {
	data, err := os.ReadFile(strings.Replace(strings.TrimPrefix(uri, "file://"), fixtureWarehouse, w.warehouse, 1))
	w.check(err)
	return bytes.NewReader(data)
}
