package certs

import (
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
)

// Options say whose TLS it is. All are required but the booleans.
type Options struct {
	Listener string // its name, for messages
	View     config.View
	Env      env.Env
	Logger   *slog.Logger
	// SASL: clients log in over TLS. They are asked for certificates only if ssl.client.auth is set for this listener alone, as in Kafka.
	SASL bool
	// BetweenBrokers: the brokers use this listener among themselves, so each must trust the certificates of the others. As these are made in the
	// same way, its own is a test.
	BetweenBrokers bool
	// Clients: the listener serves clients, so ssl.client.ca.certificates applies.
	Clients bool
}

// TLS is the key, the certificates and the trust of one listener. It looks for changes of the files every ten seconds. New connections use
// the new store; those that exist stay as they are.
type TLS struct {
	o       Options
	current atomic.Pointer[loaded]

	mu     sync.Mutex // held while stores are read
	failed [sha256.Size]byte
	timer  env.Timer
	closed bool
}

// loaded is what was made of one state of the stores and settings. It never changes.
type loaded struct {
	sum    [sha256.Size]byte
	server *tls.Config
	client *tls.Config // without the name of the server
	own    []*x509.Certificate
	told   atomic.Int32 // what tellExpiry has said

	clientCA *x509.CertPool // nil if the listener has none
}

// lookInterval is how often the files are read. They are small, and their times and sizes can be the same after a change.
const lookInterval = 10 * time.Second

// Open reads the stores and settings of a listener.
func Open(o Options) (*TLS, error) {
	t := &TLS{o: o}
	m, err := gather(o.View, o.Env.FS)
	if err != nil {
		return nil, err
	}
	next, err := t.load(o.View, m)
	if err != nil {
		return nil, err
	}
	t.current.Store(next)
	t.tellExpiry(next)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = o.Env.Clock.AfterFunc(lookInterval, t.look)
	return t, nil
}

// Close ends the search for changes.
func (t *TLS) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	t.timer.Stop()
}

// Server returns the configuration for the next connection that is accepted. It must not be changed.
func (t *TLS) Server() *tls.Config { return t.current.Load().server }

// Client returns the configuration for a connection to the same listener of another broker.
func (t *TLS) Client(host string) *tls.Config {
	l := t.current.Load()
	c := l.client.Clone()
	c.ServerName = host
	c.VerifyConnection = func(s tls.ConnectionState) error { return verifyServer(l.client, s, host, t.o.View) }
	return c
}

// Expires returns when the first certificate of the listener ends.
func (t *TLS) Expires() time.Time {
	var first time.Time
	for _, c := range t.current.Load().own {
		if first.IsZero() || c.NotAfter.Before(first) {
			first = c.NotAfter
		}
	}
	return first
}

// look is called by the timer.
func (t *TLS) look() {
	_ = t.reload(false) // the log has the error
	t.tellExpiry(t.current.Load())
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.timer.Reset(lookInterval)
	}
}

// Reload reads the stores now. After an error the old ones stay in use.
func (t *TLS) Reload() error { return t.reload(true) }

// reload tells the same error only once, unless somebody asked.
func (t *TLS) reload(asked bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	m, err := gather(t.o.View, t.o.Env.FS)
	sum := m.sum()
	if err != nil {
		sum = sha256.Sum256([]byte(err.Error()))
	} else if sum == t.current.Load().sum {
		t.failed = [sha256.Size]byte{}
		return nil
	}
	if sum == t.failed && !asked {
		return nil
	}
	var next *loaded
	if err == nil {
		next, err = t.successor(t.o.View, m)
	}
	if err != nil {
		t.failed = sum
		t.o.Logger.Error("cannot reload the listener's certificate, keeping the previous one", "listener", t.o.Listener, "error", err)
		return err
	}
	t.current.Store(next)
	t.o.Logger.Info("listener certificate reloaded", "listener", t.o.Listener, "subject", next.own[0].Subject.String(),
		"expires", next.own[0].NotAfter)
	return nil
}

// Check returns an error if the listener could not go on with other settings.
func (t *TLS) Check(v config.View) error {
	m, err := gather(v, t.o.Env.FS)
	if err != nil || m.sum() == t.current.Load().sum {
		return err
	}
	_, err = t.successor(v, m)
	return err
}

