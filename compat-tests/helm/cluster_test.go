package helm

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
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
	if err := os.Mkdir(k.dir+"/store", 0o700); err != nil {
		t.Fatal(err)
	}
	// Before the other Secrets exist, as with cert-manager.
	if out, err := k.runHook(objects, "preflight"); err != nil {
		t.Fatalf("preflight: %v: %s", err, out)
	}
	k.deploy(objects)
	k.createSecrets()
	if objects["StatefulSet/streambus-controller"] != nil {
		k.startNode(objects, firstController)
	}
	nodes := int(get[float64](t, objects["StatefulSet/streambus"], "spec", "replicas"))
	for id := range nodes {
		k.startNode(objects, id)
	}
	for id := range nodes {
		k.awaitReady(objects, id)
	}
	return k, objects
}

// createSecrets creates the Secrets that the variants name.
func (k *kubelet) createSecrets() {
	t := k.t
	run(t, "", "cert", "create-ca", "--dir", k.dir)
	run(t, "", "cert", "create", "node", "--host", "127.0.0.1", "--dir", k.dir)
	write(t, k.dir+"/password", adminPassword)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.secrets["certs"] = map[string]string{"tls-combined.pem": read(t, k.dir+"/node.pem"), "ca.crt": read(t, k.dir+"/ca.pem")}
	k.secrets["users"] = map[string]string{"users": "SCRAM-SHA-512=[name=admin2,password=other]\r\nSCRAM-SHA-512=[name=admin,password=" + adminPassword + "]\r\n"}
	k.secrets["backup"] = map[string]string{"key": strings.Repeat("made-up ", 8)}
	k.secrets["store"] = map[string]string{"AWS_REGION": "test"}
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

// awaitWarning runs the preflight until it passes with a warning. It also passes if its comparison with the cluster times out.
func (k *kubelet) awaitWarning(objects map[string]object, warning string) string {
	k.t.Helper()
	return eventually(k.t, func() (string, error) {
		out, err := k.runHook(objects, "preflight")
		if err == nil && !strings.Contains(out, warning) {
			err = errors.New("the preflight did not print " + warning)
		}
		return out, err
	})
}

func TestDefaultCluster(t *testing.T) {
	k, objects := install(t, variants["default"])
	k.cli(objects, "topic create orders --if-not-exists", "orders")
	produceAndConsume(t, k.listeners[0][9092])
	k.httpGet("http://"+k.listeners[0][8080]+"/v1/topics", "streambus:8080", http.StatusOK)

	// These upgrades replace the pods, so the preflight runs the restart check.
	eventually(t, func() (string, error) { return k.runHook(render(t, "config: {num.partitions: 3}"), "preflight") })
	const ignored = "topic orders has 1 partitions instead of 7, retention.ms=604800000 instead of 5000"
	out := k.awaitWarning(render(t, "{config: {log.retention.hour: 1}, topics: [{name: orders, partitions: 7, config: {retention.ms: 5000}}, {name: new}]}"), ignored)
	k.mu.Lock()
	events := strings.Join(k.events, "")
	k.mu.Unlock()
	if !strings.Contains(out, "did you mean log.retention.hours") || !strings.Contains(events, ignored) || strings.Contains(out, "topic new") {
		t.Errorf("the preflight printed %s and recorded %s", out, events)
	}

	k.mu.Lock()
	k.secrets["broken"] = map[string]string{"tls-combined.pem": "text", "ca.crt": "text", "users": "admin:password", "key": "short"}
	k.mu.Unlock()
	for values, want := range map[string]string{
		"config: {log.retention.hours: 7d}":                                                         "Invalid value 7d",
		"extraEnv: [{name: KAFKA_NUM_PARTITIONS, value: many}]":                                     "Invalid value many",
		"{tls: {secretName: broken}, listeners: {clients: {tls: false}}}":                           "tls-combined.pem",
		"sasl: {secretName: broken}":                                                                "cluster.scram.users",
		"{backup: {enabled: true, keySecretName: broken}, objectStore: {url: 'file:///mnt/store'}}": "a key needs at least",
		"{backup: {enabled: true, omitCredentials: true}, objectStore: {url: 'ftp://store'}}":       "URL scheme",
		"tls: {secretName: misspelled}":                                                             "/etc/streambus/tls does not exist",
		"objectStore: {secretName: misspelled}":                                                     "/etc/streambus/object-store does not exist",
		"tls: {secretName: certs}":                                                                  "from PLAINTEXT to SSL",
		"storage: {size: 20Gi}":                                                                     "--cascade=orphan",
		"clusterDomain: example.test":                                                               "voters cannot change",
		"{controllers: {dedicated: true}, brokers: {replicas: 3}}":                                  "voters cannot change",
	} {
		if out, err := k.runHook(render(t, values), "preflight"); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v: %s", values, err, out)
		}
	}
	for _, values := range []string{
		"{config: {log.retention.hours: 7d}, preflight: {skipChecks: [config]}}",
		"{tls: {secretName: certs}, preflight: {skipChecks: [compatibility, health]}}",
		"{tls: {secretName: certs}, maintenance: {enabled: true}}",
		"{tls: {certManager: {enabled: true}}, listeners: {clients: {tls: false}, secure: {port: 9096}}}",
	} {
		eventually(t, func() (string, error) { return k.runHook(render(t, values), "preflight") })
	}
}

