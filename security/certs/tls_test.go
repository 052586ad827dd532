package certs

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// side is a listener under test, with its log and its clock.
type side struct {
	*TLS
	log   *bytes.Buffer
	clock *env.FakeClock
	cfg   *config.Config
}

// open opens a listener of SSL whose settings are given, over files in testdata.
func open(t testing.TB, settings ...string) (side, error) {
	t.Helper()
	cfg, _, err := config.Load(config.Sources{Set: settings})
	if err != nil {
		t.Fatal(err)
	}
	s := side{log: &bytes.Buffer{}, clock: env.NewFakeClock(time.Now()), cfg: cfg}
	o := Options{Listener: "SSL", View: cfg.Listener("SSL"), Env: env.System(), Logger: slog.New(slog.NewTextHandler(s.log, nil))}
	o.Env.Clock = s.clock
	if s.TLS, err = Open(o); err != nil {
		return s, err
	}
	t.Cleanup(s.Close)
	return s, nil
}

func mustOpen(t testing.TB, settings ...string) side {
	t.Helper()
	s, err := open(t, settings...)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// connect lets both sides of a connection greet each other, and returns what each knows of the other.
func connect(t testing.TB, server, client *tls.Config) (atServer, atClient tls.ConnectionState, err error) {
	t.Helper()
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	_ = a.SetDeadline(time.Now().Add(10 * time.Second))
	_ = b.SetDeadline(time.Now().Add(10 * time.Second))
	s, c := tls.Server(a, server), tls.Client(b, client)
	done := make(chan error, 1)
	go func() {
		err := s.Handshake()
		if err == nil {
			_, err = s.Write([]byte("x"))
		}
		done <- err
		a.Close()
	}()
	err = c.Handshake()
	if err == nil {
		_, err = c.Read(make([]byte, 1)) // with TLS 1.3 a client learns only here that its certificate was refused
	}
	b.Close()
	if serverErr := <-done; serverErr != nil {
		err = errors.Join(err, serverErr)
	}
	return s.ConnectionState(), c.ConnectionState(), err
}

const (
	keytool = "ssl.keystore.location=testdata/keytool.p12"
	pass    = "ssl.keystore.password=storepass"
	trust   = "ssl.truststore.location=testdata/keytool-trust.jks"
)

func TestBothSidesOfAListenerConnect(t *testing.T) {
	inline := func(property string, names ...string) string {
		text := ""
		for _, name := range names {
			text += string(file(t, name))
		}
		return property + "=" + text
	}
	for name, settings := range map[string][]string{
		"pkcs12":             {keytool, pass, trust},
		"jks":                {"ssl.keystore.location=testdata/keytool.jks", pass, "ssl.key.password=keypass1", trust},
		"one store for both": {keytool, pass, "ssl.truststore.location=testdata/keytool.p12", "ssl.truststore.password=storepass"},
		"pem inline": {"ssl.keystore.type=PEM", "ssl.truststore.type=PEM", "ssl.key.password=storepass",
			inline("ssl.keystore.certificate.chain", "chain.pem"), inline("ssl.keystore.key", "key-PBE-SHA1-3DES.pem"), inline("ssl.truststore.certificates", "ca.pem")},
		"of the listener": {"listener.name.ssl." + keytool, "listener.name.ssl." + pass, "listener.name.ssl." + trust, "ssl.keystore.location=nowhere"},
		"tls 1.2":         {keytool, pass, trust, "ssl.enabled.protocols=TLSv1.2"},
	} {
		l := mustOpen(t, append(settings, "ssl.client.auth=required")...)
		atServer, atClient, err := connect(t, l.Server(), l.Client("localhost"))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if got := atServer.PeerCertificates[0].Subject.CommonName; got != "server" || len(atClient.PeerCertificates) != 2 {
			t.Errorf("%s: %s, %d certificates", name, got, len(atClient.PeerCertificates))
		}
		if want := map[bool]uint16{true: tls.VersionTLS12, false: tls.VersionTLS13}[name == "tls 1.2"]; atServer.Version != want {
			t.Errorf("%s: version %x", name, atServer.Version)
		}
	}
}

func TestClientsAreAskedForCertificatesAsKafkaDoes(t *testing.T) {
	for _, row := range []struct {
		auth            string
		sasl, shown, ok bool
	}{
		{"ssl.client.auth=none", false, false, true},
		{"ssl.client.auth=requested", false, false, true},
		{"ssl.client.auth=requested", false, true, true},
		{"ssl.client.auth=required", false, true, true},
		{"ssl.client.auth=required", false, false, false},
		{"ssl.client.auth=required", true, false, true},
		{"listener.name.ssl.ssl.client.auth=required", true, false, false},
	} {
		l := mustOpen(t, keytool, pass, trust, row.auth)
		l.o.SASL = row.sasl
		if err := l.Reload(); err != nil {
			t.Fatal(err)
		}
		m, _ := gather(l.o.View, l.o.Env.FS)
		again, err := l.load(l.o.View, m)
		if err != nil {
			t.Fatal(err)
		}
		client := l.Client("localhost")
		if !row.shown {
			client.Certificates = nil
		}
		atServer, _, err := connect(t, again.server, client)
		if (err == nil) != row.ok || row.shown && len(atServer.PeerCertificates) == 0 {
			t.Errorf("%+v: %v", row, err)
		}
	}
	l := mustOpen(t, keytool, pass, trust, "ssl.client.auth=required")
	stranger := l.Client("localhost")
	other := selfSigned(t, &x509.Certificate{Subject: pkix.Name{CommonName: "server"}}).certificate
	stranger.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &other, nil }
	if _, _, err := connect(t, l.Server(), stranger); err == nil || !strings.Contains(err.Error(), "unknown authority") {
		t.Errorf("a certificate of nobody known: %v", err)
	}
}

