package clustertest

import (
	"context"
	"crypto/tls"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/security/certs"
)

// pem reads a file of package certs, whose certificate is for localhost and 127.0.0.1.
func pem(t testing.TB, names ...string) string {
	t.Helper()
	all := ""
	for _, name := range names {
		text, err := os.ReadFile("../../../security/certs/testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		all += string(text)
	}
	return all
}

// withTLS returns the settings of a node whose only listener has TLS and requests client certificates.
func withTLS(t testing.TB) []string {
	return []string{"listeners=SSL://127.0.0.1:0", "ssl.client.auth=required",
		"ssl.keystore.certificate.chain=" + pem(t, "chain.pem"), "ssl.keystore.key=" + pem(t, "key.pem"), "ssl.truststore.certificates=" + pem(t, "ca.pem")}
}

// clientTLS are a client's settings for such a listener.
func clientTLS(t testing.TB) *tls.Config {
	t.Helper()
	cfg, _, err := config.Load(config.Sources{Set: withTLS(t)})
	if err != nil {
		t.Fatal(err)
	}
	own, err := certs.Open(certs.Options{Listener: "SSL", View: cfg.Listener("SSL"), Env: env.System(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(own.Close)
	return own.Client("127.0.0.1")
}

func TestBrokersReplicateOverTLS(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, append(withTLS(t), "listener.security.protocol.map=CONTROLLER:SSL,SSL:SSL")...)
		c := client(t, nodes[1], dialTLS(t, clientTLS(t)))
		ordersOnThree(t, c, nodes)
		produce(t, c, "orders", "one", "two")
		await(t, "all replicas are in sync", nodes[1:], func(img *controller.Image) bool { return len(partitionOf(img, "orders").ISR) == 3 })
		for _, n := range nodes[1:] {
			if b, ok := n.Quorum().Image().Broker(n.ID); !ok || b.Listeners[0].Protocol != "SSL" {
				t.Errorf("registered as %+v", b)
			}
		}
	})
}

func TestDynamicConfigReplacesCertificate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := env.NewMem()
		write := func(name, text string) {
			if err := disk.WriteFileAtomic(name, []byte(text)); err != nil {
				t.Fatal(err)
			}
		}
		write("old.pem", pem(t, "chain.pem", "key.pem"))
		write("new.pem", pem(t, "chain.pem", "key-sec1.pem"))
		write("bad.pem", "nonsense")
		n := startNode(t, disk, "listeners=SSL://127.0.0.1:0", "ssl.keystore.location=old.pem")
		before := n.TLS["SSL"].Server()
		admin := kadm.NewClient(client(t, n, dialTLS(t, clientTLS(t))))
		set := func(file string) error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			results, err := admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: "listener.name.ssl.ssl.keystore.location", Value: &file}}, 1)
			if err != nil {
				t.Fatal(err)
			}
			if results[0].Err == nil {
				return nil
			}
			return &config.Error{Text: results[0].ErrMessage}
		}
		if err := set("bad.pem"); err == nil || !strings.Contains(err.Error(), "neither JKS nor PKCS12 nor PEM") {
			t.Errorf("a bad store is taken: %v", err)
		}
		if err := set("new.pem"); err != nil {
			t.Fatal(err)
		}
		testwait.Until(t, "the new store is used", func() bool { return n.TLS["SSL"].Server() != before })
	})
}
