package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/streambus/streambus/admin/cli/kafkatools"
	"github.com/streambus/streambus/cmd/streambus/internal/running"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// TestMain runs main if the test binary is called through a link with the name of a Kafka tool.
func TestMain(m *testing.M) {
	if _, ok := kafkaToolNamed(os.Args[0]); ok {
		main()
	}
	os.Exit(m.Run())
}

// toolHome is the working and temporary directory of tools that run as processes. kafka-server-stop finds servers only through the
// temporary directory, so in a toolHome it cannot signal any process that the test has not started.
type toolHome struct {
	t   *testing.T
	dir string
}

func newToolHome(t *testing.T) toolHome {
	h := toolHome{t, t.TempDir()}
	const properties = "listeners=PLAINTEXT://127.0.0.1:0\ncluster.listener=127.0.0.1:0\nadmin.listener=127.0.0.1:0\n"
	if err := os.WriteFile(filepath.Join(h.dir, "server.properties"), []byte(properties), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // before the directory is removed
		testwait.Until(t, "the test's servers have ended", func() bool {
			servers := h.servers()
			for _, s := range servers {
				_ = s.Signal(syscall.SIGKILL)
			}
			return len(servers) == 0
		})
	})
	return h
}

func (h toolHome) registry() string { return filepath.Join(h.dir, filepath.Base(running.Dir())) }

func (h toolHome) servers() []running.Server {
	servers, err := running.List(h.registry())
	if err != nil {
		h.t.Fatal(err)
	}
	return servers
}

func (h toolHome) command(ctx context.Context, line string) *exec.Cmd {
	args := words(line)
	link := filepath.Join(h.dir, args[0])
	program, err := os.Executable()
	if err == nil {
		err = os.Symlink(program, link)
	}
	if err != nil && !errors.Is(err, os.ErrExist) {
		h.t.Fatal(err)
	}
	c := exec.CommandContext(ctx, link, args[1:]...)
	c.Dir = h.dir
	c.Env = []string{"TMPDIR=" + h.dir}
	return c
}

func (h toolHome) expect(line string, wantCode int, want string) {
	h.t.Helper()
	c := h.command(h.t.Context(), line)
	out, err := c.CombinedOutput()
	if c.ProcessState.ExitCode() != wantCode || !strings.Contains(string(out), want) {
		h.t.Fatalf("%s: %v, want exit code %d and %q in: %s", line, err, wantCode, want, out)
	}
}

func TestServerStopSignalsOnlyTheSelectedServers(t *testing.T) {
	t.Parallel()
	h := newToolHome(t)
	h.expect("kafka-server-stop.sh", 1, "No kafka server to stop")
	h.expect("kafka-server-start.sh -daemon server.properties --override node.id=x", 1, "node.id")
	h.expect("kafka-server-start.sh server.properties node.id=2", 1, "USAGE")

	foreground := h.command(t.Context(), "kafka-server-start.sh server.properties --override log.dirs=one")
	if err := foreground.Start(); err != nil {
		t.Fatal(err)
	}
	h.expect("kafka-run-class -daemon -name kafkaServer kafka.Kafka server.properties --override=node.id=2 --override log.dirs=two", 0, "")
	testwait.Until(t, "both servers have formatted their directories", func() bool {
		found, _ := filepath.Glob(filepath.Join(h.dir, "*", "meta.properties"))
		return len(found) == 2
	})
	h.expect("kafka-server-stop --node-id=7", 1, "No kafka server to stop")
	h.expect("kafka-server-stop --process-role=broker", 1, "No kafka server to stop")
	for _, mistake := range []string{"--node-id=", "--node-id ' '", "--node-id", "--process-role=", "--node=2", "2", "''", "--node-id=1 --node-id=2"} {
		h.expect("kafka-server-stop "+mistake, 1, "USAGE")
	}

	h.expect("kafka-server-stop --node-id=2", 0, "to node 2 ")
	testwait.Until(t, "node 2 has stopped", func() bool { return len(h.servers()) < 2 })
	if log, err := os.ReadFile(filepath.Join(h.dir, "logs", "kafkaServer.out")); !regexp.MustCompile(`msg="?stopped`).Match(log) {
		t.Errorf("the daemon did not stop cleanly: %v\n%s", err, log)
	}
	h.expect("kafka-server-stop", 0, fmt.Sprintf("to node 1 (process %d)", foreground.Process.Pid))
	if err := foreground.Wait(); err != nil {
		t.Errorf("the server did not stop cleanly: %v", err)
	}
}

