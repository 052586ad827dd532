package compat

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// connectionCounter counts the connections that a client made and lost.
type connectionCounter struct{ made, lost atomic.Int32 }

func (c *connectionCounter) OnBrokerConnect(kgo.BrokerMetadata, time.Duration, net.Conn, error) {
	c.made.Add(1)
}
func (c *connectionCounter) OnBrokerDisconnect(kgo.BrokerMetadata, net.Conn) { c.lost.Add(1) }

// TestReauthenticationUnderLoad has clients produce continuously to a listener whose SASL sessions last a few seconds (KIP-368). They
// re-authenticate on the same connections, between in-flight requests, and lose no record.
func TestReauthenticationUnderLoad(t *testing.T) {
	b, sasl := startWithUsers(t, []string{"alice"}, "super.users=User:ANONYMOUS;User:alice", "connections.max.reauth.ms=4000", openMetrics) // franz-go does so 2.5 s before the end
	createTopic(t, b, "orders", 4)
	const lasts = 7 * time.Second
	t.Run("franz-go", func(t *testing.T) {
		t.Parallel()
		counter := &connectionCounter{}
		client := openClient(t, listenerOf{b, sasl}, kgo.SASL(plain.Auth{User: "alice", Pass: "p"}.AsMechanism()), kgo.WithHooks(counter), kgo.DefaultProduceTopic("orders"), kgo.ProducerLinger(0))
		var sent, failed atomic.Int64
		for end := time.Now().Add(lasts); time.Now().Before(end); time.Sleep(time.Millisecond) {
			for range 10 {
				client.Produce(t.Context(), &kgo.Record{Value: []byte("x")}, func(_ *kgo.Record, err error) {
					if sent.Add(1); err != nil {
						failed.Add(1)
					}
				})
			}
		}
		if err := client.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if failed.Load() > 0 || counter.lost.Load() > 0 {
			t.Errorf("of %d records %d failed, and %d connections were lost", sent.Load(), failed.Load(), counter.lost.Load())
		}
		const logins = `streambus_logins_total{listener="SASL_PLAINTEXT",mechanism="PLAIN",result="ok"}`
		if !againstKafka && metric(t, b, logins) <= float64(counter.made.Load()) {
			t.Errorf("%v logins on %d connections: nobody has logged in again", metric(t, b, logins), counter.made.Load())
		}
	})
	t.Run("java", func(t *testing.T) {
		t.Parallel()
		config := filepath.Join(t.TempDir(), "client.properties")
		if err := os.WriteFile(config, []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+jaas("plain.PlainLoginModule", "alice", "p")), 0o600); err != nil {
			t.Fatal(err)
		}
		x := startTools(t, listenerOf{b, sasl})
		records := fmt.Sprint(2000 * int(lasts.Seconds()))
		said := x.call(t, "", "ProducerPerformance", "--topic", "orders", "--num-records", records, "--record-size", "100", "--throughput", "2000", "--command-config", config)
		if !strings.Contains(said.out, records+" records sent") || strings.Contains(said.out+said.err, "ERROR") || strings.Contains(said.out+said.err, "disconnected") {
			t.Errorf("%+v", said)
		}
	})
}
