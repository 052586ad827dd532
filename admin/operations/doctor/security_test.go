package doctor

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// authority creates a CA in its own directory, and issues a certificate for hosts. It returns both file names.
func authority(t *testing.T, name string, hosts ...string) (ca, cert string) {
	t.Helper()
	o := cli.CertOptions{Dir: t.TempDir(), Name: name, Days: 10, Password: "changeit", Now: time.Now()}
	if _, err := cli.CreateAuthority(o); err != nil {
		t.Fatal(err)
	}
	o.Name, o.Hosts = "broker", hosts
	if _, err := cli.CreateCertificate(o); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(o.Dir, "ca.pem"), filepath.Join(o.Dir, "broker.pem")
}

// server returns a broker's TLS configuration from a file with a certificate and its key.
func server(t *testing.T, file string) *tls.Config {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}}
}

// trusting requires a client certificate signed by ca.
func trusting(t *testing.T, config *tls.Config, ca string) *tls.Config {
	t.Helper()
	text, err := os.ReadFile(ca)
	if err != nil {
		t.Fatal(err)
	}
	config.ClientAuth, config.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
	config.ClientCAs.AppendCertsFromPEM(text)
	return config
}

func TestAClientWithTheRightSettingsHasNoProblem(t *testing.T) {
	ca, cert := authority(t, "ours", "127.0.0.1")
	c := cluster(t, kfake.TLS(trusting(t, server(t, cert), ca)), kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-512", "alice", "secret"))
	o := world{}.options(c.ListenAddrs()...)
	o.TLS = operations.TLS{CA: ca, Cert: cert, Key: cert}
	o.SASL = operations.SASL{Mechanism: "SCRAM-SHA-512", User: "alice", Password: "secret"}
	r := examine(t, o)
	finds(t, r, OK, "the broker's certificate is valid until")
	finds(t, r, OK, "the user alice authenticated with SCRAM-SHA-512")
	finds(t, r, OK, "broker 0 of this cluster answers there")
	if !r.Healthy() || r.Warnings > 0 {
		t.Errorf("%s", table(r))
	}
}

func TestTheReasonOfAFailedHandshakeIsNamed(t *testing.T) {
	ca, cert := authority(t, "ours", "127.0.0.1")
	otherCA, otherCert := authority(t, "other", "127.0.0.1")
	_, impostor := authority(t, "ours", "127.0.0.1")
	good := cluster(t, kfake.TLS(server(t, cert))).ListenAddrs()[0]
	strict := func(maxVersion uint16) string {
		config := trusting(t, server(t, cert), ca)
		config.MaxVersion = maxVersion
		return cluster(t, kfake.TLS(config)).ListenAddrs()[0]
	}
	old := server(t, cert)
	old.MinVersion, old.MaxVersion = tls.VersionTLS10, tls.VersionTLS11
	days := func(n int) time.Time { return time.Now().AddDate(0, 0, n) }
	for name, c := range map[string]struct {
		at     string
		client operations.TLS
		now    time.Time
		words  []string
	}{
		"another authority":        {good, operations.TLS{CA: otherCA}, time.Time{}, []string{"does not trust its certificate", "untrusted CA", "--tls-ca"}},
		"the system's authorities": {good, operations.TLS{Enabled: true}, time.Time{}, []string{"does not trust its certificate", "untrusted CA"}},
		"expired":                  {good, operations.TLS{CA: ca}, days(20), []string{"the broker's certificate expired at"}},
		"not valid yet":            {good, operations.TLS{CA: ca}, days(-2), []string{"the broker's certificate is valid only from"}},
		"another name":             {good, operations.TLS{CA: ca, ServerName: "kafka.test"}, time.Time{}, []string{"the broker's certificate is for 127.0.0.1", "kafka.test"}},
		"no certificate, TLS 1.2":  {strict(tls.VersionTLS12), operations.TLS{CA: ca}, time.Time{}, []string{"requires a client certificate", "keystore"}},
		"no certificate, TLS 1.3":  {strict(tls.VersionTLS13), operations.TLS{CA: ca}, time.Time{}, []string{"requires a client certificate", "keystore"}},
		"another's certificate":    {strict(0), operations.TLS{CA: ca, Cert: otherCert, Key: otherCert}, time.Time{}, []string{"does not match", "truststore"}},
		"an impostor's":            {strict(0), operations.TLS{CA: ca, Cert: impostor, Key: impostor}, time.Time{}, []string{"does not accept the client's certificate", "unknown certificate authority"}},
		"old versions":             {cluster(t, kfake.TLS(old)).ListenAddrs()[0], operations.TLS{CA: ca}, time.Time{}, []string{"no version of TLS in common"}},
		"a client for plaintext":   {good, operations.TLS{}, time.Time{}, []string{"uses TLS, but the client is configured for plaintext", "security.protocol=SSL"}},
		"a listener without TLS":   {saslListener(t, codeIllegalState, nil, ""), operations.TLS{CA: ca}, time.Time{}, []string{"configured for TLS, but this listener uses plaintext", "security.protocol=PLAINTEXT"}},
	} {
		t.Run(name, func(t *testing.T) {
			o := world{now: c.now}.options(c.at)
			o.TLS = c.client
			r := examine(t, o)
			finds(t, r, Problem, c.words...)
			if r.Problems > 2 { // at the bootstrap address, and at the advertised one
				t.Errorf("more than one reason:\n%s", table(r))
			}
		})
	}
}

func TestAClientThatVerifiesNothingIsOnlyWarned(t *testing.T) {
	_, cert := authority(t, "ours", "kafka.test")
	o := world{}.options(cluster(t, kfake.TLS(server(t, cert))).ListenAddrs()...)
	o.TLS = operations.TLS{Insecure: true}
	r := examine(t, o)
	finds(t, r, Warning, "the broker's certificate is for kafka.test")
	finds(t, r, Warning, "does not trust its certificate")
	if !r.Healthy() {
		t.Errorf("%s", table(r))
	}
}

// saslListener acts like a Kafka SASL listener that rejects authentication, with the given handshake error code and error message.
func saslListener(t *testing.T, handshake int16, mechanisms []string, errorMessage string) string {
	return listen(t, func(c net.Conn) {
		for {
			key, version, correlation, err := readRequest(c)
			if err != nil {
				return
			}
			switch key {
			case keyVersions:
				resp := kmsg.NewPtrApiVersionsResponse()
				resp.Version = version
				for k := range int16(keyAuthenticate + 1) {
					maxVersion := kmsg.RequestForKey(k).MaxVersion()
					if k == keyAuthenticate {
						maxVersion = 1 // the last one whose header has no tags
					}
					resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: k, MaxVersion: maxVersion})
				}
				writeResponse(c, correlation, resp)
			case keySASLHandshake:
				resp := kmsg.NewPtrSASLHandshakeResponse()
				resp.ErrorCode, resp.SupportedMechanisms = handshake, mechanisms
				writeResponse(c, correlation, resp)
			case keyAuthenticate:
				resp := kmsg.NewPtrSASLAuthenticateResponse()
				resp.Version, resp.ErrorCode, resp.ErrorMessage = version, 58, &errorMessage
				writeResponse(c, correlation, resp)
			default:
				return
			}
		}
	})
}

