package kafkatools

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestEveryToolIsLinkedAndDocumented(t *testing.T) {
	for file, pattern := range map[string]string{
		"docker/rootfs.sh": `for tool in[^;]* %s[ ;]`, "deploy/packages/nfpm.yaml": `/kafka-%s\.sh`, "docs/kafka-tools.md": "`kafka-%s`",
	} {
		text, err := os.ReadFile("../../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, tool := range Tools() {
			if name, ok := strings.CutPrefix(tool.Name, "kafka-"); ok && !regexp.MustCompile(fmt.Sprintf(pattern, name)).Match(text) {
				t.Errorf("%s lacks %s", file, tool.Name)
			}
		}
	}
}

func TestZooKeeperOptionsNameTheirReplacement(t *testing.T) {
	for tool, option := range map[string]string{"kafka-configs": "--zookeeper", "kafka-topics": "--zookeeper", "kafka-acls": "--authorizer-properties"} {
		if code, _, stderr := run(t, nil, tool, option, "127.0.0.1:1"); code != 1 || !strings.Contains(stderr, "replace it with --bootstrap-server") {
			t.Errorf("%s: exit code %d: %s", tool, code, stderr)
		}
	}
}
