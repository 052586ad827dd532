package kafkatools

import (
	"bytes"
	"io"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
)

func TestToolsWaitForABrokerBehindAProxy(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	go func() {
		for attempt := 0; ; attempt++ {
			client, err := proxy.Accept()
			if err != nil {
				return
			}
			go forward(client, cluster.ListenAddrs()[0], attempt)
		}
	}()
	var out, stderr bytes.Buffer
	code := Run(t.Context(), Command{Tool: "kafka-topics", Args: []string{"--bootstrap-server", proxy.Addr().String(), "--list"}, Out: &out, Err: &stderr})
	if code != 0 || out.String() != "orders\n" {
		t.Errorf("exit code %d and output %q, want the topic orders\n%s", code, out.String(), stderr.String())
	}
}

// forward fails the first attempts, in the ways of a proxy whose backend is down.
func forward(client net.Conn, backend string, attempt int) {
	defer client.Close()
	if attempt < 6 {
		if attempt%2 == 0 {
			_, _ = client.Read(make([]byte, 4096)) // a close without a reset
		}
		return
	}
	broker, err := net.Dial("tcp", backend)
	if err != nil {
		return
	}
	defer broker.Close()
	go func() { _, _ = io.Copy(client, broker) }()
	_, _ = io.Copy(broker, client)
}
