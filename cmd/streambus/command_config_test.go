package main

import (
	"crypto/tls"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/migration/link/wire"
)

// secureCluster starts a SASL_SSL cluster with the topic orders and the user alice. dir has ca.pem and ca.p12.
func secureCluster(t *testing.T) (address, dir string) {
	t.Helper()
	dir = t.TempDir()
	must(t, "", "cert", "create-ca", "--dir", dir)
	must(t, "", "cert", "create", "broker", "--host", "127.0.0.1", "--dir", dir)
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "broker.pem"), filepath.Join(dir, "broker.pem"))
	if err != nil {
		t.Fatal(err)
	}
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"),
		kfake.TLS(&tls.Config{Certificates: []tls.Certificate{pair}}), kfake.EnableSASL(), kfake.Superuser("PLAIN", "alice", "hush"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c.ListenAddrs()[0], dir
}

const aliceJAAS = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\\r\n  username=\"alice\" password=\"hush\";\r\n"

func TestCommandConfigConnectsWithTLSAndSASL(t *testing.T) {
	inHome(t)
	address, dir := secureCluster(t)
	must(t, "", "profile", "add", "other", "-b", fakeCluster(t, "other"))
	// As a Windows editor saves it.
	file := writeTempFile(t, "\ufeffsecurity.protocol = sasl_ssl \r\n# comment\r\nsasl.mechanism: PLAIN\r\n"+aliceJAAS+
		"ssl.truststore.location="+filepath.Join(dir, "ca.p12")+"\r\nssl.truststore.password=changeit\r\nssl.truststore.type=PKCS12\r\n"+
		"bootstrap.servers=SASL_SSL://"+address+"\r\nlinger.ms=5\r\n")
	code, out, stderr := call(t, "", "topic", "list", "--command-config", file)
	if code != exitClean || !strings.Contains(out, "\norders ") || !strings.HasSuffix(stderr, "no effect on this command: linger.ms\n") {
		t.Errorf("exit code %d: %s%s", code, out, stderr)
	}
	must(t, "", "debug", "versions", "--command-config", file)
	if _, out, _ := call(t, "", "doctor", "--command-config", file); !strings.Contains(out, "alice") || strings.Contains(out, "--tls") {
		t.Errorf("doctor did not authenticate over TLS: %s", out)
	}
	t.Setenv("STREAMBUS_SASL_PASSWORD", "hush")
	must(t, "", "topic", "list", "-b", "SASL_SSL://"+address, "--tls-ca", filepath.Join(dir, "ca.pem"), "--sasl-user", "alice")
}

func TestCommandConfigNeverIgnoresSecuritySettings(t *testing.T) {
	inHome(t)
	address := fakeCluster(t) // plaintext, so an ignored setting lets the command succeed
	for text, want := range map[string]string{
		aliceJAAS:                                       "security.protocol=PLAINTEXT: sasl.jaas.config",
		"security.protocl=SSL":                          "security.protocl",
		"SECURITY_PROTOCOL=SSL":                         "SECURITY_PROTOCOL",
		"security.protocol=TLS":                         "must be one of",
		"sasl.login.class=a.B":                          "Java classes",
		"ssl.keystore.location=k":                       "ssl.keystore.location",
		"security.protocol=SSL\nssl.ca.location=ca.pem": "ssl.ca.location",
	} {
		expectUsageError(t, want, "topic", "list", "-b", address, "--command-config", writeTempFile(t, text))
	}
	file := writeTempFile(t, "client.id=x\n")
	must(t, "", "profile", "add", "p", "-b", address)
	expectUsageError(t, "replaces profile p", "topic", "list", "--command-config", file)
	expectUsageError(t, "mutually exclusive", "topic", "list", "-b", address, "--command-config", file, "--tls")
	expectUsageError(t, "mutually exclusive", "topic", "list", "-b", address, "--command-config", file, "--profile", "p")
	expectUsageError(t, "empty value", "topic", "list", "-b", address, "--command-config", "")
	expectUsageError(t, "no such file", "topic", "list", "-b", address, "--command-config", file+".missing")
}

