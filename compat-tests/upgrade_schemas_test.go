package compat

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestSchemasAndTimelinesOpenInBothReleases covers the registry's topic, and a timeline with tiered records.
// The two programs write to one directory and store in turn, and each finds what the other has written.
func TestSchemasAndTimelinesOpenInBothReleases(t *testing.T) {
	t.Parallel()
	before := programBefore(t)
	store := t.TempDir()
	registry := freePorts(t, 1)[0]
	b := newBroker(t, "--set", "cluster.id=configured", "--set", "schema.registry.listener="+registry, "--set", "log.retention.check.interval.ms=200",
		"--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url=file://"+store)
	schemaOf := func(turn int) string { return fmt.Sprintf(`{"name":"f%d","type":"fixed","size":1}`, turn) }
	for turn, p := range []string{before, program, before, program} {
		b.program = p
		b.start()
		if turn == 0 {
			createTopic(t, b, "tiered", 1, "remote.storage.enable", "true", "local.retention.ms", "1")
		}
		runClient(t, "", p, "schema", "register", fmt.Sprint("subject-", turn), fileWith(t, schemaOf(turn)), "--type", "avro", "--registry", "http://"+registry)
		record := &kgo.Record{Topic: "tiered", Value: fmt.Append(nil, turn)}
		if err := openClient(t, b).ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
		const earliestLocal = -4
		eventually(t, "only the store has the record", func() bool { return offsetAt(t, b, "tiered", 0, earliestLocal) > int64(turn) })

		values := ""
		for r := range records(t, b, "tiered", []int64{int64(turn + 1)}) {
			values += string(r.Value)
		}
		if want := "0123"[:turn+1]; values != want {
			t.Errorf("turn %d: the records are %q, want %q", turn, values, want)
		}
		for earlier := range turn + 1 {
			if got := schemaByID(t, registry, earlier+1); !strings.Contains(got, fmt.Sprintf(`"name":"f%d"`, earlier)) {
				t.Errorf("turn %d: schema %d is %s, want %s", turn, earlier+1, got, schemaOf(earlier))
			}
		}
		if timelines, err := os.ReadDir(filepath.Join(store, "timelines")); err != nil || len(timelines) != 1 || !strings.HasPrefix(timelines[0].Name(), "configured.") {
			t.Errorf("turn %d: the store has the timelines %v (%v), want the one that the first start created", turn, timelines, err)
		}
		if turn%2 == 0 {
			b.kill9()
		} else {
			b.stop()
		}
	}
	verifyDirectory(t, b.dir)
}

func schemaByID(t *testing.T, registry string, id int) string {
	t.Helper()
	resp, err := http.Get(fmt.Sprintf("http://%s/schemas/ids/%d/schema", registry, id))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
