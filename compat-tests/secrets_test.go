package compat

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// TestSecretsDoNotLeak gives a broker marked secrets of every kind, and runs operations that could expose them: successful and failed
// authentication, token requests, and altered, rejected and described configs. It then searches all the broker's output and responses.
func TestSecretsDoNotLeak(t *testing.T) {
	parallel(t)
	notKafka(t)
	s, i := makeStores(t), startIssuer(t)
	hidden := newHidden(t)
	secret := hidden.secret
	folder := t.TempDir() // holds what is meant to have secrets
	write := func(name, text string) string {
		path := filepath.Join(folder, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	keys := filepath.Join(folder, "marked.p12")
	runClient(t, "", "sh", "-ec", fmt.Sprintf("openssl pkcs12 -in %s -passin pass:storepass -nodes -out %s.pem && openssl pkcs12 -export -in %s.pem -passout pass:%s -out %s", s.path("broker.p12"), keys, keys, secret("store"), keys))
	b := prepareBroker(t, 1, "--log-level", "debug", "--add-scram", "@"+write("first", "SCRAM-SHA-256=[name=first,password="+secret("first-user")+"]\n"))
	sasl, audit := freePorts(t, 1)[0], filepath.Join(filepath.Dir(b.dir), "audit.log")
	prefix := "listener.name.sasl_ssl."
	b.withProperties(append(i.properties("sasl_ssl"), "process.roles=broker,controller", "controller.quorum.voters="+votersOf([]*broker{b}), "controller.listener.names=CONTROLLER",
		"listeners=PLAINTEXT://"+b.addr+",SASL_SSL://"+sasl+",CONTROLLER://"+b.cluster, "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,OAUTHBEARER", "ssl.keystore.location="+keys, "ssl.keystore.password="+secret("store"), "ssl.truststore.location="+keys, "ssl.truststore.password="+secret("store"),
		prefix+`plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="`+secret("node")+`" user_alice="`+secret("alice")+`";`,
		"delegation.token.secret.key="+secret("token-key"), "cluster.secret.file="+write("cluster", secret("cluster")+"\n"), "audit.file="+audit,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS;User:alice")...)
	b.start()
	showSecrets(t, s, i, b, sasl, hidden, write)
	hidden.lookInAnswers(t, b)
	b.stop() // flushes the audit log
	if text, err := os.ReadFile(b.properties); err != nil || len(hidden.found(text)) < 3 {
		t.Errorf("%v: secrets are not even found where they are meant to be", err)
	}
	hidden.lookIn(t, "the log", []byte(b.logText()))
	for _, root := range []string{b.dir, audit} {
		err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			data, err := os.ReadFile(path)
			hidden.lookIn(t, path, data)
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
	if data, err := os.ReadFile(audit); err != nil || !bytes.Contains(data, []byte("login.failed")) {
		t.Errorf("the audit log has no failed login: %v", err)
	}
}

// showSecrets does all that a secret is needed for.
func showSecrets(t *testing.T, s stores, i *issuer, b *broker, sasl string, hidden *hidden, write func(name, text string) string) {
	t.Helper()
	secret := hidden.secret
	admin := kadm.NewClient(openClient(t, b))
	if done, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "carol", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: secret("carol")}}); err != nil || done.Error() != nil {
		t.Fatal(done, err)
	}
	try := func(good bool, mechanism kgo.Opt) *kadm.Client {
		c := kadm.NewClient(openClient(t, listenerOf{b, sasl}, mechanism, kgo.DialTLSConfig(s.goTLS(t)), kgo.RequestRetries(0)))
		if _, err := c.BrokerMetadata(t.Context()); (err == nil) != good {
			t.Errorf("a login: %v", err)
		} else if err != nil {
			hidden.lookIn(t, "an error", []byte(err.Error()))
		}
		return c
	}
	alice := try(true, kgo.SASL(plain.Auth{User: "alice", Pass: secret("alice")}.AsMechanism()))
	try(true, kgo.SASL(scram.Auth{User: "carol", Pass: secret("carol")}.AsSha256Mechanism()))
	try(true, kgo.SASL(scram.Auth{User: "first", Pass: secret("first-user")}.AsSha256Mechanism()))
	try(false, kgo.SASL(plain.Auth{User: "alice", Pass: secret("mistyped")}.AsMechanism()))
	try(false, kgo.SASL(plain.Auth{User: secret("password-as-name"), Pass: "x"}.AsMechanism()))
	try(false, kgo.SASL(scram.Auth{User: "carol", Pass: secret("mistyped")}.AsSha256Mechanism()))
	token, err := alice.CreateDelegationToken(t.Context(), kadm.CreateDelegationToken{})
	if err != nil {
		t.Fatal(err)
	}
	hmac := base64.StdEncoding.EncodeToString(token.HMAC)
	hidden.add("a token", hmac)
	try(true, kgo.SASL(scram.Auth{User: token.TokenID, Pass: hmac, IsToken: true}.AsSha256Mechanism()))
	for good, text := range map[bool]string{true: i.token(t, map[string]any{"sub": "alice"}), false: i.token(t, map[string]any{"sub": "alice", "aud": "others"})} {
		hidden.add("an OAuth token", text[strings.LastIndex(text, "."):])
		try(good, kgo.SASL(oauth.Auth{Token: text}.AsMechanism()))
	}
	for _, setting := range []string{prefixed("ssl.keystore.password", secret("wrong-store")), prefixed("ssl.keystore.location", write("nothing", secret("not-a-store"))), prefixed("plain.sasl.jaas.config", `nonsense "`+secret("jaas")+`"`)} {
		name, value, _ := strings.Cut(setting, "=")
		done, err := admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: name, Value: &value}}, 1)
		hidden.lookIn(t, "the answer to "+name, fmt.Append(nil, done, err))
	}
	for _, args := range [][]string{{"serve", "--config", write("bad.properties", "listeners=SSL://127.0.0.1:0\nssl.keystore.location="+s.path("broker.p12")+"\nssl.keystore.password="+secret("wrong-at-start")+"\nlog.dirs="+t.TempDir()+"\n"), "--cluster-listen", "127.0.0.1:0", "--admin-listen", ""}} {
		out, err := exec.Command(program, args...).CombinedOutput()
		if err == nil {
			t.Errorf("%v does not fail", args)
		}
		hidden.lookIn(t, "what a failed start says", out)
	}
}

