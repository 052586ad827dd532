package helm

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

const adminPassword = `a $ecret'&\1`

// install runs the preflight hook, starts the nodes and waits for their readiness probes.
func install(t *testing.T, values string) (*kubelet, map[string]object) {
	k, objects := newKubelet(t), render(t, values)
	run(t, "", "cert", "create-ca", "--dir", k.dir)
	run(t, "", "cert", "create", "node", "--host", "127.0.0.1", "--dir", k.dir)
	write(t, k.dir+"/password", adminPassword)
	if err := os.Mkdir(k.dir+"/store", 0o700); err != nil {
		t.Fatal(err)
	}
	// Before the other Secrets exist, as with cert-manager.
	if out, err := k.runHook(objects, "preflight"); err != nil {
		t.Fatalf("preflight: %v: %s", err, out)
	}
	k.deploy(objects)
	k.secrets["certs"] = map[string]string{"tls-combined.pem": read(t, k.dir+"/node.pem"), "ca.crt": read(t, k.dir+"/ca.pem")}
	k.secrets["users"] = map[string]string{"users": "SCRAM-SHA-512=[name=admin2,password=other]\r\nSCRAM-SHA-512=[name=admin,password=" + adminPassword + "]\r\n"}
	k.secrets["backup"] = map[string]string{"key": strings.Repeat("made-up ", 8)}
	nodes := int(get[float64](t, objects["StatefulSet/streambus"], "spec", "replicas"))
	for id := range nodes {
		k.startNode(objects, id)
	}
	for id := range nodes {
		k.awaitReady(objects, id)
	}
	return k, objects
}

func (k *kubelet) awaitReady(objects map[string]object, id int) {
	k.t.Helper()
	probe := nodePod(k.t, objects).Containers[0].ReadinessProbe.HTTPGet
	k.httpGet(string(probe.Scheme)+"://"+k.listeners[id][8080]+probe.Path, "", http.StatusOK)
}

// httpGet waits for a status. A request with the name of a Service also authenticates, if it uses TLS.
func (k *kubelet) httpGet(url, service string, status int) {
	k.t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(read(k.t, k.dir+"/ca.pem")))
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}}
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		k.t.Fatal(err)
	}
	req.Host = service
	if service != "" && req.URL.Scheme == "https" {
		req.SetBasicAuth("admin", adminPassword)
	}
	eventually(k.t, func() (string, error) {
		resp, err := client.Do(req)
		if err != nil {
			return "", err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if resp.StatusCode != status {
			err = errors.New(resp.Status)
		}
		return string(body), err
	})
}

func (k *kubelet) login() []string {
	return []string{"--tls-ca", k.dir + "/ca.pem", "--sasl-mechanism", "SCRAM-SHA-512", "--sasl-user", "admin", "--sasl-password-file", k.dir + "/password"}
}

func produceAndConsume(t *testing.T, bootstrap string, flags ...string) {
	t.Helper()
	record := "through " + bootstrap + "\n"
	eventually(t, func() (string, error) {
		return try(t, record, append([]string{"produce", "orders", "-b", bootstrap}, flags...)...)
	})
	if out := run(t, "", append([]string{"consume", "orders", "-e", "-b", bootstrap}, flags...)...); !strings.Contains(out, record) {
		t.Errorf("consumed %q, want %q", out, record)
	}
}

func TestDefaultCluster(t *testing.T) {
	k, objects := install(t, variants["default"])
	k.cli(objects, "topic create orders --if-not-exists", "orders")
	produceAndConsume(t, k.listeners[0][9092])
	k.httpGet("http://"+k.listeners[0][8080]+"/v1/topics", "streambus:8080", http.StatusOK)
}

func TestNodePortsWithMutualTLS(t *testing.T) {
	k, objects := install(t, variants["node ports"])
	k.cli(objects, "topic create orders -p 4 -r 2 --if-not-exists", "orders")
	produceAndConsume(t, k.listeners[1][9095], "--tls-ca", k.dir+"/ca.pem", "--tls-cert", k.dir+"/node.pem", "--tls-key", k.dir+"/node.pem")
	k.httpGet("https://"+k.listeners[0][8080]+"/v1/topics", "", http.StatusUnauthorized)
}

func TestProductionClusterServesClientsAndScales(t *testing.T) {
	k, objects := install(t, variants["production"])
	for range 2 { // an installation and an upgrade
		eventually(t, func() (string, error) { return k.runHook(objects, "provision") })
	}
	k.cli(objects, "config describe topic orders", "0.3")
	k.cli(objects, "acl list", `User:o'brien $(POD_NAME) $$`)
	k.cli(objects, "cluster describe", "zone-2")
	for _, port := range []int{9092, 9094, 9095} {
		produceAndConsume(t, k.listeners[0][port], k.login()...)
	}
	k.httpGet("https://"+k.listeners[0][8080]+"/v1/topics", "streambus-admin.prod.svc:8080", http.StatusOK)
	k.httpGet("https://"+k.listeners[1][8081]+"/subjects", "streambus-registry.prod.svc:8081", http.StatusOK)
	k.httpGet("https://"+k.listeners[1][8081]+"/subjects", "", http.StatusUnauthorized)

	if out, err := k.runHook(render(t, variants["production"]+"replicas: 1"), "preflight"); err == nil || !strings.Contains(out, "cannot change from 3 to 1") {
		t.Errorf("fewer voters: %v: %s", err, out)
	}
	larger := render(t, variants["production"]+"brokers: {replicas: 1}")
	if out, err := k.runHook(larger, "preflight"); err != nil {
		t.Fatalf("scale up: %v: %s", err, out)
	}
	k.deploy(larger)
	stop := k.startNode(larger, 3)
	k.awaitReady(larger, 3)
	k.cli(larger, "partition move orders:0 --to 3,1,2", "")
	produceAndConsume(t, k.listeners[3][9095], k.login()...)
	if out, err := k.runHook(objects, "preflight"); err == nil || !strings.Contains(out, "streambus cluster drain 3") {
		t.Fatalf("scale down before the drain: %v: %s", err, out)
	}
	k.cli(larger, "cluster drain 3", "has no replicas")
	eventually(t, func() (string, error) { return k.runHook(objects, "preflight") })
	stop()
	k.cli(objects, "cluster remove 3", "")
	produceAndConsume(t, k.listeners[1][9095], k.login()...)
}
