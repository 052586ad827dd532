package compat

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// curlFunction makes a script fail where an answer is an error. A stream that follows a topic has no end, so its time being up is none.
const curlFunction = `
curl() {
  local most=20
  [[ "$*" == *follow=true* ]] && most=2
  command curl --fail-with-body -sS --max-time $most "$@" || [[ $? = 28 && $most = 2 ]]
}
`

// curlLines are the lines of a page's blocks of code that call the API, with those that a pipe joins to them.
func curlLines(t *testing.T, page string) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for i, block := range strings.Split(string(text), "```") {
		if i%2 == 0 {
			continue
		}
		joined := strings.ReplaceAll(block, "|\n", "| ")
		for line := range strings.Lines(joined) {
			if strings.Contains(line, "curl ") && (strings.Contains(line, "localhost:8080/v1") || strings.Contains(line, "localhost:8082/")) {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

// TestDocumentedCurlCommands runs every curl command in the manual verbatim, in page order.
func TestDocumentedCurlCommands(t *testing.T) {
	parallel(t)
	notKafka(t)
	needTool(t, "curl")
	needTool(t, "jq")
	proxy := freePorts(t, 1)[0]
	b := startBroker(t, "--set", "rest.listener="+proxy, "--set", "audit.file="+filepath.Join(t.TempDir(), "audit.log"))
	lines := curlLines(t, "../docs/api.md")
	if len(lines) < 20 {
		t.Fatalf("docs/api.md has %d lines with curl", len(lines))
	}
	lines = append(lines, curlLines(t, "../docs/rest-proxy.md")...)
	lines = append(lines, curlLines(t, "../README.md")...)
	script := curlFunction + strings.NewReplacer("localhost:8080", b.admin, "localhost:8082", proxy).Replace(strings.Join(lines, ""))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, "bash", "-euxo", "pipefail", "-c", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range []string{`"state":"up"`, `"partitions":3`, `"key":"42","value":"hello","headers":[{"key":"trace","value":"ab1"}]`, `"totalLag":0`, `"executed":false`, `"deleted":["orders"]`, `"openapi":"3.1.0"`, `"value":{"t":21.5}`} {
		if !strings.Contains(string(out), want) {
			t.Errorf("%s is not in\n%s", want, out)
		}
	}
}

func TestDocumentedCursorScript(t *testing.T) {
	parallel(t)
	notKafka(t)
	needTool(t, "curl")
	needTool(t, "jq")
	b := startBroker(t)
	page, err := os.ReadFile("../docs/delivery.md")
	if err != nil {
		t.Fatal(err)
	}
	_, script, _ := strings.Cut(string(page), "```bash\n")
	script, _, _ = strings.Cut(script, "```")
	produce := `seq 1200 | jq -c '{value: tostring}' | curl -sSf 'localhost:8080/v1/records?topic=orders' --data-binary @- >/dev/null` + "\n"
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", strings.ReplaceAll(produce+script+script, "localhost:8080", b.admin))
	cmd.Dir = t.TempDir()
	out, err := cmd.CombinedOutput()
	if records := strings.Count(string(out), `"value"`); err != nil || records != 1200 {
		t.Errorf("two runs printed %d records of 1200: %v\n%.500s", records, err, out)
	}
}
