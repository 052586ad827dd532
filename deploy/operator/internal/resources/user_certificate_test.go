package resources

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/streambus/streambus/deploy/operator/internal/clientca"
)

const day = 24 * time.Hour

var tlsReader = userWith("type: tls", readOrders)

// newTLSFixture has a broker with a second listener for mutual TLS, and the topic orders.
func newTLSFixture(t *testing.T) *fixture {
	t.Parallel()
	own, file := clientca.Data{}, filepath.Join(t.TempDir(), "node.pem")
	check(clientca.Generate(own, "node", time.Now()))
	check(os.WriteFile(file, slices.Concat(own["ca.key"], own["ca.crt"]), 0o600))
	f := newFixture(t, startBroker(t, true, "listeners=SASL_PLAINTEXT://$ADDRESS,SSL://$SSL", "inter.broker.listener.name=SASL_PLAINTEXT",
		"sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512", "ssl.client.auth=required", "ssl.keystore.location="+file, "ssl.truststore.location="+file))
	f.createTopic("orders", 1, nil)
	return f
}

func clientTLS(data clientca.Data) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{must(tls.X509KeyPair(data["user.crt"], data["user.key"]))}, InsecureSkipVerify: true}
}

// awaitLogin waits, because the broker loads a new CA in the background.
func (f *fixture) awaitLogin(what string, data clientca.Data, accepted bool) {
	f.Helper()
	eventually(f.T, what, func() bool {
		c := must(kgo.NewClient(kgo.SeedBrokers(f.mutualTLS), kgo.DialTLSConfig(clientTLS(data)), kgo.RequestRetries(0)))
		defer c.Close()
		if _, err := kmsg.NewPtrMetadataRequest().RequestWith(f.Context(), c); err != nil {
			return !accepted && strings.Contains(err.Error(), "certificate")
		}
		return accepted && f.rights(c, "orders") == "[READ DESCRIBE]"
	})
}

func (f *fixture) certificate(name string) *x509.Certificate {
	return clientca.Current(f.secret(name).Data, name)
}

func TestCertificateIsIssuedRenewedAndRevoked(t *testing.T) {
	f := newTLSFixture(t)
	f.clockOffset = -340 * day
	req := f.apply(ownUser, "app", tlsReader, "Ready")
	f.expectNoWrites(req)
	first := f.secret("app").Data
	f.awaitLogin("the first certificate", first, true)

	f.clockOffset = -day
	f.expect(req, "Ready")
	f.expectNoWrites(req)
	renewed := f.secret("app").Data
	_, stored, err := pkcs12.Decode(renewed["user.p12"], string(first["user.password"]))
	check(err)
	equal(f, "renewed key store", stored.Equal(f.certificate("app")) && time.Until(stored.NotAfter) > 360*day, true)
	f.awaitLogin("the renewed certificate", renewed, true)
	f.awaitLogin("the first certificate after the renewal", first, true)

	edited := f.secret("app")
	edited.Data["user.password"] = []byte("edited")
	check(f.api.Update(f.Context(), edited))
	f.expect(req, "Ready")
	_, repacked, err := pkcs12.Decode(f.secret("app").Data["user.p12"], "edited")
	equal(f, "key store with an edited password", err == nil && repacked.Equal(stored), true)

	f.clockOffset = -time.Hour
	check(f.api.Delete(f.Context(), f.secret("app")))
	f.expect(req, "Ready")
	replaced := f.secret("app").Data
	f.awaitLogin("the new Secret", replaced, true)
	f.awaitLogin("the rejection of the deleted Secret", renewed, false)

	conn := must(tls.Dial("tcp", f.mutualTLS, clientTLS(replaced)))
	defer conn.Close()
	must(conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1)))
	must(conn.Read(make([]byte, 1)))
	f.clockOffset = 0
	f.delete(req)
	check(conn.SetDeadline(time.Now().Add(testTimeout)))
	_, err = io.ReadAll(conn)
	equal(f, "the connection stays open", errors.Is(err, os.ErrDeadlineExceeded), false)
	f.awaitLogin("the rejection of the deleted user", replaced, false)

	f.apply(ownUser, "app", tlsReader, "Ready")
	f.awaitLogin("the next user with this name", f.secret("app").Data, true)
	f.awaitLogin("the rejection of its predecessor", replaced, false)
}

func TestExternalUserRevivesNoRevokedCertificate(t *testing.T) {
	f := newTLSFixture(t)
	external := userWith("type: tls-external", readOrders)
	for _, name := range []string{"plain", "secret-lost", "adopted"} {
		f.clockOffset = -3 * day
		req := f.apply(ownUser, name, tlsReader, "Ready")
		revoked := f.secret(name).Data
		f.awaitLogin("the first certificate", revoked, true)
		switch name {
		case "secret-lost":
			check(f.api.Delete(f.Context(), f.secret(name)))
		case "adopted": // as for a Secret from Strimzi
			must(f.admin.AlterBrokerConfigs(f.Context(), []kadm.AlterConfig{{Name: clientCAUserPrefix + name, Value: new("0")}}))
		}
		f.delete(req)
		f.restart()

		f.clockOffset = -day
		own := clientca.Data{}
		ca := must(clientca.Open(f.secret("streambus-users-ca").Data, time.Now()))
		check(ca.Issue(own, name, time.Now().Add(-2*day), time.Now().Add(day)))
		for range 2 { // deleting the external user neither revokes its certificate permanently, nor forgets the revocation
			f.apply(ownUser, name, external, "Ready")
			f.expectNoWrites(req)
			f.awaitLogin("the external certificate", own, true)
			f.awaitLogin("the rejection of the revoked certificate", revoked, false)
			f.delete(req)
			f.awaitLogin("the rejection of the deleted user", own, false)
		}
	}
}