// successor is load with the rules for a listener that has a certificate already.
func (t *TLS) successor(v config.View, m material) (*loaded, error) {
	next, err := t.load(v, m)
	if err == nil {
		err = mayReplace(t.current.Load().own, next.own, v)
	}
	return next, err
}

// load makes the configurations for the two sides of a connection.
func (t *TLS) load(v config.View, m material) (*loaded, error) {
	if class := v.String("ssl.engine.factory.class"); class != "" {
		return nil, v.Error("ssl.engine.factory.class", "Java classes can't be loaded")
	}
	if m.keys == nil {
		const location = "ssl.keystore.location"
		return nil, &config.Error{Key: location, Text: fmt.Sprintf("listener %s uses TLS and needs a key and certificate: set %s or %s",
			t.o.Listener, location, "ssl.keystore.key")}
	}
	offered, err := readOffer(v)
	if err != nil {
		return nil, err
	}
	c := &tls.Config{MinVersion: offered.min, MaxVersion: offered.max, CipherSuites: offered.suites, Time: t.o.Env.Clock.Now}
	c.DynamicRecordSizingDisabled = true // small records are for browsers, which show half a page; requests are read as a whole
	l := &loaded{sum: m.sum()}
	if c.Certificates, l.own, err = readKeys(v, m.keys); err != nil {
		return nil, err
	}
	trustProperty := "ssl.truststore.location"
	if m.trust != nil {
		trustProperty = m.trust.location
		if c.RootCAs, err = readTrust(v, m.trust); err != nil {
			return nil, err
		}
	}
	l.client = c.Clone()
	l.client.InsecureSkipVerify = true // Client adds a check that takes old certificates, too
	l.server = c
	l.server.ClientCAs, l.server.RootCAs, l.server.ClientAuth = c.RootCAs, nil, t.clientAuth(v)
	if t.o.BetweenBrokers {
		if err := trustsItself(l); err != nil {
			return nil, v.Error(trustProperty, "inter-broker connections would fail, because the trust store does not trust this broker's own certificate: "+err.Error())
		}
	}
	for _, note := range offered.notes {
		t.o.Logger.Warn(note, "listener", t.o.Listener)
	}
	return l, t.addClientCA(l, m.clientCA)
}

func (t *TLS) clientAuth(v config.View) tls.ClientAuthType {
	const property = "ssl.client.auth"
	if t.o.SASL && !v.Own(property) {
		return tls.NoClientCert
	}
	switch v.String(property) {
	case "required":
		return tls.RequireAndVerifyClientCert
	case "requested":
		return tls.VerifyClientCertIfGiven
	}
	return tls.NoClientCert
}

func readKeys(v config.View, from *source) ([]tls.Certificate, []*x509.Certificate, error) {
	s, err := from.read(v)
	if err != nil {
		return nil, nil, err
	}
	if len(s.keys) == 0 {
		return nil, nil, v.Error(from.location, "it has no private key")
	}
	var certificates []tls.Certificate
	var own []*x509.Certificate
	for _, k := range s.keys {
		if !fits(k.key, k.chain[0]) {
			return nil, nil, v.Error(from.location, fmt.Sprintf("the key does not match the certificate of %v", k.chain[0].Subject))
		}
		c := tls.Certificate{PrivateKey: patient(k.key.(crypto.Signer)), Leaf: k.chain[0]}
		for _, link := range k.chain {
			c.Certificate = append(c.Certificate, link.Raw)
		}
		certificates, own = append(certificates, c), append(own, k.chain[0])
	}
	return certificates, own, nil
}

func readTrust(v config.View, from *source) (*x509.CertPool, error) {
	s, err := from.read(v)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	trusted := s.trust()
	for _, c := range trusted {
		pool.AddCert(c)
	}
	if len(trusted) == 0 {
		return nil, v.Error(from.location, "it has no certificate")
	}
	return pool, nil
}

// Trust returns the configuration of a client that trusts what a trust store has. It is nil if none is set.
func Trust(v config.View, files env.FS) (*tls.Config, error) {
	from, err := gatherTrust(v, files)
	if err != nil || from == nil {
		return nil, err
	}
	pool, err := readTrust(v, from)
	return &tls.Config{RootCAs: pool}, err
}
