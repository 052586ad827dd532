package certs

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
)

func TestClientCAAcceptsOnlyItsCurrentUsers(t *testing.T) {
	node := selfSigned(t, &x509.Certificate{Subject: pkix.Name{CommonName: "node"}})
	alice := selfSigned(t, &x509.Certificate{Subject: pkix.Name{CommonName: "alice"}})
	file := filepath.Join(t.TempDir(), "node.pem")
	for name, c := range map[string]struct {
		user, since, setting string
		forNodes, accepted   bool
	}{
		"current user":            {user: "alice", since: "0", accepted: true},
		"removed user":            {user: "bob", since: "0"},
		"replaced certificate":    {user: "alice", since: fmt.Sprint(time.Now().Unix())},
		"cluster listener":        {user: "alice", since: "0", forNodes: true},
		"listener with own trust": {user: "alice", since: "0", setting: "listener.name.ssl.ssl.truststore.location=" + file},
	} {
		settings := append(write(t, file, node), "ssl.client.auth=required")
		if c.setting != "" {
			settings = append(settings, c.setting)
		}
		s := mustOpen(t, settings...)
		s.o.Clients = !c.forNodes
		s.cfg.SetDynamic(config.Dynamic{Cluster: map[string]string{clientCAProperty: alice.pem, "ssl.client.ca.user." + c.user: c.since}})
		if err := s.Reload(); err != nil {
			t.Fatal(err)
		}
		accepts := func(m made) bool {
			_, _, err := connect(t, s.Server(), &tls.Config{Certificates: []tls.Certificate{m.certificate}, InsecureSkipVerify: true})
			return err == nil
		}
		if ofAlice, ofNode := accepts(alice), accepts(node); ofAlice != c.accepted || !ofNode {
			t.Errorf("%s: accepts the clients CA: %v, and the trust store: %v", name, ofAlice, ofNode)
		}
		if _, _, err := connect(t, &tls.Config{Certificates: []tls.Certificate{alice.certificate}}, s.Client("alice")); err == nil {
			t.Errorf("%s: a client's certificate is accepted as a broker's", name)
		}
	}
}
