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
		text, err := os.ReadFile("../../" + file)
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
