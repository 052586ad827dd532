package clustertest

import (
	"crypto/tls"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/node"
	"github.com/streambus/streambus/security"
)

const enforceACLs = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"

func expectRejectedStart(t *testing.T, disk env.FS, reason string, settings ...string) {
	t.Helper()
	n, err := tryNode(t, disk, settings...)
	if err == nil {
		stopNode(t, n)
	}
	if err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("got %v, want an error with %q", err, reason)
	}
}

// forwardUser opens a connection for a user of one node to the broker of another.
func forwardUser(t *testing.T, from, to *Node) error {
	t.Helper()
	await(t, "the other broker", []*Node{from}, func(img *controller.Image) bool {
		_, ok := img.Broker(to.ID)
		return ok
	})
	c, err := from.dialBroker(t, to.ID, security.Client{Principal: security.User("alice"), Address: netip.MustParseAddr("127.0.0.1")})
	if err != nil {
		return err
	}
	defer c.Close()
	if _, ok := c.(*tls.Conn); !ok {
		t.Error("a user was forwarded in plaintext")
	}
	return nil
}

func TestNodesAuthenticateByCertificate(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		mutualTLS := func(more ...string) []string {
			return slices.Concat(withTLS(t), []string{
				"listener.security.protocol.map=CONTROLLER:SSL,SSL:SSL", enforceACLs, "ssl.principal.mapping.rules=RULE:^.*$/node/", "super.users=User:node",
			}, more)
		}
		first := startNode(t, env.NewMem(), mutualTLS("node.id=1")...)
		join := "controller.quorum.bootstrap.servers=" + clusterAddr(t, first)
		second := startNode(t, env.NewMem(), mutualTLS("node.id=2", "process.roles=broker", join)...)
		if err := forwardUser(t, first, second); err != nil {
			t.Error(err)
		}
		expectRejectedStart(t, env.NewMem(), "requires TLS", "node.id=3", join)

		// A trusted certificate may be a client's.
		strict := startNode(t, env.NewMem(), mutualTLS("node.id=1", "super.users=User:other")...)
		join = "controller.quorum.bootstrap.servers=" + clusterAddr(t, strict)
		expectRejectedStart(t, env.NewMem(), "User:node is not authorized to act as a node", mutualTLS("node.id=2", join)...)
	})
}

func TestForwardingNeedsAnAuthenticatedNode(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		open := startNode(t, env.NewMem(), "node.id=100", "process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0")
		start := func(id, superUser string) *Node {
			return startNode(t, env.NewMem(), append(withTLS(t), "node.id="+id, "process.roles=broker", enforceACLs, "super.users=User:"+superUser,
				"ssl.principal.mapping.rules=RULE:^.*$/node/", "controller.quorum.bootstrap.servers="+clusterAddr(t, open))...)
		}
		trusting := start("1", "node")
		strict := start("2", "other")
		if err := forwardUser(t, strict, trusting); err != nil {
			t.Errorf("with a super user's inter-broker certificate: %v", err)
		}
		if err := forwardUser(t, trusting, strict); err == nil || !strings.Contains(err.Error(), "super.users") {
			t.Errorf("with another certificate: %v", err)
		}
		if err := forwardUser(t, open, trusting); err == nil || !strings.Contains(err.Error(), "cluster.secret.file") {
			t.Errorf("without a credential: %v", err)
		}
	})
}

func TestSecuredNodeWithoutCredentialStaysAlone(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const step = "set cluster.secret.file on all nodes"
		alone := startNode(t, env.NewMem(), "node.id=1", enforceACLs)
		expectRejectedStart(t, env.NewMem(), step, "node.id=2", "controller.quorum.bootstrap.servers="+clusterAddr(t, alone))

		disk := env.NewMem()
		first := startNode(t, disk, "node.id=1")
		join := "controller.quorum.bootstrap.servers=" + clusterAddr(t, first)
		expectRejectedStart(t, env.NewMem(), step, "node.id=2", enforceACLs, join)
		stopNode(t, startNode(t, env.NewMem(), "node.id=2", "process.roles=broker", join))
		stopNode(t, first)
		expectRejectedStart(t, disk, step, "node.id=1", enforceACLs)
	})
}

func TestRecoveryDetectsRunningNodeDespiteFailedHandshake(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		mutualTLS := func(more ...string) []string {
			return slices.Concat(withTLS(t), []string{"listener.security.protocol.map=CONTROLLER:SSL,SSL:SSL"}, more)
		}
		first := startNode(t, env.NewMem(), mutualTLS("node.id=1", "ssl.enabled.protocols=TLSv1.3")...)
		e := bubble.Env(t)
		e.FS = env.NewMem()
		stopNode(t, startNode(t, e.FS, mutualTLS("node.id=2", "controller.quorum.bootstrap.servers="+clusterAddr(t, first))...))
		cfg, _, err := config.Load(config.Sources{Set: mutualTLS("node.id=2", "log.dirs=data", "ssl.enabled.protocols=TLSv1.2")})
		failOn(t, err)
		o := node.Options{Config: cfg, Env: e, Logger: slog.New(slog.DiscardHandler)}
		approve := func(quorum.Recovery) error { return nil }
		if err := node.RecoverQuorum(o, nil, approve); err == nil || !strings.Contains(err.Error(), "still running") {
			t.Fatalf("got %v while node 1 is running", err)
		}
		stopNode(t, first)
		failOn(t, node.RecoverQuorum(o, nil, approve))
	})
}
