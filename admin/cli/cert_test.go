package cli

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"software.sslmate.com/src/go-pkcs12"
)

func TestCertificatesAreSignedByTheAuthorityInTheSameFolder(t *testing.T) {
	o := CertOptions{Dir: filepath.Join(t.TempDir(), "new"), Name: "My CA", Days: 10, Password: "pw", Now: time.Now()}
	broker := o
	broker.Name, broker.Hosts = "broker1", []string{"a.example.com", "10.0.0.1"}
	if _, err := CreateCertificate(broker); err == nil || !strings.Contains(err.Error(), "cert create-ca") {
		t.Errorf("without an authority: %v", err)
	}
	ca, err := CreateAuthority(o)
	if err != nil {
		t.Fatal(err)
	}
	made, err := CreateCertificate(broker)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(made.Files[0].Path, made.Files[0].Path)
	if err != nil || len(pair.Certificate) != 2 {
		t.Fatal(len(pair.Certificate), err)
	}
	read := func(f CertFile) []byte {
		data, err := os.ReadFile(f.Path)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(read(ca.Files[1])) {
		t.Error("the trust store has no certificate")
	}
	for _, host := range broker.Hosts {
		for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
			if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host, KeyUsages: []x509.ExtKeyUsage{usage}}); err != nil {
				t.Error(err)
			}
		}
	}
	if _, leaf, chain, err := pkcs12.DecodeChain(read(made.Files[1]), "pw"); err != nil || !leaf.Equal(pair.Leaf) || len(chain) != 1 {
		t.Error(err)
	}
	if trusted, err := pkcs12.DecodeTrustStore(read(ca.Files[2]), "pw"); err != nil || !trusted[0].Equal(mustParse(t, pair.Certificate[1])) {
		t.Error(err)
	}
	if s := strings.Join(made.Settings, " "); !strings.Contains(s, "ssl.truststore.location="+ca.Files[1].Path) {
		t.Error(s)
	}
}

func mustParse(t *testing.T, der []byte) *x509.Certificate {
	t.Helper()
	c, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestKeysAreNotOverwrittenByDefault(t *testing.T) {
	o := CertOptions{Dir: t.TempDir(), Name: "CA", Days: 10, Password: "pw", Now: time.Now()}
	if _, err := CreateAuthority(o); err != nil {
		t.Fatal(err)
	}
	if _, err := CreateAuthority(o); err == nil {
		t.Error("the key of an authority was replaced")
	}
	o.Name = "a"
	if _, err := CreateCertificate(o); err != nil {
		t.Fatal(err)
	}
	if _, err := CreateCertificate(o); err == nil || !strings.Contains(err.Error(), "--replace") {
		t.Error(err)
	}
	o.Replace = true
	made, err := CreateCertificate(o)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range made.Files {
		if info, err := os.Stat(f.Path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v %v", f.Path, info, err)
		}
	}
	for _, name := range []string{"ca", "../a", ""} {
		o.Name = name
		if _, err := CreateCertificate(o); err == nil {
			t.Errorf("a certificate is called %q", name)
		}
	}
}