func TestNodePortsWithMutualTLS(t *testing.T) {
	k, objects := install(t, variants["node ports"])
	k.cli(objects, "topic create orders -p 4 -r 2 --if-not-exists", "orders")
	produceAndConsume(t, k.listeners[1][9095], "--tls-ca", k.dir+"/ca.pem", "--tls-cert", k.dir+"/node.pem", "--tls-key", k.dir+"/node.pem")
	k.httpGet("https://"+k.listeners[0][8080]+"/v1/topics", "", http.StatusUnauthorized)
}

// Hooks, cli.sh and replication must not depend on the rights of the clients of port 9092.
func TestClientsWithoutSASLNeedNoSuperUser(t *testing.T) {
	for authentication, principal := range map[string]string{"none": "ANONYMOUS", "mtls": "CN=node"} {
		t.Run(authentication, func(t *testing.T) {
			k, objects := install(t, fmt.Sprintf(`
replicas: 1
brokers: {replicas: 1}
tls: {secretName: certs}
sasl: {secretName: users}
listeners: {clients: {tls: %t, authentication: %s}}
topics: [{name: orders, replicationFactor: 2, config: {min.insync.replicas: 2}}]
acls: [{principal: "User:%s", resource: topic, name: orders, operations: [read, write]}]
`, authentication == "mtls", authentication, principal))
			for _, hook := range []string{"provision", "preflight"} {
				eventually(t, func() (string, error) { return k.runHook(objects, hook) })
			}
			k.cli(objects, "topic create payroll --if-not-exists", "payroll")
			var flags []string
			if authentication == "mtls" {
				flags = []string{"--tls-ca", k.dir + "/ca.pem", "--tls-cert", k.dir + "/node.pem", "--tls-key", k.dir + "/node.pem"}
			}
			produceAndConsume(t, k.listeners[0][9092], flags...)
			if out := run(t, "", append([]string{"topic", "list", "-b", k.listeners[0][9092]}, flags...)...); strings.Contains(out, "payroll") {
				t.Errorf("a client without an ACL sees %s", out)
			}
		})
	}
}

func TestDedicatedControllerAndSeveralListeners(t *testing.T) {
	k, objects := install(t, variants["dedicated controllers"])
	k.cli(objects, "topic create orders --if-not-exists", "orders")
	k.cli(objects, "cluster describe", "1000")
	produceAndConsume(t, k.listeners[0][9092], k.login()...)
	for _, principal := range []string{"User:ANONYMOUS", "User:CN=node"} {
		k.cli(objects, "acl add --allow-principal "+principal+" --topic orders --operation all", "")
	}
	produceAndConsume(t, k.listeners[0][9096])
	produceAndConsume(t, k.listeners[0][9097], "--tls-ca", k.dir+"/ca.pem", "--tls-cert", k.dir+"/node.pem", "--tls-key", k.dir+"/node.pem")
	if out, err := try(t, "", "topic", "list", "-b", k.listeners[0][9097], "--tls-ca", k.dir+"/ca.pem", "--timeout", "1s"); err == nil {
		t.Errorf("a client without a certificate got %s", out)
	}
	k.httpGet("https://"+k.listeners[0][8080]+"/v1/topics", "streambus-admin:8080", http.StatusOK)
	k.httpGet("https://"+k.listeners[firstController][8080]+"/readyz?caught-up", "", http.StatusOK)

	k.mu.Lock()
	k.secrets["users"]["users"] += "SCRAM-SHA-512=[name=late,password=made-up]\n"
	k.mu.Unlock()
	if out := k.awaitWarning(objects, "user late does not exist"); strings.Contains(out, "user admin") {
		t.Errorf("with a user added to the Secret, the preflight printed %s", out)
	}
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