// made is a certificate made by a test.
type made struct {
	certificate tls.Certificate
	pem         string // with its key
}

// selfSigned makes a certificate that lasts for an hour unless the template says something else.
func selfSigned(t testing.TB, template *x509.Certificate) made {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template.SerialNumber = big.NewInt(time.Now().UnixNano())
	if template.NotAfter.IsZero() {
		template.NotAfter = time.Now().Add(1000 * time.Hour)
	}
	template.NotBefore = time.Now().Add(-1000 * time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8})...)
	return made{tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, string(text)}
}

// write puts a certificate into a file that a listener uses for both its key and its trust.
func write(t testing.TB, path string, m made) []string {
	t.Helper()
	if err := os.WriteFile(path, []byte(m.pem), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{"ssl.keystore.location=" + path, "ssl.truststore.location=" + path}
}

func TestBrokersTakeTheCommonNameWhereThereIsNoOther(t *testing.T) {
	path := filepath.Join(t.TempDir(), "store.pem")
	for _, row := range []struct {
		names      x509.Certificate
		host, algo string
		ok         bool
	}{
		{x509.Certificate{Subject: pkix.Name{CommonName: "a.example"}}, "a.example", "https", true},
		{x509.Certificate{Subject: pkix.Name{CommonName: "*.example"}}, "a.example", "https", true},
		{x509.Certificate{Subject: pkix.Name{CommonName: "a.example"}}, "b.example", "https", false},
		{x509.Certificate{Subject: pkix.Name{CommonName: "a.example"}}, "b.example", "", true},
		{x509.Certificate{Subject: pkix.Name{CommonName: "a.example"}, DNSNames: []string{"b.example"}}, "a.example", "https", false},
		{x509.Certificate{Subject: pkix.Name{CommonName: "127.0.0.1"}}, "127.0.0.1", "https", false},
		{x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}, "127.0.0.1", "https", true},
	} {
		l := mustOpen(t, append(write(t, path, selfSigned(t, &row.names)), "ssl.endpoint.identification.algorithm="+row.algo)...)
		if _, _, err := connect(t, l.Server(), l.Client(row.host)); (err == nil) != row.ok {
			t.Errorf("%v %v as %s: %v", row.names.Subject, row.names.DNSNames, row.host, err)
		}
	}
}

func TestAChangedStoreIsUsedWithoutARestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "store.pem")
	names := func(cn string, dns ...string) made {
		return selfSigned(t, &x509.Certificate{Subject: pkix.Name{CommonName: cn}, DNSNames: dns})
	}
	l := mustOpen(t, write(t, path, names("a", "a.example"))...)
	first := l.Server()
	l.look()
	if l.Server() != first {
		t.Error("the store was read anew, though nothing has changed")
	}
	write(t, path, names("A ", "a.example", "b.example"))
	l.clock.Advance(lookInterval)
	// The timer's goroutine writes to the log until it re-arms the timer.
	testwait.Until(t, "the new store is used", func() bool { return l.Server() != first && l.clock.Pending() > 0 })
	if _, _, err := connect(t, l.Server(), l.Client("b.example")); err != nil {
		t.Error(err)
	}
	second := l.Server()
	for _, row := range []struct {
		store made
		want  string
	}{
		{names("other", "a.example", "b.example"), "ssl.allow.dn.changes=true to allow this"},
		{names("a", "a.example"), "lacks names of the previous one: b.example; set ssl.allow.san.changes=true to allow this"},
		{made{pem: "nonsense"}, "neither JKS nor PKCS12 nor PEM"},
	} {
		write(t, path, row.store)
		l.log.Reset()
		l.look()
		l.look()
		if strings.Count(l.log.String(), row.want) != 1 || l.Server() != second {
			t.Errorf("%s is not in the log once: %s", row.want, l.log)
		}
		if err := l.Reload(); err == nil || !strings.Contains(err.Error(), row.want) {
			t.Error(err)
		}
	}
	l.cfg.SetDynamic(config.Dynamic{Broker: map[string]string{"listener.name.ssl.ssl.keystore.location": "testdata/keytool.jks"}})
	if err := l.Check(l.cfg.Listener("SSL")); err == nil || !strings.Contains(err.Error(), "configuration listener.name.ssl.ssl.keystore.location: it can't be opened without ssl.keystore.password") {
		t.Error(err)
	}
}

func TestOtherNamesAreTakenIfTheSettingsAllowThem(t *testing.T) {
	path := filepath.Join(t.TempDir(), "store.pem")
	l := mustOpen(t, append(write(t, path, selfSigned(t, &x509.Certificate{Subject: pkix.Name{CommonName: "a"}, DNSNames: []string{"a"}})),
		"ssl.allow.dn.changes=true", "ssl.allow.san.changes=true")...)
	write(t, path, selfSigned(t, &x509.Certificate{Subject: pkix.Name{CommonName: "b"}}))
	if err := l.Reload(); err != nil || l.Server().Certificates[0].Leaf.Subject.CommonName != "b" {
		t.Error(err)
	}
}

func TestExpiredCertificatesWarn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "store.pem")
	l := mustOpen(t, write(t, path, selfSigned(t, &x509.Certificate{NotAfter: time.Now().Add(soon + time.Hour)}))...)
	l.Close() // stops the timer, whose goroutine would log while the test reads
	l.look()
	if l.log.Len() > 0 || l.Expires().Sub(l.clock.Now()) < soon {
		t.Error(l.log, l.Expires())
	}
	for _, want := range []string{"expires soon", "has expired; clients will reject it"} {
		l.clock.Advance(2 * time.Hour)
		l.look()
		l.look()
		if strings.Count(l.log.String(), want) != 1 {
			t.Errorf("%q is not in the log once: %s", want, l.log)
		}
		l.clock.Advance(soon)
	}
}

