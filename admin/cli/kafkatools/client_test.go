package kafkatools

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// run runs a tool in an environment and returns its exit code and output.
func run(t *testing.T, env map[string]string, tool string, args ...string) (code int, out, stderr string) {
	t.Helper()
	var o, e bytes.Buffer
	code = Run(t.Context(), Command{
		Tool: tool, Args: args, In: strings.NewReader(""), Out: &o, Err: &e, Version: "4.4.0", Env: func(name string) string { return env[name] },
	})
	return code, o.String(), e.String()
}

func write(t *testing.T, name string, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// secured starts a cluster with TLS and SASL, and returns its address and a trust store for Java.
func secured(t *testing.T, mechanism string) (address, truststore string) {
	t.Helper()
	o := cli.CertOptions{Dir: t.TempDir(), Name: "test", Days: 10, Password: "changeit", Now: time.Now()}
	if _, err := cli.CreateAuthority(o); err != nil {
		t.Fatal(err)
	}
	o.Name, o.Hosts = "broker", []string{"127.0.0.1"}
	if _, err := cli.CreateCertificate(o); err != nil {
		t.Fatal(err)
	}
	pem := filepath.Join(o.Dir, "broker.pem")
	config, err := operations.TLS{Cert: pem, Key: pem}.Config()
	if err != nil {
		t.Fatal(err)
	}
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.TLS(config), kfake.EnableSASL(), kfake.Superuser(mechanism, "alice", "secret"), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c.ListenAddrs()[0], filepath.Join(o.Dir, "ca.p12")
}

func TestSettingsOfJavaClientsAreUnderstood(t *testing.T) {
	address, trust := secured(t, "SCRAM-SHA-256")
	jaas := `org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="secret";`
	common := []string{"security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-256", "ssl.truststore.location=" + trust, "ssl.truststore.password=changeit"}
	file := write(t, "client.properties", append(common, "sasl.jaas.config="+jaas)...)
	code, out, stderr := run(t, nil, "kafka-topics", "--bootstrap-server", address, "--command-config", file, "--list")
	if code != 0 || out != "orders\n" {
		t.Errorf("from sasl.jaas.config: %d %s%s", code, out, stderr)
	}
	env := map[string]string{"KAFKA_OPTS": "-Xmx1g -Djava.security.auth.login.config=" + write(t, "jaas.conf", "KafkaClient { "+jaas+" };")}
	file = write(t, "client.properties", common...)
	code, out, stderr = run(t, env, "kafka-topics", "--bootstrap-server", address, "--command-config", file, "--list")
	if code != 0 || out != "orders\n" {
		t.Errorf("from KAFKA_OPTS: %d %s%s", code, out, stderr)
	}
	for want, lines := range map[string][]string{
		"Could not find a 'KafkaClient' entry":           common,
		"certificate signed by unknown authority":        {"security.protocol=SSL"},
		"sasl.mechanism: supported mechanisms are PLAIN": {"security.protocol=SASL_PLAINTEXT", "sasl.mechanism=DIGEST-MD5"},
		"needs the JAAS login module":                    {"security.protocol=SASL_PLAINTEXT", "sasl.jaas.config=" + jaas},
		"security.protocol: it must be":                  {"security.protocol=TLS"},
		"Java classes can't be loaded":                   {"sasl.login.class=a.B"},
		"default.api.timeout.ms: not an integer":         {"default.api.timeout.ms=x"},
		"ssl.truststore.location":                        {"security.protocol=SSL", "ssl.truststore.location=/does/not/exist"},
		"only a token file":                              append(common[:1:1], "sasl.mechanism=OAUTHBEARER", "sasl.jaas.config="+jaas),
	} {
		file := write(t, "client.properties", append(lines, "request.timeout.ms=1000")...)
		code, out, _ := run(t, nil, "kafka-topics", "--bootstrap-server", address, "--command-config", file, "--list")
		if code != 1 || !strings.Contains(out, want) {
			t.Errorf("want %q: %d %s", want, code, out)
		}
	}
}

func TestAToolWaitsForABrokerThatStarts(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(l.Addr().String())
	l.Close()
	short := write(t, "client.properties", "default.api.timeout.ms=300")
	code, out, stderr := run(t, nil, "kafka-topics", "--bootstrap-server", "127.0.0.1:"+port, "--command-config", short, "--list")
	if code != 1 || out != "Error while executing topic command : Timed out waiting for a node assignment. Call: listTopics\n" || !strings.Contains(stderr, "WARN") {
		t.Errorf("no broker: %d %s%s", code, out, stderr)
	}
	started := make(chan error, 1)
	time.AfterFunc(500*time.Millisecond, func() {
		c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"), kfake.ListenFn(func(network, _ string) (net.Listener, error) {
			return net.Listen(network, "127.0.0.1:"+port)
		}))
		if err == nil {
			t.Cleanup(c.Close)
		}
		started <- err
	})
	code, out, stderr = run(t, nil, "kafka-topics", "--bootstrap-server", "127.0.0.1:"+port, "--list")
	if err := <-started; err != nil {
		t.Skipf("another process has the port: %v", err)
	}
	if code != 0 || out != "orders\n" {
		t.Errorf("it starts: %d %s%s", code, out, stderr)
	}
}

func TestOptionsAreReadAsInJava(t *testing.T) {
	options := []option{{name: "a"}, {name: "b", value: "x"}, {name: "c", value: "x", optional: true}, {name: "d", value: "x", list: true}, {name: "e", unsupported: "because"}}
	for line, want := range map[string]string{
		"-a --a word":       "a",
		"--b=1 --b 2 -b -3": "b=1 b=2 b=-3",
		"--c --a -c 1 --c=": "a c=1 c=",
		"--d 1,2 --d 3":     "d=1 d=2 d=3",
		"--b 1 -- --a":      "b=1",
		"--b":               "Option b requires an argument",
		"--ab":              "ab is not a recognized option",
		"--e":               "--e is not supported: because",
		"--B=1":             "B is not a recognized option",
	} {
		got := ""
		g, err := parse(options, strings.Fields(line))
		if err != nil {
			got = err.Error()
		} else {
			for _, o := range options {
				for _, v := range g.values[o.name] {
					got += o.name + "=" + v + " "
				}
				if g.has(o.name) && len(g.values[o.name]) == 0 {
					got += o.name + " "
				}
			}
		}
		if strings.TrimSpace(got) != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}
