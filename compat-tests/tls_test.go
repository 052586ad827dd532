package compat

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// stores are made by the commands of Kafka's manual: an authority, and a key in Java's key store that it has signed, for the broker and for a
// client. The password of all is "storepass".
type stores struct{ dir, ca string }

func makeStores(t testing.TB) stores {
	t.Helper()
	needTool(t, "keytool")
	needTool(t, "openssl")
	dir, err := madeStores()
	if err != nil {
		t.Fatal(err)
	}
	return stores{dir: dir, ca: filepath.Join(dir, "ca.pem")}
}

var (
	storesDir  string // "" before they are made
	madeStores = sync.OnceValues(func() (string, error) {
		var err error
		if storesDir, err = os.MkdirTemp("", "streambus-stores"); err != nil {
			return "", err
		}
		for _, command := range storeCommands() {
			cmd := exec.Command("sh", "-ec", command)
			cmd.Dir = storesDir
			if out, err := cmd.CombinedOutput(); err != nil {
				return "", fmt.Errorf("%s: %w\n%s", command, err, out)
			}
		}
		return storesDir, nil
	})
)

func removeStores() {
	if storesDir != "" {
		os.RemoveAll(storesDir)
	}
}

func storeCommands() (all []string) {
	run := func(command string) { all = append(all, command) }
	run(`openssl req -new -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -days 30 -subj "/CN=Authority"`)
	for _, who := range []string{"broker", "client"} {
		run(fmt.Sprintf(`
k="keytool -noprompt -storepass storepass -keystore %[1]s.p12"
$k -genkeypair -alias own -keyalg RSA -validity 30 -dname "CN=%[1]s,O=Example" -ext SAN=DNS:localhost,IP:127.0.0.1
$k -certreq -alias own -file %[1]s.csr
printf "subjectAltName=DNS:localhost,IP:127.0.0.1" > ext
openssl x509 -req -CA ca.pem -CAkey ca.key -in %[1]s.csr -out %[1]s.pem -days 30 -CAcreateserial -extfile ext
$k -import -alias CARoot -file ca.pem
$k -import -alias own -file %[1]s.pem`, who))
	}
	run(`keytool -noprompt -storepass storepass -keystore trust.jks -storetype JKS -import -alias CARoot -file ca.pem`)
	run(`openssl pkcs12 -in client.p12 -passin pass:storepass -nodes -nocerts -out client.key`)
	run(`openssl pkcs12 -in broker.p12 -passin pass:storepass -nodes -nocerts -out broker.key`)
	for _, who := range []string{"broker", "client"} { // Java 17 reads no newer encryption of keys
		run(fmt.Sprintf(`
keytool -noprompt -importkeystore -srckeystore %[1]s.p12 -srcstorepass storepass -destkeystore %[1]s.jks -deststoretype JKS -deststorepass storepass
openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES -in %[1]s.key -passout pass:keypass -out %[1]s-encrypted.pem
cat %[1]s.pem ca.pem >> %[1]s-encrypted.pem`, who))
	}
	return all
}

func (s stores) path(name string) string { return filepath.Join(s.dir, name) }

// javaProperties writes a file for Java's clients.
func (s stores) javaProperties(t testing.TB, name string, more ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name+".properties")
	text := strings.Join(append(more, "ssl.truststore.location="+s.path("trust.jks"), "ssl.truststore.password=storepass",
		"ssl.keystore.location="+s.path("client.p12"), "ssl.keystore.password=storepass"), "\n")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// jaas is a login of Java's clients.
func jaas(module, user, password string) string {
	return fmt.Sprintf(`sasl.jaas.config=org.apache.kafka.common.security.%s required username="%s" password="%s";`, module, user, password)
}

