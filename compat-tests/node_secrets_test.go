package compat

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// TestMakeClusterRequiresClusterSecret starts the nodes of `make cluster`, and a fourth node with a missing or wrong secret.
func TestMakeClusterRequiresClusterSecret(t *testing.T) {
	notKafka(t)
	m := startMakeCluster(t)
	wrong := filepath.Join(t.TempDir(), "wrong")
	writeSecrets(t, wrong, aSecret(1))
	for _, stranger := range []struct {
		who   string
		flags []string
		says  string // the stranger
		logs  string // the node that it calls
	}{
		{"without a secret", nil, "the peer has no cluster.secret.file, but this node requires one", "the peer has no cluster.secret.file, but this node requires one"},
		{"with a wrong secret", []string{"--set", "cluster.secret.file=" + wrong}, "the other node has a different cluster.secret.file, or none", "the other node has a different cluster.secret.file, or none"},
	} {
		t.Run(stranger.who, func(t *testing.T) {
			flags := append([]string{"--data-dir", filepath.Join(t.TempDir(), "data"), "--node-id", "4", "--join", m.cluster(1)}, stranger.flags...)
			if said := refusedStart(t, flags...); !strings.Contains(said, stranger.says) {
				t.Errorf("the stranger does not say %q but\n%s", stranger.says, said)
			}
			eventually(t, "the node that was called says why it refused", func() bool { return strings.Contains(m.log(t, 1), stranger.logs) })
		})
	}
	t.Run("with the secret", func(t *testing.T) {
		b := prepareBroker(t, 4, "--node-id", "4", "--join", m.cluster(1), "--set", "cluster.secret.file="+filepath.Join(m.data, "secret"))
		b.start()
		brokers := func() int {
			seen, err := metadataOf(b.addr)
			if err != nil {
				return 0
			}
			return len(seen.Brokers)
		}
		eventually(t, "the fourth node sees the other three", func() bool { return brokers() == 4 })
		b.stop()
	})
}

// madeCluster is what `make cluster` starts.
type madeCluster struct {
	data string
	port int // of node 1's Kafka listener; its cluster listener and admin listener follow, and the next node's are 10 above
}

func startMakeCluster(t *testing.T) *madeCluster {
	t.Helper()
	m := &madeCluster{data: filepath.Join(memoryDir(t), "data"), port: portsInARow(t, 23)}
	cmd := exec.Command("../cmd/streambus/cluster.sh", program)
	cmd.Env = append(os.Environ(), "DATA="+m.data, fmt.Sprintf("BROKER_PORT=%d", m.port), fmt.Sprintf("CLUSTER_PORT=%d", m.port+1), fmt.Sprintf("ADMIN_PORT=%d", m.port+2))
	cmd.SysProcAttr = stopWithParent()
	var said lastText
	cmd.Stdout, cmd.Stderr = &said, &said
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		if err := <-ended; err != nil {
			t.Errorf("make cluster ends with %v:\n%s", err, said.String())
		}
	})
	eventually(t, "make cluster has its three nodes", func() bool { return strings.Contains(said.String(), "three nodes are up") })
	return m
}

func (m *madeCluster) cluster(id int) string { return fmt.Sprintf("127.0.0.1:%d", m.port+1+(id-1)*10) }

func (m *madeCluster) log(t *testing.T, id int) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(m.data, strconv.Itoa(id)+".log"))
	if err != nil {
		t.Fatal(err)
	}
	return string(bytes.ToValidUTF8(text, nil))
}

// portsInARow gives the first of so many ports that are free.
func portsInARow(t *testing.T, n int) int {
	t.Helper()
	for range 100 {
		var ports []int
		for _, addr := range freePorts(t, n) {
			_, port, _ := net.SplitHostPort(addr)
			number, _ := strconv.Atoi(port)
			ports = append(ports, number)
		}
		if ports[n-1]-ports[0] == n-1 {
			return ports[0]
		}
	}
	t.Fatalf("no %d free ports in a row", n)
	return 0
}

// TestClusterSecretRotationUnderLoad follows docs/security.md while stock clients produce: it adds the new secret below the old one on all
// nodes, and then removes the old one.
func TestClusterSecretRotationUnderLoad(t *testing.T) {
	notKafka(t)
	exchanges, rate := 1, 100
	if full {
		exchanges, rate = 5, failoverRate
	}
	c := newCluster(t, nil, twoInSync...)
	file := func(b *broker) string { return filepath.Join(filepath.Dir(b.logPath), "secret") }
	write := func(secrets ...string) {
		for _, b := range c.nodes {
			writeSecrets(t, file(b), secrets...)
		}
	}
	write(aSecret(0))
	for _, b := range c.nodes {
		b.flags = append(slices.Clone(b.flags), "--set", "cluster.secret.file="+file(b))
	}
	c.start()
	c.createTopic("orders", 1, 2, 3)
	var loads []*load
	for _, client := range loadClientNames {
		loads = append(loads, startLoad(t, c, client, client, "orders", clusterNodes, rate, 0))
	}
	flowing := func() {
		for _, l := range loads {
			goal := l.acked() + rate
			eventually(t, l.name+" gets acknowledgements", func() bool { return l.acked() >= goal })
		}
	}
	flowing()
	for n := range exchanges {
		for _, secrets := range [][]string{{aSecret(n), aSecret(n + 1)}, {aSecret(n + 1)}} {
			write(secrets...)
			for _, b := range c.nodes {
				c.restart(int32(b.id))
				c.healthy("orders")
			}
			flowing()
		}
	}
	for _, l := range loads {
		l.stop()
		t.Logf("%s: %d records were acknowledged, %d failed", l.name, len(l.acks), len(l.failed))
	}
	checkTopic(t, c, "orders", make([]int64, clusterNodes), loads)

	old := filepath.Join(t.TempDir(), "old")
	writeSecrets(t, old, aSecret(0))
	said := refusedStart(t, "--data-dir", filepath.Join(t.TempDir(), "data"), "--node-id", "4", "--join", c.nodes[0].cluster, "--set", "cluster.secret.file="+old)
	if !strings.Contains(said, "the other node has a different cluster.secret.file") {
		t.Errorf("a node with the old secret says\n%s", said)
	}
	c.verify()
}
