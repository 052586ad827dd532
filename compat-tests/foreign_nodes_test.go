package compat

import (
	"bytes"
	"errors"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// refusedStart runs a node that must fail to start, and returns the end of its log.
func refusedStart(t *testing.T, flags ...string) string {
	t.Helper()
	ports := freePorts(t, 3)
	args := append([]string{"serve", "--listen", ports[0], "--admin-listen", ports[1], "--cluster-listen", ports[2]}, flags...)
	p := launch(t, exec.Command(program, args...), filepath.Join(t.TempDir(), "log"))
	defer p.Kill()
	select {
	case <-p.Exited():
	case <-time.After(readyWithin):
		t.Fatalf("it keeps running with %v:\n%s", flags, p.LogTail())
	}
	err := p.Wait()
	var failed *exec.ExitError
	if !errors.As(err, &failed) || failed.ExitCode() != 1 {
		t.Errorf("%v: ended with %v, want exit code 1", flags, err)
	}
	return p.LogTail()
}

// TestForeignNodesAreRejected starts nodes with the directory of another cluster or node. Each exits with code 1 and the reason, and the
// cluster stays available.
func TestForeignNodesAreRejected(t *testing.T) {
	parallel(t)
	if againstKafka {
		t.Skip("Kafka is told of its cluster by other means")
	}
	member := startBroker(t)
	foreign := startBroker(t, "--node-id", "2")
	foreign.stop()
	for _, c := range []struct {
		flags []string
		want  string
	}{
		{[]string{"--data-dir", foreign.dir, "--node-id", "2", "--join", member.cluster}, "rejected: INCONSISTENT_CLUSTER_ID: this node belongs to cluster "},
		{[]string{"--data-dir", foreign.dir, "--node-id", "3", "--join", member.cluster}, "has node ID 2, but this is node 3"},
		{[]string{"--data-dir", member.dir, "--node-id", "1"}, "in use"},
		{[]string{"--data-dir", t.TempDir(), "--node-id", "1", "--join", member.cluster}, "node id 1 is taken"},
	} {
		if said := refusedStart(t, c.flags...); !strings.Contains(said, c.want) {
			t.Errorf("%v: %q is not in\n%s", c.flags, c.want, said)
		}
	}
	member.alive()
	createTopic(t, member, "unharmed", 1)
	openWire(t, member.addr).mustProduce(t, "unharmed", 0, plainBatch([]byte("still there")).bytes())
}

// TestClientOnClusterListenerIsLogged: a Kafka client on the wrong port retries indefinitely, so the log message is rate-limited.
func TestClientOnClusterListenerIsLogged(t *testing.T) {
	parallel(t)
	if againstKafka {
		t.Skip("this is about StreamBus's cluster listener")
	}
	b := startBroker(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.cluster), kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond }))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for range 20 {
		if _, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client); err == nil {
			t.Fatal("the cluster listener answers as a broker does")
		}
	}
	c, err := net.Dial("tcp", b.cluster)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.Write(bytes.Repeat([]byte{0xff}, 1<<20)) // is hung up on somewhere in between
	const line = "looks like a Kafka client"
	b.awaitLog(line)
	if n := strings.Count(b.logText(), line); n > 1+int(readyWithin/(10*time.Second)) {
		t.Errorf("%q was logged %d times", line, n)
	}
	b.alive()
}
