package clustertest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
)

func (w *icebergTest) metadataDir(table string) string {
	location, _, err := w.node.Iceberg.Catalog().Load(w.Context(), table)
	w.check(err)
	return filepath.Dir(strings.TrimPrefix(location, "file://"))
}

func TestIcebergAddsTheColumnsOfAJSONBacklogTogether(t *testing.T) {
	const records = 60
	w := newIcebergTest(t)
	w.startOn(env.NewMem())
	w.create(1, 1, "iceberg.mode=disabled")
	for i := range records {
		w.send(fmt.Sprintf(`{"field%d":1}`, i))
	}
	w.alter("iceberg.mode", "json")
	status := w.awaitStatus("all rows", func(s icebergstatus.Topic) bool { return s.Records >= records })
	_, text, err := w.node.Iceberg.Catalog().Load(t.Context(), "orders")
	w.check(err)
	var metadata struct {
		SchemaID int `json:"current-schema-id"`
	}
	w.check(json.Unmarshal(text, &metadata))
	// One change suffices, unless a slow machine ends a partition's turn early.
	if status.Records != records || metadata.SchemaID > records/2 || !strings.Contains(string(text), `"field59"`) {
		t.Fatalf("%d rows after %d schema changes: %s", status.Records, metadata.SchemaID, text)
	}
}

func TestIcebergReportsAnOutdatedDeadLetterTable(t *testing.T) {
	w := newIcebergTest(t)
	disk := env.NewMem()
	registry := []string{"schema.registry.listener=127.0.0.1:0", "admin.listener=127.0.0.1:0"}
	w.startOn(disk, registry...)
	w.create(1, 1, "iceberg.mode=schema")
	var hintPath string
	var hints [][]byte
	for i, value := range []string{"a", "b", "c"} {
		w.send(value)
		w.awaitStatus("a dead letter", func(s icebergstatus.Topic) bool { return s.DeadLetters == int64(i+1) })
		hintPath = w.metadataDir("orders~dlq") + "/version-hint.text"
		hint, err := os.ReadFile(hintPath)
		w.check(err)
		hints = append(hints, hint)
	}
	restartWith := func(hint []byte) {
		stopNode(t, w.node)
		w.check(os.WriteFile(hintPath, hint, 0o600))
		w.startOn(disk, registry...)
	}
	restartWith(hints[0])
	w.awaitError("behind the main table")
	restartWith(hints[2])
	w.expect("")
	w.expectTable("orders~dlq", "abc")

	restartWith(hints[0])
	w.awaitError("accept the loss")
	w.alter("iceberg.mode", "disabled")
	w.alter("iceberg.mode", "schema")
	w.expect("")
	w.send("d")
	w.awaitStatus("a dead letter after the loss", func(s icebergstatus.Topic) bool { return s.DeadLetters == 2 })
	w.expectTable("orders~dlq", "ad")
}

func TestIcebergUploadsNothingWhileCommitsFail(t *testing.T) {
	w := newIcebergTest(t)
	w.startOn(env.NewMem())
	w.create(1, 1)
	w.send("a")
	w.expect("a")
	// Without its manifest lists, the table can be loaded but not changed.
	metadata := w.metadataDir("orders")
	lists, err := filepath.Glob(metadata + "/*.avro")
	w.check(err)
	for _, path := range lists {
		w.check(os.Rename(path, filepath.Join(w.dir, filepath.Base(path))))
	}
	for i, value := range []string{"b", "c", "d"} {
		w.send(value)
		w.awaitStatus("another failed round", func(s icebergstatus.Topic) bool {
			return strings.Contains(s.Error, "commit failed") && s.Lag == int64(i+1)
		})
	}
	files, err := os.ReadDir(metadata + "/../data")
	if len(files) != 2 {
		t.Errorf("got %d data files (%v), want the committed one and that of the first failure", len(files), err)
	}
	for _, path := range lists {
		w.check(os.Rename(filepath.Join(w.dir, filepath.Base(path)), path))
	}
	w.expect("abcd")
	committed := strings.Join(w.dataFiles("orders"), " ")
	for _, f := range files {
		if !strings.Contains(committed, f.Name()) {
			t.Errorf("%s was uploaded but never committed", f.Name())
		}
	}
}
