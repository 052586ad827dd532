package clustertest

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/security/nodes"
)

// acceptsNode reports whether a listener accepts the secret that is derived from a password of the user admin.
func acceptsNode(t *testing.T, l net.Listener, password string) bool {
	t.Helper()
	secret, err := nodes.SecretOf("admin", password)
	if err != nil {
		t.Fatal(err)
	}
	socket, err := bubble.Dial(t, l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	c := rawconn.New(socket, socket, rawconn.Options{MaxResponseBytes: 1 << 10})
	var handshake kmsg.SASLHandshakeResponse
	if err := c.RoundTrip(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: nodes.MechanismName}, &handshake); err != nil {
		t.Fatal(err)
	}
	return handshake.ErrorCode == 0 && nodes.LogIn(secret, 77, func(message []byte) ([]byte, error) {
		var resp kmsg.SASLAuthenticateResponse
		err := c.RoundTrip(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: message}, &resp)
		return resp.SASLAuthBytes, errors.Join(err, kerr.ErrorForCode(resp.ErrorCode))
	}) == nil
}

func TestNodeSecretWorksOnlyOnListenersForNodes(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		settings := append(brokersLogin("old"), "listeners=SASL_PLAINTEXT://127.0.0.1:0,PLAINTEXT://127.0.0.1:0,NEXT://127.0.0.1:0",
			"listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,NEXT:PLAINTEXT")
		n := startNode(t, env.NewMem(), append(settings, "cluster.secret.listeners=next")...)
		for i, want := range []bool{true, false, true} {
			if got := acceptsNode(t, n.Listeners[i], "old"); got != want {
				t.Errorf("listener %s accepts the secret: %v", n.Listeners[i].Name, got)
			}
		}
		if _, err := tryNode(t, env.NewMem(), append(settings, "cluster.secret.listeners=TYPO")...); err == nil || !strings.Contains(err.Error(), "TYPO") {
			t.Errorf("an unknown listener: %v", err)
		}
	})
}

func TestReplacedNodePasswordIsRevokedOrRejected(t *testing.T) {
	t.Parallel()
	setJAAS := func(jaas string) func(*testing.T, *Node) error {
		return func(t *testing.T, n *Node) error {
			admin := kadm.NewClient(client(t, n, kgo.SASL(plain.Auth{User: "admin", Pass: "old"}.AsMechanism())))
			results, err := admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: "listener.name.sasl_plaintext.plain.sasl.jaas.config", Value: &jaas}}, 1)
			if err != nil {
				t.Fatal(err)
			}
			return results[0].Err
		}
	}
	setScram := func(user, password string) func(*testing.T, *Node) error {
		return func(t *testing.T, n *Node) error {
			admin := kadm.NewClient(client(t, n, kgo.SASL(scram.Auth{User: "admin", Pass: "old"}.AsSha256Mechanism())))
			results, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password}})
			if err != nil {
				t.Fatal(err)
			}
			return results.Error()
		}
	}
	withScram := []string{
		"sasl.enabled.mechanisms=SCRAM-SHA-256", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256", "cluster.scram.users=SCRAM-SHA-256=[name=admin,password=old]",
		`listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="old";`,
	}
	const module = "org.apache.kafka.common.security.plain.PlainLoginModule required "
	for name, c := range map[string]struct {
		settings []string
		change   func(*testing.T, *Node) error
		replaces bool
	}{
		"PLAIN login":      {nil, setJAAS(brokersJAAS("new")), true},
		"PLAIN user":       {nil, setJAAS(module + `user_admin="new";`), true},
		"other PLAIN user": {nil, setJAAS(module + `user_admin="old" user_bob="new";`), false},
		"SCRAM user":       {withScram, setScram("admin", "new"), true},
		"same password":    {withScram, setScram("admin", "old"), false},
		"other SCRAM user": {withScram, setScram("bob", "new"), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				settings := append(brokersLogin("old"), c.settings...)
				disk := env.NewMem()
				single := startNode(t, disk, settings...)
				if err := c.change(t, single); err != nil {
					t.Fatal(err)
				}
				before := acceptsNode(t, single.Listeners[0], "old")
				stopNode(t, single)
				after := acceptsNode(t, startNode(t, disk, settings...).Listeners[0], "old")
				if before == c.replaces || after == c.replaces {
					t.Errorf("a single node accepts the old password: %v, after a restart: %v", before, after)
				}

				first := startNode(t, env.NewMem(), settings...)
				startNode(t, env.NewMem(), append(settings, "node.id=2", "controller.quorum.bootstrap.servers="+clusterAddr(t, first))...)
				if err := c.change(t, first); (err != nil) != c.replaces {
					t.Errorf("the change in a cluster: %v", err)
				}
			})
		})
	}
}