// TestSecureListeners starts a broker from a server.properties as Kafka's manual describes it. Clients connect with certificates, and by logging
// in over TLS.
func TestSecureListeners(t *testing.T) {
	parallel(t)
	s := makeStores(t)
	b := prepareBroker(t, 1)
	ports := freePorts(t, 2)
	ssl, sasl := ports[0], ports[1]
	b.withProperties(
		"process.roles=broker,controller", "controller.quorum.voters=1@"+b.cluster, "controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL",
		"listeners=PLAINTEXT://"+b.addr+",SSL://"+ssl+",SASL_SSL://"+sasl+",CONTROLLER://"+b.cluster, "offsets.topic.replication.factor=1",
		"ssl.keystore.location="+s.path("broker.p12"), "ssl.keystore.password=storepass", "ssl.key.password=storepass",
		"ssl.truststore.location="+s.path("trust.jks"), "ssl.truststore.password=storepass", "ssl.client.auth=required",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
		`listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="a-secret";`,
		"listener.name.sasl_ssl.scram-sha-256."+jaas("scram.ScramLoginModule", "x", "x"), "listener.name.sasl_ssl.scram-sha-512."+jaas("scram.ScramLoginModule", "x", "x"),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS;User:alice;User:bob;User:CN=client,O=Example",
	)
	b.start()
	java := startTools(t, b)
	for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
		java.run(t, tool("ConfigCommand --alter --entity-type users --entity-name bob --add-config "+mechanism+"=[password=b-secret]"))
	}
	createTopic(t, b, "secure", 1)

	plain := []string{"security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", jaas("plain.PlainLoginModule", "alice", "a-secret")}
	scram := []string{"security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", jaas("scram.ScramLoginModule", "bob", "b-secret")}
	byJava := func(addr, name string, properties ...string) func(line string) {
		return func(line string) {
			java.sys = listenerOf{b, addr}
			if said := java.call(t, line+"\n", "ConsoleProducer", "--topic", "secure", "--command-config", s.javaProperties(t, name, properties...)); said.code != 0 {
				t.Errorf("%s: %+v", line, said)
			}
		}
	}
	byKcat := func(addr string, properties ...string) func(line string) {
		return func(line string) {
			in := filepath.Join(t.TempDir(), "line")
			if err := os.WriteFile(in, []byte(line+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			runClient(t, in, append(s.kcat(addr, properties...), "-P", "-t", "secure")...)
		}
	}
	needTool(t, "kcat")
	writers := map[string]func(line string){
		"java with a certificate": byJava(ssl, "ssl", "security.protocol=SSL"),
		"java by PLAIN":           byJava(sasl, "plain", plain...),
		"java by SCRAM":           byJava(sasl, "scram", scram...),
		"kcat with a certificate": byKcat(ssl, "security.protocol=ssl"),
		"kcat by PLAIN":           byKcat(sasl, "security.protocol=sasl_ssl", "sasl.mechanism=PLAIN", "sasl.username=alice", "sasl.password=a-secret"),
		"franz-go":                func(line string) { s.produceByFranz(t, ssl, line) },
	}
	if !againstKafka { // which refuses the nonce of librdkafka before 2.6.1
		writers["kcat by SCRAM"] = byKcat(sasl, "security.protocol=sasl_ssl", "sasl.mechanism=SCRAM-SHA-256", "sasl.username=bob", "sasl.password=b-secret")
	}
	for name, write := range writers {
		write(name)
	}
	out := string(runClient(t, "", append(s.kcat(ssl, "security.protocol=ssl"), "-C", "-t", "secure", "-o", "beginning", "-e", "-q")...))
	for name := range writers {
		if !strings.Contains(out, name+"\n") {
			t.Errorf("%s has written nothing; kcat reads %q", name, out)
		}
	}
	java.sys = listenerOf{b, sasl}
	said := java.call(t, "", "org.apache.kafka.tools.consumer.ConsoleConsumer", "--topic", "secure", "--from-beginning", "--max-messages", strconv.Itoa(len(writers)),
		"--command-config", s.javaProperties(t, "read", scram...))
	if strings.Count(said.out, "\n") != len(writers) {
		t.Errorf("Java reads %+v", said)
	}
}

func (s stores) produceByFranz(t *testing.T, addr, line string) {
	c, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DialTLSConfig(s.goTLS(t)))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := c.ProduceSync(ctx, &kgo.Record{Topic: "secure", Value: []byte(line)}).FirstErr(); err != nil {
		t.Error(err)
	}
}

// listenerOf is a broker at another of its listeners.
type listenerOf struct {
	*broker
	addr string
}

func (l listenerOf) bootstrap() string { return l.addr }

func (s stores) kcat(addr string, properties ...string) []string {
	args := []string{"kcat", "-b", addr}
	for _, p := range append(properties, "ssl.ca.location="+s.ca, "ssl.certificate.location="+s.path("client.pem"), "ssl.key.location="+s.path("client.key")) {
		args = append(args, "-X", p)
	}
	return args
}

func (s stores) goTLS(t testing.TB) *tls.Config {
	t.Helper()
	own, err := tls.LoadX509KeyPair(s.path("client.pem"), s.path("client.key"))
	if err != nil {
		t.Fatal(err)
	}
	ca, err := os.ReadFile(s.ca)
	if err != nil {
		t.Fatal(err)
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(ca)
	return &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: trusted, ServerName: "localhost"}
}

func TestJavaReadsGeneratedKeystores(t *testing.T) {
	parallel(t)
	needTool(t, "keytool")
	dir := t.TempDir()
	runClient(t, "", program, "cert", "create-ca", "--dir", dir)
	runClient(t, "", program, "cert", "create", "broker1", "--dir", dir, "--host", "localhost")
	for store, want := range map[string]string{"ca.p12": "trustedCertEntry", "broker1.p12": "PrivateKeyEntry"} {
		out := string(runClient(t, "", "keytool", "-list", "-keystore", filepath.Join(dir, store), "-storepass", "changeit"))
		if !strings.Contains(out, want) {
			t.Errorf("%s has no %s:\n%s", store, want, out)
		}
	}
}