func TestCommandConfigSetsProducerAndConsumerFlags(t *testing.T) {
	inHome(t)
	b := "-b=" + fakeCluster(t, "orders")
	must(t, "a\nb\n", "produce", "orders", b, "--producer.config", writeTempFile(t, "acks=-1\ncompression.type=GZIP\n"))
	expectUsageError(t, `unknown acks "2"`, "produce", "orders", b, "--producer.config", writeTempFile(t, "acks=2\n"))
	latest := writeTempFile(t, "auto.offset.reset=latest\n")
	group := writeTempFile(t, "group.id=Billing\n")
	noCommit := writeTempFile(t, "group.id=Billing\nenable.auto.commit=false\n")
	for i, step := range []struct{ file, flags, want string }{
		{latest, "--until-end", ""},
		{latest, "--until-end --from-beginning", "a\nb\n"},
		{noCommit, "--count=1", "a\n"},
		{group, "--count=1", "a\n"},
		{group, "--count=1 --group=Billing", "b\n"},
	} {
		args := append([]string{"consume", "orders", b, "--consumer.config", step.file}, strings.Fields(step.flags)...)
		if out := must(t, "", args...); out != step.want {
			t.Errorf("step %d: %q, want %q", i, out, step.want)
		}
	}
}

func TestAddressPrefixMustMatchTheProtocol(t *testing.T) {
	inHome(t)
	address := fakeCluster(t, "orders") // plaintext, so an ignored prefix lets the command connect
	must(t, "", "profile", "add", "plain", "-b", "plaintext://"+address)
	must(t, "", "topic", "list")
	must(t, "", "profile", "add", "secure", "-b", "SSL://"+address, "--tls")
	for line, want := range map[string]string{
		"topic list -b SSL://ADDRESS":                             "prefix SSL://, but the connection would use PLAINTEXT",
		"topic list -b ADDRESS,SASL_PLAINTEXT://ADDRESS":          "would use PLAINTEXT",
		"topic list -b SASL_SSL://ADDRESS --tls":                  "would use SSL",
		"topic list -b PLAINTEXT://ADDRESS --tls":                 "would use SSL",
		"topic list --profile secure --tls=false":                 "would use PLAINTEXT",
		"topic list -b EXTERNAL://ADDRESS":                        "use host:port",
		"topic list -b PLAINTEXT://me:hush@ADDRESS":               "host:port only",
		"profile add p -b SSL://ADDRESS":                          "would use PLAINTEXT",
		"doctor -b SSL://ADDRESS":                                 "would use PLAINTEXT",
		"debug versions -b SSL://ADDRESS":                         "would use PLAINTEXT",
		"cluster health -b SSL://ADDRESS":                         "would use PLAINTEXT",
		"bench produce --records 1 -b SSL://ADDRESS":              "would use PLAINTEXT",
		"bench ready --timeout 1s -b SSL://ADDRESS":               "would use PLAINTEXT",
		"bench compare --records 1 --a ADDRESS --b SSL://ADDRESS": "would use PLAINTEXT",
		"link create l --from SSL://ADDRESS":                      "--from-profile",
		"link create l --from ADDRESS --back SSL://ADDRESS":       "--back-profile",
	} {
		expectUsageError(t, want, strings.Fields(strings.ReplaceAll(line, "ADDRESS", address))...)
	}
	if _, err := (&wire.LinkAccess{Bootstrap: []string{"SASL_SSL://" + address}, TLS: true}).Options(); err == nil {
		t.Error("a broker accepts a link to SASL_SSL:// without credentials")
	}
	code, _, stderr := call(t, "", "kafka-topics", "--list", "--bootstrap-server", "SSL://"+address)
	if code != exitClean || !strings.Contains(stderr, "prefix SSL:// has no effect") {
		t.Errorf("kafka-topics: exit code %d: %s", code, stderr)
	}
}

func TestDefaultRegistryFollowsTheClustersProtocol(t *testing.T) {
	t.Setenv("STREAMBUS_REGISTRY", "")
	trust := func(string) *tls.Config { return &tls.Config{} }
	for want, cluster := range map[string]operations.Target{
		"http://broker:8081":  {Bootstrap: []string{"PLAINTEXT://broker:9092"}},
		"https://broker:8081": {Bootstrap: []string{"SSL://broker:9092"}, TLSForHost: trust},
		"":                    {Bootstrap: []string{"SSL://broker:9092"}},
	} {
		got := ""
		if registry, err := (&registryFlags{name: "registry"}).connect(&cobra.Command{}, cluster); err == nil { // sends no request
			got = registry.URLs[0]
		}
		if got != want {
			t.Errorf("%v: %q, want %q", cluster.Bootstrap, got, want)
		}
	}
}

func TestCommandConfigNamesReplacementsForLibrdkafkaProperties(t *testing.T) {
	inHome(t)
	file := writeTempFile(t, "security.protocol=sasl_ssl\r\nsasl.mechanisms=PLAIN\r\nsasl.username=alice\r\n")
	want := "replace sasl.mechanisms with sasl.mechanism, sasl.username with sasl.jaas.config;"
	expectUsageError(t, want, "topic", "list", "-b", fakeCluster(t, "a"), "--command-config", file)
}
