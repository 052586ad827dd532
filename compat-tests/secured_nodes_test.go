package compat

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// securedNodes are nodes at which clients log in over TLS and without it. Their certificates are made by `streambus cert`, they share a secret, and
// connect to each other over TLS, too. The tests themselves use listeners without a login.
type securedNodes struct {
	*cluster
	dir       string         // of the certificates and the secret
	encrypted []string       // the address of each node's listener SASL_SSL
	open      []string       // and SASL_PLAINTEXT
	looks     map[string]int // connections to an address that only looked at its certificate
}

func startSecuredNodes(t testing.TB, count int, settings ...string) *securedNodes {
	t.Helper()
	notKafka(t)
	s := &securedNodes{cluster: &cluster{t: t}, dir: t.TempDir(), encrypted: freePorts(t, count), open: freePorts(t, count), looks: map[string]int{}}
	runClient(t, "", program, "cert", "create-ca", "--dir", s.dir)
	writeSecrets(t, s.path("secret"), aSecret(1))
	for id := 1; id <= count; id++ {
		b := prepareBroker(t, id)
		b.dir = filepath.Join(memoryDir(t), "data")
		s.nodes = append(s.nodes, b)
		s.newCertificate(id)
	}
	voters := votersOf(s.nodes)
	for i, b := range s.nodes {
		b.withProperties(append([]string{
			"process.roles=broker,controller", "controller.quorum.voters=" + voters, "controller.listener.names=CONTROLLER",
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
			fmt.Sprintf("listeners=PLAINTEXT://%s,SASL_PLAINTEXT://%s,SASL_SSL://%s,CONTROLLER://%s", b.addr, s.open[i], s.encrypted[i], b.cluster),
			"inter.broker.listener.name=SASL_SSL", "cluster.secret.file=" + s.path("secret"), fmt.Sprintf("min.insync.replicas=%d", (count+1)/2),
			"ssl.keystore.type=PEM", "ssl.keystore.location=" + s.path(nodeName(b.id)+".pem"), "ssl.truststore.type=PEM", "ssl.truststore.location=" + s.path("ca.pem"),
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		}, settings...)...)
	}
	if count == clusterNodes {
		s.start()
	} else {
		s.nodes[0].start()
		s.admin = kadm.NewClient(openClient(t, s.nodes[0]))
	}
	return s
}

func (s *securedNodes) path(name string) string { return filepath.Join(s.dir, name) }

func nodeName(id int) string { return fmt.Sprintf("node%d", id) }

// newCertificate makes a new key and certificate for a node, in the place of the old one.
func (s *securedNodes) newCertificate(id int) {
	s.t.Helper()
	runClient(s.t, "", program, "cert", "create", nodeName(id), "--dir", s.dir, "--host", "127.0.0.1", "--replace")
}

// aSecret is one of several that nodes can share.
func aSecret(n int) string { return fmt.Sprintf("%032d", n) }

// writeSecrets writes a file for cluster.secret.file.
func writeSecrets(t testing.TB, path string, secrets ...string) {
	t.Helper()
	text := "# of the nodes\n"
	for _, secret := range secrets {
		text += secret + "\n"
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// addUser makes somebody who can log in by SCRAM, and waits until all nodes know of it.
func (s *securedNodes) addUser(name string) {
	s.t.Helper()
	for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		credential := kadm.UpsertSCRAM{User: name, Mechanism: m, Iterations: 4096, Password: passwordOf(name)}
		if done, err := s.admin.AlterUserSCRAMs(s.t.Context(), nil, []kadm.UpsertSCRAM{credential}); err != nil || done.Error() != nil {
			s.t.Fatal(err, done.Error())
		}
	}
	for _, addr := range s.encrypted {
		eventually(s.t, addr+" knows "+name, func() bool {
			w, err := s.logIn(addr, name)
			if err == nil {
				w.close()
			}
			return err == nil
		})
	}
}

func passwordOf(user string) string { return user + "-secret" }

// properties are librdkafka's for a user.
func (s *securedNodes) properties(user string) map[string]string {
	return map[string]string{
		"security.protocol": "sasl_ssl", "ssl.ca.location": s.path("ca.pem"), "sasl.mechanism": "SCRAM-SHA-512",
		"sasl.username": user, "sasl.password": passwordOf(user),
	}
}

// allow adds ACLs, written as aclOf reads them.
func (s *securedNodes) allow(lines ...string) {
	s.t.Helper()
	req := kmsg.NewPtrCreateACLsRequest()
	req.Version = 3
	for _, line := range lines {
		req.Creations = append(req.Creations, aclOf(line))
	}
	for _, r := range openWire(s.t, s.nodes[0].addr).must(s.t, req).(*kmsg.CreateACLsResponse).Results {
		if r.ErrorCode != 0 {
			s.t.Fatalf("%v: %+v", lines, r)
		}
	}
}

// clientTLS trusts the nodes' certificates.
func (s *securedNodes) clientTLS() *tls.Config {
	s.t.Helper()
	ca, err := os.ReadFile(s.path("ca.pem"))
	if err != nil {
		s.t.Fatal(err)
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(ca)
	return &tls.Config{RootCAs: trusted, ServerName: "127.0.0.1"}
}

// logIn opens a raw connection over TLS, on which a user has logged in.
func (s *securedNodes) logIn(addr, user string) (*wire, error) {
	w, err := dialWire(addr)
	if err != nil {
		return nil, err
	}
	w.conn = tls.Client(w.conn, s.clientTLS())
	if err := w.logInBy(scram.Auth{User: user, Pass: passwordOf(user)}.AsSha512Mechanism()); err != nil {
		w.close()
		return nil, err
	}
	return w, nil
}

// logInBy has franz-go's side of a mechanism log in.
func (w *wire) logInBy(m sasl.Mechanism) error {
	hello := kmsg.NewPtrSASLHandshakeRequest()
	hello.Version, hello.Mechanism = 1, m.Name()
	answer, err := w.ask(hello)
	if err != nil {
		return err
	}
	if code := answer.(*kmsg.SASLHandshakeResponse).ErrorCode; code != 0 {
		return fmt.Errorf("SaslHandshake: error %d", code)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	session, message, err := m.Authenticate(ctx, "")
	for done := false; err == nil && !done; {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.Version, req.SASLAuthBytes = 2, message
		if answer, err = w.ask(req); err != nil {
			return err
		}
		said := answer.(*kmsg.SASLAuthenticateResponse)
		if said.ErrorCode != 0 {
			return fmt.Errorf("SaslAuthenticate: %w", kerr.ErrorForCode(said.ErrorCode))
		}
		done, message, err = session.Challenge(said.SASLAuthBytes)
	}
	return err
}