func TestBadSettingsNameTheirKey(t *testing.T) {
	for _, row := range []struct{ settings, want string }{
		{"", "listener SSL uses TLS and needs a key and certificate: set ssl.keystore.location or ssl.keystore.key"},
		{"ssl.keystore.location=testdata/none", "Invalid value testdata/none for configuration ssl.keystore.location: the file can't be read: no such file or directory"},
		{keytool, "ssl.keystore.location: it can't be opened without ssl.keystore.password"},
		{keytool + " ssl.keystore.password=x", "Invalid value [hidden] for configuration ssl.keystore.password: wrong password for testdata/keytool.p12"},
		{"ssl.keystore.location=testdata/keytool.jks " + pass, "ssl.keystore.location: its key has a different password: set ssl.key.password"},
		{"ssl.keystore.location=testdata/keytool.jks " + pass + " ssl.key.password=x", "configuration ssl.key.password: wrong password for the key in testdata/keytool.jks"},
		{"listener.name.ssl.ssl.keystore.location=testdata/ca.pem", "configuration listener.name.ssl.ssl.keystore.location: it has no private key"},
		{"ssl.keystore.location=testdata/keytool-trust.p12 " + pass, "ssl.keystore.location: it has no private key"},
		{pass, "ssl.keystore.password: ssl.keystore.location is not set"},
		{"ssl.keystore.key=x", "ssl.keystore.key: ssl.keystore.certificate.chain is also required"},
		{"ssl.keystore.certificate.chain=x", "ssl.keystore.certificate.chain: ssl.keystore.key is also required"},
		{keytool + " ssl.keystore.key=x", "ssl.keystore.key: a key is also configured in ssl.keystore.location"},
		{keytool + " " + pass + " ssl.truststore.location=testdata/key.pem", "ssl.truststore.location: it has no certificate"},
		{keytool + " " + pass + " ssl.truststore.location=testdata/none", "ssl.truststore.location: the file can't be read"},
		{keytool + " " + pass + " ssl.truststore.password=x", "ssl.truststore.password: ssl.truststore.location is not set"},
		{keytool + " " + pass + " " + trust + " ssl.truststore.password=x", "ssl.truststore.password: wrong password for"},
		{keytool + " " + pass + " " + trust + " ssl.truststore.certificates=x", "ssl.truststore.certificates: certificates are also configured in"},
		{keytool + " " + pass + " ssl.protocol=TLSv9", "ssl.protocol: it must be TLSv1.3 or TLSv1.2"},
		{keytool + " " + pass + " ssl.enabled.protocols=TLSv9", "ssl.enabled.protocols: TLSv9 is not a TLS version"},
		{keytool + " " + pass + " ssl.enabled.protocols=TLSv1.1", "ssl.enabled.protocols: it must include TLSv1.2 or TLSv1.3"},
		{keytool + " " + pass + " ssl.cipher.suites=TLS_DHE_RSA_WITH_AES_256_GCM_SHA384", "ssl.cipher.suites: none of them can be used"},
		{keytool + " " + pass + " ssl.engine.factory.class=com.example.Mine", "ssl.engine.factory.class: Java classes can't be loaded"},
	} {
		if _, err := open(t, strings.Fields(row.settings)...); err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v, want %s", row.settings, err, row.want)
		}
	}
}