func TestTheReasonOfAFailedLoginIsNamed(t *testing.T) {
	both := []string{"PLAIN", "SCRAM-SHA-512"}
	fake := cluster(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", "alice", "secret")).ListenAddrs()[0]
	alice := func(mechanism string) operations.SASL {
		return operations.SASL{Mechanism: mechanism, User: "alice", Password: "wrong"}
	}
	for name, c := range map[string]struct {
		at     string
		client operations.SASL
		words  []string
	}{
		"another mechanism":   {saslListener(t, 33, both, ""), alice("SCRAM-SHA-256"), []string{"SCRAM-SHA-256 is not enabled; enabled mechanisms: PLAIN, SCRAM-SHA-512", "sasl.mechanism"}},
		"wrong password":      {saslListener(t, 0, both, "Authentication failed: Invalid username or password"), alice("PLAIN"), []string{"authentication failed for the user alice with PLAIN: Authentication failed", "the password is wrong"}},
		"closed without word": {fake, alice("PLAIN"), []string{"authentication failed for the user alice with PLAIN: closed the connection"}},
		"wrong SCRAM":         {saslListener(t, 0, both, "no"), alice("SCRAM-SHA-512"), []string{"with SCRAM-SHA-512: no", "no credential for this mechanism"}},
		"token":               {saslListener(t, 0, both, "expired"), operations.SASL{Mechanism: "OAUTHBEARER", Password: "x"}, []string{"authentication failed for the client with OAUTHBEARER: expired", "token has expired"}},
		"no login there":      {saslListener(t, codeIllegalState, nil, ""), alice("PLAIN"), []string{"but this listener is not", "security.protocol=PLAINTEXT"}},
		"no credentials":      {fake, operations.SASL{}, []string{"requires SASL authentication", "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512", "security.protocol=SASL_PLAINTEXT"}},
	} {
		t.Run(name, func(t *testing.T) {
			o := world{}.options(c.at)
			o.SASL = c.client
			finds(t, examine(t, o), Problem, c.words...)
		})
	}
}

func TestPasswordIsNotSentToUntrustedServer(t *testing.T) {
	ca, cert := authority(t, "ours", "127.0.0.1")
	otherCA, _ := authority(t, "other")
	c := cluster(t, kfake.TLS(server(t, cert)), kfake.EnableSASL(), kfake.Superuser("PLAIN", "alice", "secret"))
	c.ControlKey(keyAuthenticate, func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		t.Error("the password was sent")
		return nil, nil, false
	})
	secured, plain := c.ListenAddrs()[0], saslListener(t, 0, []string{"PLAIN"}, "the password was sent")
	for name, o := range map[string]struct {
		at     string
		client operations.TLS
	}{
		"another authority":         {secured, operations.TLS{CA: otherCA}},
		"another name":              {secured, operations.TLS{CA: ca, ServerName: "kafka.test"}},
		"TLS nobody asked for":      {secured, operations.TLS{}},
		"plaintext in place of TLS": {plain, operations.TLS{CA: ca}},
	} {
		t.Run(name, func(t *testing.T) {
			options := world{}.options(o.at)
			options.TLS, options.SASL = o.client, operations.SASL{User: "alice", Password: "secret"}
			if out := table(examine(t, options)); !strings.Contains(out, "was not attempted") || strings.Contains(out, "the password was sent") {
				t.Error(out)
			}
		})
	}
}

func TestInvalidSettingsAreErrors(t *testing.T) {
	for _, o := range []Options{{TLS: operations.TLS{CA: "/does/not/exist"}}, {SASL: operations.SASL{User: "alice"}}} {
		o.Bootstrap = []string{"127.0.0.1:1"}
		if _, err := Run(t.Context(), o); err == nil {
			t.Errorf("%+v: no error", o)
		}
	}
}
