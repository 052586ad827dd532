package helm

import (
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// program is the binary under test.
var program = func() string {
	if path := os.Getenv("STREAMBUS_BIN"); path != "" {
		return path
	}
	return "../../bin/streambus"
}()

const secured = "{tls: {secretName: certs}, sasl: {secretName: users}, config: {num.partitions: 6}}"

// Three processes on 127.0.0.1 get the arguments, variables and files that the chart gives to three nodes. Only names and ports are others.
func TestTheNodesOfTheChartFormACluster(t *testing.T) {
	for name, values := range map[string]string{"open": "", "secured": secured} {
		t.Run(name, func(t *testing.T) { formCluster(t, values) })
	}
}

func formCluster(t *testing.T, values string) {
	objects := render(t, values)
	set := objects["StatefulSet/streambus"]
	dir := t.TempDir()
	run(t, "", "cert", "create-ca", "--dir", dir)
	run(t, "", "cert", "create", "node", "--host", "127.0.0.1", "--dir", dir)
	password := filepath.Join(dir, "password")
	write(t, password, "admin-secret\n")
	secret, err := base64.StdEncoding.DecodeString(get[string](t, objects["Secret/streambus-cluster"], "data", "secret"))
	if err != nil || len(secret) < 32 {
		t.Fatalf("the cluster's secret is %q, %v", secret, err)
	}
	// The volumes' files, and where their folders are here.
	files := map[string]string{
		"/etc/streambus/cluster/secret":         string(secret),
		"/etc/streambus/users/users":            "SCRAM-SHA-512=[name=admin,password=admin-secret]",
		"/etc/streambus/tls/tls-combined.pem":   read(t, filepath.Join(dir, "node.pem")),
		"/etc/streambus/tls/ca.crt":             read(t, filepath.Join(dir, "ca.pem")),
		"/etc/streambus/server.properties":      get[string](t, objects["ConfigMap/streambus"], "data", "server.properties"),
		"/var/lib/kafka/data/a-volume-has-this": "",
	}
	ports := freePorts(t, 9)
	var bootstrap []string
	for node := range 3 {
		root := filepath.Join(dir, fmt.Sprint(node))
		here := strings.NewReplacer(
			"/etc/streambus", root+"/etc/streambus", "/var/lib/kafka", root+"/var/lib/kafka",
			"CLIENTS://:9092", "CLIENTS://127.0.0.1:"+ports[node*3], "CONTROLLER://:9093", "CONTROLLER://127.0.0.1:"+ports[node*3+1],
			"0.0.0.0:8080", "127.0.0.1:"+ports[node*3+2],
			address(0)+":9092", "127.0.0.1:"+ports[0], address(1)+":9092", "127.0.0.1:"+ports[3], address(2)+":9092", "127.0.0.1:"+ports[6],
			address(0)+":9093", "127.0.0.1:"+ports[1], address(1)+":9093", "127.0.0.1:"+ports[4], address(2)+":9093", "127.0.0.1:"+ports[7],
		)
		for path, content := range files {
			write(t, root+path, here.Replace(content))
		}
		var args []string
		for _, arg := range get[[]any](t, set, "spec", "template", "spec", "containers", 0, "command") {
			args = append(args, here.Replace(arg.(string)))
		}
		env := []string{"HOME=" + root}
		for name, value := range environment(t, set, fmt.Sprint(node)) {
			env = append(env, name+"="+here.Replace(value))
		}
		start(t, root, args[1:], env)
		bootstrap = append(bootstrap, "127.0.0.1:"+ports[node*3])
	}
	login := []string{"-b", strings.Join(bootstrap, ",")}
	if values != "" {
		login = append(login, "--tls-ca", filepath.Join(dir, "ca.pem"), "--sasl-mechanism", "SCRAM-SHA-512", "--sasl-user", "admin", "--sasl-password-file", password)
	}
	// A topic on three nodes with acks=all works only if they reach each other.
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		out, err := try(t, "", append([]string{"topic", "create", "orders"}, login...)...)
		if err == nil || strings.Contains(out, "TOPIC_ALREADY_EXISTS") {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("no cluster of three nodes: %s", out)
		}
	}
	run(t, "one\ntwo\n", append([]string{"produce", "orders"}, login...)...)
	if out := run(t, "", append([]string{"consume", "orders", "-e"}, login...)...); !strings.Contains(out, "one") || !strings.Contains(out, "two") {
		t.Errorf("read: %q", out)
	}
	if out := run(t, "", append([]string{"topic", "describe", "orders", "-o", "json"}, login...)...); strings.Count(out, `"replicas"`) == 0 {
		t.Errorf("described: %s", out)
	}
}

func address(node int) string {
	return fmt.Sprintf("streambus-%d.streambus-nodes.prod.svc.cluster.local", node)
}

// start runs a node, which ends with the test.
func start(t *testing.T, root string, args, env []string) {
	t.Helper()
	log, err := os.Create(filepath.Join(root, "log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Dir, cmd.Stdout, cmd.Stderr = env, root, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		_ = log.Close()
		if t.Failed() {
			t.Logf("%s\n%s", args, read(t, log.Name()))
		}
	})
}

func try(t *testing.T, in string, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdin = strings.NewReader(in)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func run(t *testing.T, in string, args ...string) string {
	t.Helper()
	out, err := try(t, in, args...)
	if err != nil {
		t.Fatalf("streambus %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return out
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func freePorts(t *testing.T, n int) (ports []string) {
	t.Helper()
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		_, port, _ := net.SplitHostPort(l.Addr().String())
		ports = append(ports, port)
	}
	return ports
}