func TestStrimzisCAIsAdoptedAndRenewed(t *testing.T) {
	f := newTLSFixture(t)
	strimzi, created := clientca.Data{}, time.Now().Add(-3640*day)
	check(clientca.Generate(strimzi, "clients-ca v0", created))
	f.createSecret(metav1.ObjectMeta{Name: "my-cluster-clients-ca"}, "ca.key", string(strimzi["ca.key"]))
	f.createSecret(metav1.ObjectMeta{Name: "my-cluster-clients-ca-cert"}, "ca.crt", string(strimzi["ca.crt"]))
	issue := func(name string, age time.Duration) clientca.Data {
		data := clientca.Data{}
		check(must(clientca.Open(strimzi, created)).Issue(data, name, time.Now().Add(-age), time.Now().Add(100*day)))
		return data
	}
	moved := issue("app", day)
	labels := map[string]string{strimziKindLabel: userKind, strimziClusterLabel: "my-cluster"}
	check(f.api.Create(f.Context(), &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "kafka", Name: "app", Labels: labels}, Data: moved}))
	req := f.apply(strimziUser, "app", tlsReader, "Ready")
	f.apply(strimziUser, "external", userWith("type: tls-external", readOrders), "Ready")
	f.expectNoWrites(req)
	f.secretReads.Store(0)
	must(f.reconcilers[userKind].Reconcile(f.Context(), req))
	equal(f, "Secrets that a resync reads", f.secretReads.Load(), 1)
	equal(f, "certificate", string(f.secret("app").Data["user.crt"]), string(moved["user.crt"]))
	equal(f, "the CA was renewed", time.Until(must(clientca.Open(f.secret("streambus-users-ca").Data, created)).Expires()) > 365*day, true)
	f.awaitLogin("the moved certificate", moved, true)
	f.awaitLogin("its predecessor", issue("app", 2*day), true)
	f.awaitLogin("an external certificate", issue("external", day), true)
	f.awaitLogin("the rejection of a user that Strimzi has deleted", issue("deleted", day), false)

	for _, name := range []string{"my-cluster-clients-ca", "my-cluster-clients-ca-cert"} {
		check(f.api.Delete(f.Context(), f.secret(name)))
	}
	secret := f.secret("app")
	secret.Annotations["strimzi.io/force-renew"] = "true"
	check(f.api.Update(f.Context(), secret))
	f.expect(req, "Ready")
	f.expectNoWrites(req)
	equal(f, "renewed by the same CA", clientca.TrustedBy(f.certificate("app"), strimzi["ca.crt"]) && time.Until(f.certificate("app").NotAfter) > 360*day, true)

	f.options.TrustStore = filepath.Join(t.TempDir(), "ca.crt")
	check(os.WriteFile(f.options.TrustStore, strimzi["ca.crt"], 0o600))
	f.restart()
	equal(f, "conditions if the trust store has the CA", len(f.expect(req, "Ready").status.Conditions), 2)

	f.createSecret(metav1.ObjectMeta{Name: "my-cluster-clients-ca-cert"}, "ca.crt", string(strimzi["ca.crt"]))
	ca := f.secret("streambus-users-ca")
	check(clientca.Generate(ca.Data, "replacement", time.Now()))
	check(f.api.Update(f.Context(), ca))
	f.expect(req, "Ready")
	f.awaitLogin("the rejection of the retired CA", moved, false)
	check(f.api.Delete(f.Context(), ca))
	f.expect(req, "Ready")
	equal(f, "the retired CA returns after a loss", clientca.TrustedBy(clientca.Current(moved, "app"), clientca.Certificates(f.secret(ca.Name).Data)), false)
}

func TestLostOrInvalidCALocksNoClientOut(t *testing.T) {
	f := newTLSFixture(t)
	req := f.apply(ownUser, "app", tlsReader, "Ready")
	first := f.secret("app").Data
	ca := f.secret("streambus-users-ca")
	ca.Data["ca.key"] = first["user.key"]
	check(f.api.Update(f.Context(), ca))
	f.expect(req, reasonInvalidCA)
	check(f.api.Delete(f.Context(), ca))
	f.apply(ownUser, "next", tlsReader, "Ready")
	f.awaitLogin("a certificate of the new CA", f.secret("next").Data, true)
	f.awaitLogin("a certificate of the lost CA", first, true)

	ca = f.secret("streambus-users-ca")
	ca.Data = clientca.Data{"ca.crt": ca.Data["ca.crt"], "ca.key": ca.Data["ca.key"]}
	check(f.api.Update(f.Context(), ca))
	f.expect(req, "Ready")
	f.awaitLogin("the rejection of the removed CA", first, false)
	f.awaitLogin("the replacement", f.secret("app").Data, true)
}
