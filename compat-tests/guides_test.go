package compat

// Runs the code blocks of the getting-started and deployment guides. Only addresses, paths and the service user are replaced,
// and the test starts the processes in place of systemd.

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// shell runs lines in bash with the binary under test on the PATH, and expects the output to contain each of want.
func (r *runbook) shell(local *strings.Replacer, lines []string, want ...string) {
	r.t.Helper()
	dir := r.t.TempDir()
	noError(r.t, os.Symlink(program, filepath.Join(dir, "streambus")))
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	defer cancel()
	script := local.Replace(strings.Join(lines, "\n") + "\n")
	bash := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	bash.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "XDG_CONFIG_HOME="+r.t.TempDir())
	bash.WaitDelay = 10 * time.Second
	out, err := bash.CombinedOutput()
	if err != nil {
		r.t.Fatalf("%s%v\n%s", script, err, out)
	}
	for _, text := range want {
		if !strings.Contains(string(out), text) {
			r.t.Errorf("%sdid not print %q:\n%s", script, text, out)
		}
	}
}

// bootstrapAt points commands that rely on the default bootstrap address at b.
func bootstrapAt(b *broker) *strings.Replacer {
	return strings.NewReplacer("\n", " -b "+b.addr+"\n")
}

func TestGettingStartedGuide(t *testing.T) {
	const page = "getting-started.md"
	r := newRunbook(t)
	b := r.node(1)
	b.voters = ""
	r.serve(1, r.steps(page, "Start a broker", 1)[0][0])

	steps := r.steps(page, "Produce and consume", 5)
	output := steps[4]
	r.shell(bootstrapAt(b), steps[0], output[0])
	r.shell(bootstrapAt(b), steps[1])
	r.shell(bootstrapAt(b), steps[2], "first order\n", "second order\n")
	r.shell(bootstrapAt(b), steps[3], "purchases", output[4], output[5], output[9])

	builtIn := r.steps(page, "Use Kafka's command-line tools", 2)[1]
	r.shell(strings.NewReplacer("127.0.0.1:9092", b.addr), builtIn, "purchases\n")
}

func TestDeploymentGuide(t *testing.T) {
	needTool(t, "openssl")
	r := newRunbook(t)
	steps := r.steps("deployment.md", "A trial cluster without TLS", 4)
	pairs := []string{"/etc/streambus", t.TempDir(), "chown streambus", fmt.Sprint("chown ", os.Getuid())}
	hosts := []string{"a.example.com", "b.example.com", "c.example.com"}
	for i, b := range r.nodes {
		pairs = append(pairs, hosts[i]+":9092", b.addr, hosts[i]+":9093", b.cluster)
	}
	local := strings.NewReplacer(pairs...)

	r.shell(local, steps[0])
	for i, b := range r.nodes {
		perNode := strings.NewReplacer("node.id=1", fmt.Sprint("node.id=", b.id), "://"+hosts[0], "://"+hosts[i], "/var/lib/streambus/data", b.dir)
		properties := local.Replace(perNode.Replace(strings.Join(steps[1], "\n")))
		b.properties = filepath.Join(t.TempDir(), "server.properties")
		noError(t, os.WriteFile(b.properties, []byte(properties), 0o600))
	}
	r.start()
	r.shell(local, steps[3][:2])
	r.healthy("orders") // the next commands use other nodes, which learn of the topic asynchronously
	r.shell(local, steps[3][2:], "hello\n")
	r.awaitOutput("config describe topic orders --all", `min.insync.replicas +2`)

	// The last section of the getting-started guide also needs three nodes.
	r.shell(bootstrapAt(r.node(1)), r.steps("getting-started.md", "Run a local three-node cluster", 1)[0])
	r.healthy("payments")
}
