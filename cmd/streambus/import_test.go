package main

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
	"github.com/streambus/streambus/node"
)

func writeKafkaDirectory(t *testing.T, dir string, records ...[]byte) {
	t.Helper()
	files := kafka.Files{}
	files.AddDirectory(dir, 1)
	files.AddMetadata(dir, append(records, kafka.Feature("metadata.version", 21), kafka.Broker(1, 1, dir))...)
	if err := files.Write(env.System().FS); err != nil {
		t.Fatal(err)
	}
}

func TestImportDryRunListsConfigAndMetadataObjectionsTogether(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "kafka")
	writeKafkaDirectory(t, dir, kafka.Feature("mirror.version", 1))
	args := []string{
		"import", "-o", "json", "--data-dir", dir, "--node-id", "1", "--set", "log.segment.bytes=20000", "--set", "create.topic.policy.class.name=x.Policy",
		"--set", "cluster.secret.file=" + dir + "/absent", "--set", "vendor.x=1",
	}
	var out, errs strings.Builder
	code := run(append(args, "--dry-run"), stdio{out: &out, err: &errs})
	var report struct{ Objections, Differences []string }
	err := json.Unmarshal([]byte(out.String()), &report)
	if err != nil || code == 0 || len(report.Objections) != 4 || !strings.Contains(strings.Join(report.Differences, ""), "vendor.x") {
		t.Errorf("exit code %d, %v:\n%s%s", code, err, &out, &errs)
	}
	writeKafkaDirectory(t, dir)
	if code := run(args, stdio{out: &out, err: &errs}); code != exitUsage {
		t.Errorf("an import with rejected properties has exit code %d", code)
	}
}

// The node runs on the real file system, because a simulated one has no reserve files.
func TestImportedNodeWritesOnlyToItsOwnDirectory(t *testing.T) {
	const inside = "__cluster_metadata-+1"
	long := strings.Repeat("k", 250) // no suffix fits behind this name
	for _, c := range []struct{ logs, metadata, own string }{
		{"kafka", "kafka", "kafka.streambus"},
		{long, long, long + "/" + inside + "/streambus"},
		{"kafka", "metadata", "metadata/" + inside + "/streambus"},
	} {
		root := t.TempDir()
		logs, metadata := filepath.Join(root, c.logs), filepath.Join(root, c.metadata)
		files := kafka.Files{}
		files.AddDirectory(logs, 1)
		files[logs+"/meta.properties"] = []byte("version=1\ncluster.id=the-cluster\nnode.id=1\n") // both paths would get the same directory.id
		if err := files.Write(env.System().FS); err != nil {
			t.Fatal(err)
		}
		writeKafkaDirectory(t, metadata)
		list := func() []string {
			inLogs, _ := filepath.Glob(logs + "/*")
			inMetadata, _ := filepath.Glob(metadata + "/*")
			return slices.DeleteFunc(append(inLogs, inMetadata...), func(path string) bool {
				return filepath.Base(path) == inside || filepath.Base(path) == ".lock"
			})
		}
		before := list()
		if startAndStopOn(t, logs, metadata) == nil {
			t.Fatal("a node has started on Kafka's data without an import")
		}
		var out strings.Builder
		if run([]string{"import", "--data-dir", logs, "--set", "metadata.log.dir=" + metadata, "--node-id", "1"}, stdio{out: &out, err: &out}) != 0 {
			t.Fatal(&out)
		}
		err := startAndStopOn(t, logs, metadata)
		if err == nil {
			_, err = os.Stat(filepath.Join(root, c.own, "reserve"))
		}
		if after := list(); err != nil || !slices.Equal(before, after) {
			t.Errorf("Kafka's directories had %q and have %q: %v", before, after, err)
		}
	}
}

func startAndStopOn(t *testing.T, logs, metadata string) error {
	cfg, _, err := config.Load(config.Sources{Set: []string{
		"log.dirs=" + logs, "metadata.log.dir=" + metadata, "node.id=1", "listeners=PLAINTEXT://127.0.0.1:0", "cluster.listener=127.0.0.1:0", "admin.listener=",
	}})
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Start(t.Context(), node.Options{Config: cfg, Env: env.System(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	return n.Stop(context.Background())
}
