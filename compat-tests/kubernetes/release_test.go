//go:build kubernetes

package kubernetes

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	currentChart = "../../deploy/helm/streambus"
	// waitTimeout only ends a test that has failed. It is generous, because the machine may be busy.
	waitTimeout  = 5 * time.Minute
	pollInterval = time.Second
)

func TestMain(m *testing.M) {
	// The tests delete volumes and kill processes, so they must never use the cluster of the user's kubeconfig.
	if os.Getenv("CLUSTER_STAGE") != "run_cluster" {
		fmt.Fprintln(os.Stderr, "These tests run only inside cluster.sh: use make kubernetes-test.")
		os.Exit(2)
	}
	os.Exit(m.Run())
}

// eventually polls until check returns nil. After waitTimeout, it fails the test with the last error.
func eventually(t *testing.T, what string, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(pollInterval) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s: %v", what, err)
		}
	}
}

// execute returns a command's standard output. The error of a failed command includes all its output.
func execute(stdin, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%s %s: %w\n%s%s", name, strings.Join(args, " "), err, &stdout, &stderr)
	}
	return stdout.String(), nil
}

// release is the Helm release "streambus" in a namespace of its own.
type release struct {
	t         *testing.T
	namespace string
	chart     string
	// valueFlags has the files of all accepted values, oldest first.
	valueFlags []string
	tls        *tls.Config // of clients; nil: plaintext
}

var namespaces atomic.Int32

// newRelease creates a namespace that enforces the restricted Pod Security Standard. It does not install the chart yet.
func newRelease(t *testing.T) *release {
	t.Helper()
	r := &release{t: t, namespace: fmt.Sprintf("test%d", namespaces.Add(1)), chart: currentChart}
	r.kubectl("create", "namespace", r.namespace)
	r.kubectl("label", "namespace", r.namespace, "pod-security.kubernetes.io/enforce=restricted")
	t.Cleanup(func() {
		if t.Failed() {
			r.logState()
		}
		r.kubectl("delete", "namespace", r.namespace, "--wait=false", "--ignore-not-found")
	})
	return r
}

func (r *release) logState() {
	for _, args := range []string{
		"get pods,statefulsets,jobs,persistentvolumeclaims --output=wide",
		"events",
		"get service streambus-operator --ignore-not-found --output=jsonpath={.status.conditions}",
		"logs --selector=app.kubernetes.io/instance --prefix --all-containers --tail=60 --ignore-errors",
		"logs --selector=app.kubernetes.io/instance --prefix --tail=20 --ignore-errors --previous",
	} {
		out, err := r.tryKubectl(strings.Fields(args)...)
		r.t.Logf("kubectl %s (error: %v)\n%s", args, err, out)
	}
}

func (r *release) must(out string, err error) string {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
	return out
}

func (r *release) tryKubectl(args ...string) (string, error) {
	return execute("", "kubectl", append([]string{"--namespace", r.namespace}, args...)...)
}

func (r *release) kubectl(args ...string) string {
	r.t.Helper()
	return r.must(r.tryKubectl(args...))
}

func (r *release) apply(manifests string) {
	r.t.Helper()
	r.must(execute("---\n"+manifests, "kubectl", "--namespace", r.namespace, "apply", "--filename=-"))
}

// tryCLI runs a streambus command in the first pod, as the manual does.
func (r *release) tryCLI(args ...string) (string, error) {
	return r.tryKubectl(append([]string{"exec", "streambus-0", "--", "sh", "/etc/streambus/cli.sh"}, args...)...)
}

func (r *release) cli(args ...string) string {
	r.t.Helper()
	return r.must(r.tryCLI(args...))
}

// withValues returns Helm's flags for the values, in YAML, merged over those that Helm has accepted before.
func (r *release) withValues(values string) []string {
	r.t.Helper()
	file := filepath.Join(r.t.TempDir(), "values.yaml")
	if err := os.WriteFile(file, []byte(values), 0o600); err != nil {
		r.t.Fatal(err)
	}
	return append(slices.Clone(r.valueFlags), "--values", file)
}

// helm installs or upgrades the release.
func (r *release) helm(command, values string, extra ...string) (string, error) {
	r.t.Helper()
	flags := r.withValues(values)
	images := "image.repository=example.test/streambus"
	if r.chart != currentChart {
		images += ",image.tag=last-release"
	} else {
		images += ",operator.image.repository=example.test/streambus-operator"
	}
	args := []string{command, "streambus", r.chart, "--namespace", r.namespace, "--timeout", waitTimeout.String(), "--set", images}
	out, err := execute("", "helm", slices.Concat(args, flags, extra)...)
	if err == nil {
		r.valueFlags = flags
	}
	return out, err
}

// install installs the chart, and waits until all nodes are ready.
func (r *release) install(values string) {
	r.t.Helper()
	r.must(r.helm("install", values))
	r.awaitRollout()
}

// tryUpgrade does not wait for the rollout.
func (r *release) tryUpgrade(values string) (string, error) {
	r.t.Helper()
	return r.helm("upgrade", values)
}

// upgrade upgrades the release, and waits until all nodes are updated and ready.
func (r *release) upgrade(values string) {
	r.t.Helper()
	r.must(r.tryUpgrade(values))
	r.awaitRollout()
}

func (r *release) bootstrap() string {
	return "streambus." + r.namespace + ".svc.cluster.local:9092"
}

// client returns a client of the bootstrap Service, which is closed when the test ends.
func (r *release) client(options ...kgo.Opt) *kgo.Client {
	r.t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(r.bootstrap()), kgo.DialTLSConfig(r.tls)}, options...)...)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(client.Close)
	return client
}