func TestServerStopIgnoresStaleRegistrations(t *testing.T) {
	t.Parallel()
	h := newToolHome(t)
	bystander := exec.CommandContext(t.Context(), "cat") // has the ID of a server that was killed
	input, err := bystander.StdinPipe()
	if err == nil {
		err = errors.Join(bystander.Start(), os.Mkdir(h.registry(), 0o700))
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(h.registry(), "server-1"), fmt.Appendf(nil, `{"pid":%d,"nodeId":1}`, bystander.Process.Pid), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	h.expect("kafka-server-stop", 1, "No kafka server to stop")
	if err := os.Chmod(h.registry(), 0o777); err != nil {
		t.Fatal(err)
	}
	h.expect("kafka-server-stop", 1, "no other user can write to")
	if err := errors.Join(os.Chmod(h.registry(), 0o700), input.Close(), bystander.Wait()); err != nil {
		t.Error(err)
	}
}

func TestMissingToolsNameTheirReplacement(t *testing.T) {
	t.Parallel()
	newToolHome(t).expect("kafka-delegation-tokens.sh --describe", 1, "not built into StreamBus. Use `streambus token`.")
	for name, advice := range kafkatools.Missing() {
		if code, _, stderr := call(t, "", name, "--help"); code != 1 || !strings.Contains(stderr, advice) {
			t.Errorf("%s: exit code %d: %s", name, code, stderr)
		}
		for _, match := range regexp.MustCompile("`streambus (.*?)( -.*?)?`").FindAllStringSubmatch(advice, -1) {
			if c, _, err := newRoot(&app{}).Find(strings.Fields(match[1])); err != nil || c.CommandPath() != "streambus "+match[1] {
				t.Errorf("%s recommends %s, which does not exist", name, match[0])
			}
		}
	}
}

func TestScriptsAreLinkedInTheImageAndThePackages(t *testing.T) {
	for file, pattern := range map[string]string{"docker/rootfs.sh": `for tool in[^;]* %s[ ;]`, "deploy/packages/nfpm.yaml": `/kafka-%s\.sh`} {
		text, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, tool := range []string{serverStartTool, serverStopTool, runClassTool} {
			if !regexp.MustCompile(fmt.Sprintf(pattern, strings.TrimPrefix(tool, "kafka-"))).Match(text) {
				t.Errorf("%s lacks %s", file, tool)
			}
		}
	}
}

func TestRunClassKnowsOldAndNewNames(t *testing.T) {
	address := broker(t, "")
	must(t, "a\n", "produce", "t", "-b", address)
	expectTool(t, address, "kafka-run-class kafka.tools.GetOffsetShell --topic t --time -1", 0, "^t:0:1")
	expectTool(t, address, "kafka-run-class.sh -loggc org.apache.kafka.tools.GetOffsetShell --topic t", 0, "^t:0:1")
	expectTool(t, address, "kafka-run-class kafka.admin.TopicCommand --list", 0, "^t$")
	expectTool(t, address, "kafka-run-class kafka.tools.DumpLogSegments", 1, "kafka-dump-log: this tool is not built")
	expectTool(t, address, "kafka-run-class com.example.TopicCommand --list", 1, "not the class of a built-in tool")
	expectTool(t, address, "kafka-run-class kafka.", 1, "not the class of a built-in tool")
	expectTool(t, address, "kafka-run-class -daemon kafka.admin.TopicCommand --list", 1, "only for kafka.Kafka")
	expectTool(t, address, "kafka-run-class -Xmx1G kafka.admin.TopicCommand", 1, "USAGE")
}

func TestUnknownCommandIsNotReportedAsAnUnknownFlag(t *testing.T) {
	for line, want := range map[string]string{
		"kafka-topic --bootstrap-server x": `unknown command "kafka-topic", did you mean kafka-topics?`,
		"topic lst -b x":                   `unknown command "lst"`,
		"bogus --help":                     `unknown command "bogus"`,
		"topic list --bogus":               "unknown flag: --bogus",
		"--bogus":                          "unknown flag: --bogus",
	} {
		if code, _, stderr := call(t, "", strings.Fields(line)...); code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d: %s", line, code, stderr)
		}
	}
}
