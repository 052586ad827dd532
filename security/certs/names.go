package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/config"
)

// verifyServer checks the certificate that another broker has shown. Like Java, and unlike Go, it takes the common name for the name of the
// server if the certificate has no other names.
func verifyServer(c *tls.Config, s tls.ConnectionState, host string, v config.View) error {
	if len(s.PeerCertificates) == 0 {
		return errors.New("the broker presented no certificate")
	}
	if err := verifyChain(c, s.PeerCertificates, x509.ExtKeyUsageServerAuth); err != nil {
		return err
	}
	return verifyHost(s.PeerCertificates[0], host, v)
}

// MatchesHost reports whether one of the listener's certificates is valid for host. It is true if the listener disables that verification.
func (t *TLS) MatchesHost(host string) bool {
	return slices.ContainsFunc(t.current.Load().own, func(leaf *x509.Certificate) bool { return verifyHost(leaf, host, t.o.View) == nil })
}

func verifyHost(leaf *x509.Certificate, host string, v config.View) error {
	if v.String("ssl.endpoint.identification.algorithm") == "" {
		return nil
	}
	if len(leaf.DNSNames) == 0 && len(leaf.IPAddresses) == 0 {
		leaf = &x509.Certificate{DNSNames: []string{leaf.Subject.CommonName}}
	}
	return leaf.VerifyHostname(host)
}

func verifyChain(c *tls.Config, chain []*x509.Certificate, usage x509.ExtKeyUsage) error {
	o := x509.VerifyOptions{Roots: c.RootCAs, CurrentTime: c.Time(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{usage}}
	for _, link := range chain[1:] {
		o.Intermediates.AddCert(link)
	}
	_, err := chain[0].Verify(o)
	return err
}

// trustsItself returns an error if another broker with the same settings could not connect to this one. Its own certificate stands for the
// other's.
func trustsItself(l *loaded) error {
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	if l.server.ClientAuth != tls.NoClientCert {
		usages = append(usages, x509.ExtKeyUsageClientAuth)
	}
	for _, c := range l.client.Certificates {
		chain := []*x509.Certificate{c.Leaf}
		for _, der := range c.Certificate[1:] {
			link, err := x509.ParseCertificate(der)
			if err != nil {
				return err
			}
			chain = append(chain, link)
		}
		for _, usage := range usages {
			if err := verifyChain(l.client, chain, usage); err != nil {
				return err
			}
		}
	}
	return nil
}

// mayReplace returns an error if the certificates of a running listener have other names than the ones before, and the settings don't allow
// that. Clients would stop to trust the broker, or other brokers to know it.
func mayReplace(old, next []*x509.Certificate, v config.View) error {
	const names, others = "ssl.allow.dn.changes", "ssl.allow.san.changes"
	if len(old) != len(next) && !(v.Bool(names) && v.Bool(others)) {
		return fmt.Errorf("the number of keys in the store changed from %d to %d; set %s and %s to allow this", len(old), len(next), names, others)
	}
	for i, c := range next[:min(len(old), len(next))] {
		if !v.Bool(names) && !sameSubject(old[i].RawSubject, c.RawSubject) {
			return fmt.Errorf("the new certificate is for %v, but the previous one was for %v; set %s=true to allow this", c.Subject, old[i].Subject, names)
		}
		if missing := missingNames(old[i], c); len(missing) > 0 && !v.Bool(others) {
			return fmt.Errorf("the new certificate lacks names of the previous one: %s; set %s=true to allow this", strings.Join(missing, ", "), others)
		}
	}
	return nil
}

// sameSubject compares names as Java does: capital letters and spaces at the ends don't matter.
func sameSubject(a, b []byte) bool {
	var x, y pkix.RDNSequence
	if _, err := asn1.Unmarshal(a, &x); err != nil {
		return bytes.Equal(a, b)
	}
	if _, err := asn1.Unmarshal(b, &y); err != nil {
		return false
	}
	same := func(a, b pkix.AttributeTypeAndValue) bool {
		return a.Type.Equal(b.Type) && strings.EqualFold(strings.TrimSpace(fmt.Sprint(a.Value)), strings.TrimSpace(fmt.Sprint(b.Value)))
	}
	return slices.EqualFunc(x, y, func(a, b pkix.RelativeDistinguishedNameSET) bool { return slices.EqualFunc(a, b, same) })
}

// missingNames are the alternative names that only the old certificate has.
func missingNames(old, next *x509.Certificate) []string {
	names := func(c *x509.Certificate) []string {
		all := slices.Concat(c.DNSNames, c.EmailAddresses)
		for _, ip := range c.IPAddresses {
			all = append(all, ip.String())
		}
		for _, u := range c.URIs {
			all = append(all, u.String())
		}
		return all
	}
	return slices.DeleteFunc(names(old), func(name string) bool { return slices.Contains(names(next), name) })
}

// What the log was told of a certificate's end.
const (
	expiresSoon int32 = iota + 1
	expired
)

// soon is how long before its end a certificate is worth a warning.
const soon = 14 * 24 * time.Hour

// tellExpiry warns once when a certificate is about to end, and once when it has.
func (t *TLS) tellExpiry(l *loaded) {
	end, now := t.Expires(), t.o.Env.Clock.Now()
	switch {
	case !end.After(now) && l.told.Swap(expired) != expired:
		t.o.Logger.Warn("the listener's certificate has expired; clients will reject it", "listener", t.o.Listener, "expired", end)
	case end.After(now) && end.Before(now.Add(soon)) && l.told.Swap(expiresSoon) != expiresSoon:
		t.o.Logger.Warn("the listener's certificate expires soon", "listener", t.o.Listener, "expires", end)
	}
}
