package clustertest

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	pemcodec "encoding/pem"
	"net/http"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// testCredential is one credential in the forms that Kafka and HTTP clients need.
type testCredential struct {
	mechanism      sasl.Mechanism
	user, password string
	bearer         string
	certificate    *tls.Certificate
	cookies        []*http.Cookie // of a console session, which only the admin port accepts
	kafkaOnly      bool           // HTTP has no form of it
}

func (c testCredential) addTo(r *http.Request) {
	for _, cookie := range c.cookies {
		r.AddCookie(cookie)
	}
	if c.user != "" {
		r.SetBasicAuth(c.user, c.password)
	}
	if c.bearer != "" {
		r.Header.Set("Authorization", "Bearer "+c.bearer)
	}
}

func plainCredential(user, password string) testCredential {
	return testCredential{mechanism: plain.Auth{User: user, Pass: password}.AsMechanism(), user: user, password: password}
}

func scramCredential(m kadm.ScramMechanism, auth scram.Auth) testCredential {
	c := testCredential{mechanism: auth.AsSha512Mechanism(), user: auth.User, password: auth.Pass}
	if m == kadm.ScramSha256 {
		c.mechanism = auth.AsSha256Mechanism()
	}
	return c
}

func tokenCredential(id string, hmac []byte) testCredential {
	return scramCredential(kadm.ScramSha512, scram.Auth{User: id, Pass: base64.StdEncoding.EncodeToString(hmac), IsToken: true})
}

func failOn(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// testAuthority signs client certificates and OAuth tokens.
type testAuthority struct {
	t    *testing.T
	key  ed25519.PrivateKey
	root *x509.Certificate
}

func newTestAuthority(t *testing.T) testAuthority {
	public, key, err := ed25519.GenerateKey(nil)
	failOn(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: rand.Text()}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(48 * time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	failOn(t, err)
	root, err := x509.ParseCertificate(der)
	failOn(t, err)
	return testAuthority{t, key, root}
}

func (a testAuthority) pem() string {
	return string(pemcodec.EncodeToMemory(&pemcodec.Block{Type: "CERTIFICATE", Bytes: a.root.Raw}))
}

func (a testAuthority) certificate(user string, expires time.Time) testCredential {
	template := &x509.Certificate{Subject: pkix.Name{CommonName: user}, NotBefore: a.root.NotBefore, NotAfter: expires}
	der, err := x509.CreateCertificate(rand.Reader, template, a.root, a.key.Public(), a.key)
	failOn(a.t, err)
	return testCredential{certificate: &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: a.key}}
}

func (a testAuthority) token(user string, expires time.Time) testCredential {
	return a.sign(claims{"sub": user, "exp": expires.Unix(), "iat": time.Now().Unix(), "aud": "kafka", "iss": "test"})
}

func (a testAuthority) sign(all claims) testCredential {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: a.key}, nil)
	failOn(a.t, err)
	payload, err := json.Marshal(all)
	failOn(a.t, err)
	signed, err := signer.Sign(payload)
	failOn(a.t, err)
	text, err := signed.CompactSerialize()
	failOn(a.t, err)
	return testCredential{mechanism: oauth.Auth{Token: text}.AsMechanism(), bearer: text}
}

func keySetOf(t *testing.T, authorities ...testAuthority) []byte {
	var set jose.JSONWebKeySet
	for _, a := range authorities {
		set.Keys = append(set.Keys, jose.JSONWebKey{Key: a.key.Public()})
	}
	text, err := json.Marshal(set)
	failOn(t, err)
	return text
}
