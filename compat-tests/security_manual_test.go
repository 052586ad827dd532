package compat

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestDocumentedSecurityCommands runs the first commands of docs/security.md verbatim in an empty directory.
func TestDocumentedSecurityCommands(t *testing.T) {
	parallel(t)
	page, err := os.ReadFile("../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), "```\n")
	script, _, ok := strings.Cut(rest, "```")
	if !ok {
		t.Fatal("the page has no commands")
	}
	_, port, _ := net.SplitHostPort(freePorts(t, 1)[0])
	script = strings.ReplaceAll(script, "localhost:9092", "localhost:"+port)
	script = strings.Replace(script, "streambus serve", "streambus serve --cluster-listen 127.0.0.1:0 --admin-listen 127.0.0.1:0", 1)
	script = strings.Replace(script, "' &\n", "' 2>serve.log &\ntrap 'kill $!; wait' EXIT\nuntil grep -q 'listener=SASL_SSL' serve.log; do sleep 0.1; done\n", 1)
	script += "streambus consume orders --profile admin -n 1\n! streambus consume orders --profile alice -n 1\n"

	dir := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	bash := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	bash.Dir = dir
	bin := t.TempDir()
	noError(t, os.Symlink(program, filepath.Join(bin, "streambus"))) // STREAMBUS_BIN may have another name
	bash.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "XDG_CONFIG_HOME="+dir)
	bash.Cancel = func() error { return bash.Process.Signal(os.Interrupt) }
	bash.WaitDelay = 10 * time.Second
	out, err := bash.CombinedOutput()
	log, _ := os.ReadFile(filepath.Join(dir, "serve.log"))
	if err != nil || !strings.Contains(string(out), "first order") {
		t.Fatalf("%v\n%s\n%s", err, out, log)
	}
	audit, err := os.ReadFile(filepath.Join(dir, "audit.log"))
	if err != nil || !strings.Contains(string(audit), `"event":"denied","principal":"User:alice"`) || strings.Contains(string(audit)+string(log), "-secret") {
		t.Errorf("%v: %s", err, audit)
	}
}
