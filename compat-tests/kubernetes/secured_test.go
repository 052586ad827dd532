//go:build kubernetes

package kubernetes

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

const securedValues = `
tls: {secretName: certs}
sasl: {secretName: users}
listeners: {apps: {port: 9096, authentication: mtls}}
operator: {enabled: true, installCRDs: false}
`

var adminLogin = scramLogin("admin", "admin-secret")

// newSecuredRelease prepares a release with the operator, TLS, SASL and a listener for mutual TLS.
func newSecuredRelease(t *testing.T) *release {
	t.Parallel()
	r, dir := newRelease(t), t.TempDir()
	hosts := fmt.Sprintf("streambus.%s.svc.cluster.local,*.streambus-nodes.%[1]s.svc.cluster.local", r.namespace)
	r.must(execute("", os.Getenv("STREAMBUS_BIN"), "cert", "create-ca", "--dir", dir))
	r.must(execute("", os.Getenv("STREAMBUS_BIN"), "cert", "create", "nodes", "--dir", dir, "--host", hosts))
	r.kubectl("create", "secret", "generic", "certs", "--from-file=tls-combined.pem="+dir+"/nodes.pem", "--from-file=ca.crt="+dir+"/ca.pem")
	r.tls = &tls.Config{RootCAs: x509.NewCertPool()}
	r.tls.RootCAs.AppendCertsFromPEM(r.secret("certs")["ca.crt"])
	r.setAdminPassword("admin-secret")
	if _, err := r.tryKubectl("create", "--filename", currentChart+"/files/crds"); err != nil && !strings.Contains(err.Error(), "AlreadyExists") {
		t.Fatal(err)
	}
	r.valueFlags = r.withValues(securedValues)
	return r
}

func (r *release) setAdminPassword(password string) {
	r.t.Helper()
	r.apply(`{apiVersion: v1, kind: Secret, metadata: {name: users}, stringData: {users: "SCRAM-SHA-512=[name=admin,password=` + password + `]"}}`)
}

// applyResource applies a KafkaTopic or KafkaUser, and waits until it is ready.
func (r *release) applyResource(kind, name, spec string) {
	r.t.Helper()
	r.apply(fmt.Sprintf("{apiVersion: streambus.io/v1, kind: %s, metadata: {name: %s, labels: {%s}}, spec: %s}", kind, name, ownResources.label, spec))
	r.kubectl("wait", "--for=condition=Ready", "--timeout="+waitTimeout.String(), kind+".streambus.io/"+name)
}

// awaitCertificate waits until the listener for mutual TLS accepts or rejects the certificate of a user's Secret.
func (r *release) awaitCertificate(secret map[string][]byte, accepted bool) {
	r.t.Helper()
	certificate, err := tls.X509KeyPair(secret["user.crt"], secret["user.key"])
	r.must("", err)
	config := &tls.Config{RootCAs: r.tls.RootCAs, Certificates: []tls.Certificate{certificate}}
	eventually(r.t, fmt.Sprint("a login with the result ", accepted), func() error {
		client := r.client(kgo.SeedBrokers(strings.Replace(r.bootstrap(), ":9092", ":9096", 1)), kgo.DialTLSConfig(config))
		defer client.Close()
		if err := client.Ping(r.t.Context()); accepted && err != nil || !accepted && !strings.Contains(fmt.Sprint(err), "bad certificate") {
			return fmt.Errorf("the error is %v", err)
		}
		return nil
	})
}

// awaitText waits until the result of read contains a text.
func (r *release) awaitText(want string, read func() (string, error)) {
	r.t.Helper()
	eventually(r.t, want, func() error {
		if got, err := read(); !strings.Contains(got, want) {
			return fmt.Errorf("got the error %v, and:\n%s", err, got)
		}
		return nil
	})
}

func (r *release) operatorEvents() (string, error) {
	return r.tryKubectl("events", "--for=service/streambus-operator")
}

func (r *release) operatorMetrics() (string, error) {
	resp, err := http.Get(apiProxy + "/api/v1/namespaces/" + r.namespace + "/services/streambus-operator:metrics/proxy/metrics")
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return string(text), err
}