func prefixed(name, value string) string { return "listener.name.sasl_ssl." + name + "=" + value }

// hidden are secrets that nobody may see.
type hidden struct {
	t       *testing.T
	mark    string
	secrets map[string][]byte // by what they are
}

func newHidden(t *testing.T) *hidden {
	return &hidden{t: t, mark: "Marked" + strings.ReplaceAll(time.Now().Format("150405.000"), ".", ""), secrets: map[string][]byte{}}
}

// secret makes a secret, or returns the one of that name again.
func (h *hidden) secret(name string) string {
	text := h.mark + name
	h.add(name, text)
	return text
}

func (h *hidden) add(name, text string) { h.secrets[name] = []byte(text) }

// found searches for each secret as it is, in hex, in base64 at any position, and as it stands in an address. It returns what is around each.
func (h *hidden) found(data []byte) map[string][]byte {
	all := map[string][]byte{}
	for name, secret := range h.secrets {
		forms := [][]byte{secret, []byte(hex.EncodeToString(secret)), []byte(url.QueryEscape(string(secret)))}
		for shift := range 3 {
			encoded := base64.StdEncoding.EncodeToString(append(make([]byte, shift), secret...))
			forms = append(forms, []byte(encoded[4:len(encoded)-4])) // without what its neighbours change
		}
		for _, form := range forms {
			if at := bytes.Index(data, form); at >= 0 {
				all[name] = data[max(0, at-100):min(len(data), at+len(form)+20)]
			}
		}
	}
	return all
}

func (h *hidden) lookIn(t *testing.T, where string, data []byte) {
	t.Helper()
	for name, around := range h.found(data) {
		t.Errorf("%s shows %s: %q", where, name, around)
	}
}

// lookInAnswers asks for all that tells of the broker's settings and state.
func (h *hidden) lookInAnswers(t *testing.T, b *broker) {
	t.Helper()
	w := openWire(t, b.addr)
	describe := kmsg.NewPtrDescribeConfigsRequest()
	describe.Version, describe.IncludeSynonyms, describe.IncludeDocumentation = 4, true, true
	describe.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"}, {ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: ""}}
	users := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, req := range []kmsg.Request{describe, users, kmsg.NewPtrDescribeClusterRequest(), kmsg.NewPtrMetadataRequest()} {
		if _, err := w.send(req); err != nil {
			t.Fatal(err)
		}
		frame, err := w.readFrame()
		if err != nil || len(frame) < 10 {
			t.Fatal(err)
		}
		h.lookIn(t, "the answer to "+kmsg.NameForKey(req.Key()), frame)
	}
	for _, page := range []string{"/metrics", "/readyz", "/debug/pprof/goroutine?debug=2"} {
		h.lookIn(t, page, b.page(t, page, h.secret("alice")))
	}
}