func TestVersionsAndCiphersAreThoseOfJavasNames(t *testing.T) {
	for _, row := range []struct {
		settings string
		min, max uint16
		suites   []uint16
		log      string
	}{
		{"", tls.VersionTLS12, tls.VersionTLS13, nil, ""},
		{"ssl.protocol=TLSv1.2", tls.VersionTLS12, tls.VersionTLS13, nil, ""},
		{"ssl.enabled.protocols=", tls.VersionTLS12, tls.VersionTLS13, nil, ""},
		{"ssl.enabled.protocols=TLSv1.3", tls.VersionTLS13, tls.VersionTLS13, nil, ""},
		{"ssl.enabled.protocols=TLSv1.2,TLSv1.1", tls.VersionTLS12, tls.VersionTLS12, nil, "TLSv1.1 is too old"},
		{"ssl.cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_DHE_RSA_WITH_AES_256_GCM_SHA384", tls.VersionTLS12, tls.VersionTLS12,
			[]uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}, "TLS_DHE_RSA_WITH_AES_256_GCM_SHA384"},
		{"ssl.cipher.suites=TLS_AES_256_GCM_SHA384", tls.VersionTLS13, tls.VersionTLS13, nil, "all 3 TLS 1.3 cipher suites"},
	} {
		l := mustOpen(t, append(strings.Fields(row.settings), keytool, pass)...)
		c := l.Server()
		if c.MinVersion != row.min || c.MaxVersion != row.max || !bytes.Equal(asBytes(c.CipherSuites), asBytes(row.suites)) {
			t.Errorf("%s: %x to %x, %x", row.settings, c.MinVersion, c.MaxVersion, c.CipherSuites)
		}
		if !strings.Contains(l.log.String(), row.log) || row.log == "" && l.log.Len() > 0 {
			t.Errorf("%s: log %s", row.settings, l.log)
		}
	}
}

func asBytes(suites []uint16) []byte {
	var out []byte
	for _, s := range suites {
		out = append(out, byte(s>>8), byte(s))
	}
	return out
}

func TestBrokersMustTrustTheirOwnCertificate(t *testing.T) {
	l := mustOpen(t, keytool, pass, trust)
	l.o.BetweenBrokers = true
	m, err := gather(l.o.View, l.o.Env.FS)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := l.load(l.o.View, m); err != nil {
		t.Error(err)
	}
	m.trust.data = []byte(selfSigned(t, &x509.Certificate{Subject: pkix.Name{CommonName: "another"}}).pem)
	if _, err := l.load(l.o.View, m); err == nil || !strings.Contains(err.Error(), "ssl.truststore.location: inter-broker connections would fail") {
		t.Error(err)
	}
}

// countingKey counts how many signatures are made at the same time.
type countingKey struct {
	crypto.Signer
	now, most atomic.Int32
}

func (k *countingKey) Sign(r io.Reader, digest []byte, o crypto.SignerOpts) ([]byte, error) {
	n := k.now.Add(1)
	defer k.now.Add(-1)
	for most := k.most.Load(); n > most && !k.most.CompareAndSwap(most, n); most = k.most.Load() {
	}
	time.Sleep(time.Millisecond)
	return k.Signer.Sign(r, digest, o)
}

func TestHalfOfTheProcessorsSignAtOnce(t *testing.T) {
	l := mustOpen(t, keytool, pass, trust)
	key := &countingKey{Signer: l.Server().Certificates[0].PrivateKey.(patientKey).Signer}
	server := l.Server().Clone()
	server.Certificates = []tls.Certificate{{Certificate: server.Certificates[0].Certificate, PrivateKey: patient(key)}}
	var all sync.WaitGroup
	for range 4 * cap(signing) {
		all.Go(func() {
			if _, _, err := connect(t, server, l.Client("localhost")); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if most := int(key.most.Load()); most != cap(signing) {
		t.Errorf("%d signatures at once, want %d", most, cap(signing))
	}
}

func TestKeysOfRSAAlsoDecrypt(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, &key.PublicKey, []byte("premaster"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if plain, err := patient(key).(crypto.Decrypter).Decrypt(nil, secret, &rsa.OAEPOptions{Hash: crypto.SHA256}); err != nil || string(plain) != "premaster" {
		t.Error(plain, err)
	}
}

func TestSignaturesWithSHA1AreRefused(t *testing.T) {
	l := mustOpen(t, "ssl.keystore.location=testdata/sha1.pem", "ssl.truststore.location=testdata/sha1-ca.pem", "ssl.endpoint.identification.algorithm=")
	if _, _, err := connect(t, l.Server(), l.Client("localhost")); err == nil || !strings.Contains(err.Error(), "SHA1") {
		t.Error(err)
	}
}
