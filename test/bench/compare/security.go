package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/admin/operations"
)

// The subjects of these rows serve clients over TLS alone, and want a login. They have the same key, and the same user.
const (
	ourSecure   = "streambus-secure"
	theirSecure = "kafka-secure"
	user        = "SCRAM-SHA-512=[name=bench,password=secret]"
)

func isSecure(side string) bool { return side == ourSecure || side == theirSecure }

// identity is the certificate of the secure subjects, and how a client connects to them.
type identity struct {
	dir    string
	file   string // in dir, PEM: the key and the certificate
	client bench.Security
}

// newIdentity makes a certificate for this machine.
func newIdentity(dir string) (*identity, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "bench"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	text := append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	i := &identity{}
	if i.dir, err = os.MkdirTemp(dir, "streambus-identity-"); err != nil {
		return nil, err
	}
	i.file = filepath.Join(i.dir, "bench.pem")
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(text)
	i.client.TLS = &tls.Config{RootCAs: trusted, MinVersion: tls.VersionTLS12}
	i.client.Login, err = operations.SASL{Mechanism: "SCRAM-SHA-512", User: "bench", Password: "secret"}.Login()
	return i, errors.Join(err, os.WriteFile(i.file, text, 0o600))
}

func (i *identity) remove() error {
	if i == nil {
		return nil
	}
	return os.RemoveAll(i.dir)
}

// secureProperties are those of a listener for clients with TLS and SCRAM, with Kafka's names.
func secureProperties(certificate string) []string {
	return []string{
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + certificate, "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
	}
}

func secureStreamBus(s settings, p place) *exec.Cmd {
	args := []string{"--add-scram", user, "--set", "listeners=SASL_SSL://" + p.address(0), "--set", "log.flush.policy=never", "--set", openMetrics}
	for _, property := range secureProperties(s.identity.file) {
		args = append(args, "--set", property)
	}
	return withoutListen(streambusCommand(args...)(s, p))
}

// withoutListen removes the flag that would take the place of the property listeners.
func withoutListen(c *exec.Cmd) *exec.Cmd {
	for i, arg := range c.Args {
		if arg == "--listen" {
			c.Args = append(c.Args[:i:i], c.Args[i+2:]...)
			break
		}
	}
	return c
}

// formatSecureKafka gives Kafka a second listener, for itself.
func formatSecureKafka(ctx context.Context, s settings, p place) error {
	listeners := fmt.Sprintf("listeners=SASL_SSL://%s,PLAINTEXT://%s,CONTROLLER://%s\nadvertised.listeners=SASL_SSL://%[1]s,PLAINTEXT://%[2]s\n",
		p.address(0), p.address(2), p.address(1))
	extra := "log.segment.delete.delay.ms=100\nlog.initial.task.delay.ms=500\n" +
		"listener.security.protocol.map=SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n" + listeners +
		strings.Join(secureProperties(s.identity.file), "\n") + "\n"
	return formatKafka(extra, "--add-scram", user)(ctx, s, p)
}

// secureRow compares two brokers whose clients log in over TLS.
func secureRow(r row) row {
	r.sides, r.warmUps = [columns]string{ours: ourSecure, theirs: theirSecure}, 1
	return r
}

const (
	loginsSec = "logins/s"
	cpuLogin  = "CPU a login"
)

var (
	secureProduce = secureRow(row{
		name: "tls-produce", title: "produce over TLS, `never`, acks=1, 1000 x 100 B, 6 partitions", round: produceRound(bulkPartitions, bulk(1)),
		figures: []figure{
			{gbSec, unit("%.2f"), nil},
			{cpuGB, unit("%.2f s"), []goal{atMost(theirs, 0.5, "half of Kafka's")}},
		},
	})
	secureFetch = secureRow(row{
		name: "tls-fetch", title: "fetch over TLS, responses of 1 to 4 MB", begin: fill(bulkPartitions, bulk(1), 2),
		round: fetchRound(bench.ConsumeOptions{Connections: 2, MaxBytes: 4 << 20, PartitionMax: 1 << 20}),
		figures: []figure{
			{gbSec, unit("%.2f"), nil},
			{cpuGB, unit("%.2f s"), []goal{atMost(theirs, 0.5, "half of Kafka's")}},
		},
	})
	secureLogins = secureRow(row{
		name: "tls-logins", title: "connections with TLS and SCRAM-SHA-512, eight at a time", round: loginsRound,
		figures: []figure{
			{loginsSec, thousands, nil},
			{cpuLogin, unit("%.0f µs"), []goal{atMost(theirs, 0.25, "1/4 of Kafka's")}},
			{p99, unit("%.1f ms"), nil},
		},
	})
)

func loginsRound(ctx context.Context, u *suite, side string) (values, error) {
	r, err := u.load(ctx, side, "", 0, func(ctx context.Context, t bench.Target) (*bench.Result, error) {
		return bench.Logins(ctx, bench.LoginsOptions{Target: t, Connections: 8, Duration: max(u.duration, 2*time.Second)})
	})
	if err != nil {
		return nil, err
	}
	v := loadValues(r)
	v[loginsSec], v[cpuLogin] = r.RecordsSec, r.Broker.MicrosPerRecord
	return v, nil
}
