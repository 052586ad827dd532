package kafkatools

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFormatGivesDirectoriesTheClustersID(t *testing.T) {
	run := func(args ...string) (int, string) {
		var out bytes.Buffer
		code := Run(t.Context(), Command{Tool: "kafka-storage", Args: args, Out: &out, Err: &out})
		return code, out.String()
	}
	code, id := run("random-uuid")
	if id = strings.TrimSpace(id); code != 0 || len(id) != 22 {
		t.Fatalf("%d %q", code, id)
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "server.properties")
	if err := os.WriteFile(file, []byte("node.id=7\nlog.dirs="+dir+"/a,"+dir+"/b\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		args        string
		code        int
		wantMessage string
	}{
		{"format -t " + id + " -c " + file, 0, "Formatting " + dir + "/a with cluster.id " + id},
		{"format --cluster-id " + id + " --config " + file, 1, "is already formatted. Use --ignore-formatted"},
		{"format -t " + id + " -c " + file + " -g", 0, "All of the log directories are already formatted."},
		{"format -c " + file, 1, "argument --cluster-id/-t is required"},
		{"format -t " + id + " -c " + file + " --add-scram x", 1, "Invalid --add-scram"},
		{"format -t " + id + " -c " + file + " -g -S SCRAM-SHA-256=[name=a,password=b]", 0, "--add-scram has no effect"},
		{"format -t other -c " + file + " -g", 0, "keeps its cluster ID " + id},
		{"format -t " + id + " -c " + file + " -g -I 7@127.0.0.1:1:x,8@127.0.0.1:2:y", 1, "a cluster of its own"},
		{"random-uuid -t x", 1, "applies only to format"},
		{"version-mapping", 1, "invalid choice: 'version-mapping'"},
	} {
		if code, output := run(strings.Fields(step.args)...); code != step.code || !strings.Contains(output, step.wantMessage) {
			t.Errorf("%s: %d %s", step.args, code, output)
		}
	}
	args := []string{"format", "-t", id, "-c", file, "-g", "-N"}
	env := map[string]string{"KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "127.0.0.1:2"}
	if Run(t.Context(), Command{Tool: "kafka-storage", Args: args, Out: t.Output(), Err: t.Output(), Env: func(name string) string { return env[name] }}) != 0 {
		t.Error("controllers in the environment were not recognized")
	}
	meta, err := os.ReadFile(filepath.Join(dir, "b", "meta.properties"))
	if err != nil || string(meta) != "version=1\nnode.id=7\ncluster.id="+id+"\n" {
		t.Errorf("%v %s", err, meta)
	}
}

// Scripts pass the ID to other tools, which would parse a leading dash as an option. One random ID in 64 starts with a dash.
func TestARandomIDDoesNotBeginWithADash(t *testing.T) {
	for range 2000 {
		var out bytes.Buffer
		code := Run(t.Context(), Command{Tool: "kafka-storage", Args: []string{"random-uuid"}, Out: &out, Err: &out})
		if code != 0 || strings.HasPrefix(out.String(), "-") {
			t.Fatalf("%d %q", code, &out)
		}
	}
}
