package compat

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	krbclient "github.com/jcmturner/gokrb5/v8/client"
	krbconfig "github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"
)

const (
	krbBroker  = "kafka/localhost@" + homeRealm
	krbAlice   = "alice@" + homeRealm
	krbService = "Billing/host@" + homeRealm // mapped to svc-billing
	krbForeign = "alice@" + foreignRealm     // no rule applies
	krbPartner = "partner@" + foreignRealm   // mapped to partner
)

// kerberized is a broker with a GSSAPI listener, and a plaintext one for the test's own administration.
type kerberized struct {
	*broker
	kdc         *kdc
	sasl, audit string
}

func startKerberized(t *testing.T, k *kdc, settings ...string) *kerberized {
	t.Helper()
	port := portOf(freePorts(t, 1)[0])
	b := &kerberized{prepareBroker(t, 1), k, "localhost:" + port, filepath.Join(t.TempDir(), "audit")}
	b.env = k.env
	b.flags = []string{"--data-dir", b.dir, "--cluster-listen", b.cluster}
	b.properties = k.write(t, port+".properties", strings.Join(append(settings,
		"listeners=PLAINTEXT://"+b.addr+",SASL_PLAINTEXT://127.0.0.1:"+port,
		"advertised.listeners=PLAINTEXT://"+b.addr+",SASL_PLAINTEXT://"+b.sasl,
		"listener.name.sasl_plaintext.gssapi.sasl.jaas.config="+k.jaas(krbBroker),
		"sasl.kerberos.service.name=kafka",
		"sasl.kerberos.principal.to.local.rules=RULE:[2:svc-$1@$0](.*@HOME.TEST)s/@.*///L,RULE:[1:$1@$0](partner@FOREIGN.TEST)s/@.*//,DEFAULT",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS", "audit.file="+b.audit,
	), "\n"))
	b.start()
	return b
}

func (b *kerberized) awaitAudit(t *testing.T, text string) {
	t.Helper()
	eventually(t, "the audit log has "+text, func() bool { return strings.Contains(tail(b.audit, 10_000), text) })
}

// mechanism returns franz-go's GSSAPI. It keeps its service ticket.
func (b *kerberized) mechanism(t *testing.T, principal string) sasl.Mechanism {
	t.Helper()
	config, err := krbconfig.Load(b.kdc.path("krb5.conf"))
	table, keytabErr := keytab.Load(b.kdc.keytab(principal))
	if err := errors.Join(err, keytabErr); err != nil {
		t.Fatal(err)
	}
	name, realm, _ := strings.Cut(principal, "@")
	c := krbclient.NewWithKeytab(name, realm, table, config, krbclient.DisablePAFXFAST(true))
	t.Cleanup(c.Destroy)
	return kerberos.Auth{Client: c, Service: "kafka"}.AsMechanism()
}

func (b *kerberized) produce(t *testing.T, m sasl.Mechanism, topic string) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(b.sasl), kgo.SASL(m))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := c.Ping(ctx); err != nil {
		return err
	}
	return c.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("from franz-go")}).FirstErr()
}

// recordedToken is a mechanism that always sends the same first message.
type recordedToken struct {
	session sasl.Session
	token   []byte
}

func (recordedToken) Name() string { return "GSSAPI" }

func (r recordedToken) Authenticate(context.Context, string) (sasl.Session, []byte, error) {
	return r.session, r.token, nil
}

func (b *kerberized) record(t *testing.T, principal string) recordedToken {
	t.Helper()
	session, token, err := b.mechanism(t, principal).Authenticate(t.Context(), b.sasl)
	if err != nil {
		t.Fatal(err)
	}
	return recordedToken{session, token}
}

func (b *kerberized) kcat(args ...string) []string {
	return append([]string{
		"kcat", "-b", b.sasl, "-X", "broker.address.family=v4", "-X", "security.protocol=SASL_PLAINTEXT", "-X", "sasl.mechanism=GSSAPI",
		"-X", "sasl.kerberos.min.time.before.relogin=0",
	}, args...)
}

func (b *kerberized) clientProperties(t *testing.T, principal string) string {
	return b.kdc.write(t, "client.properties", "security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\nsasl.jaas.config="+b.kdc.jaas(principal))
}

// TestKerberos gives each mapped name access to one topic. The subtests share a ticket cache, so they run in turn.
func TestKerberos(t *testing.T) {
	notKafka(t)
	t.Parallel()
	k := startKDC(t)
	k.add(t, krbBroker, krbAlice, krbService, krbForeign, krbPartner)
	b := startKerberized(t, k)
	for _, user := range []string{"alice", "svc-billing", "partner"} {
		createTopic(t, b.broker, "of-"+user, 1)
		mustAt(t, b.broker, "acl add --operation All --allow-principal "+user+" --topic of-"+user)
	}
	t.Run("franz-go", b.testFranzGo)
	t.Run("kcat", b.testKcat)
	t.Run("Java", b.testJava)
	t.Run("commands", b.testCommands)
	t.Run("replay", b.testReplay)
	t.Run("rotation", b.testRotation)
	t.Run("expiry", b.testExpiry)
}

func (b *kerberized) testFranzGo(t *testing.T) {
	for _, c := range []struct {
		principal, topic string
		want             error
	}{
		{krbAlice, "of-alice", nil},
		{krbService, "of-svc-billing", nil},
		{krbPartner, "of-partner", nil},
		{krbService, "of-alice", kerr.TopicAuthorizationFailed},
		{krbForeign, "of-alice", kerr.SaslAuthenticationFailed},
	} {
		if err := b.produce(t, b.mechanism(t, c.principal), c.topic); !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
	b.awaitAudit(t, `"user":"`+krbForeign+`"`)
}

func (b *kerberized) testKcat(t *testing.T) {
	needTool(t, "kcat")
	k := b.kdc
	k.kinit(t, krbService)
	k.must(t, "from kcat\n", b.kcat("-P", "-t", "of-svc-billing")...)
	if out := k.must(t, "", b.kcat("-C", "-e", "-m", "60", "-t", "of-svc-billing")...); !strings.Contains(out, "from kcat") {
		t.Errorf("consumed %s", out)
	}
	for principal, want := range map[string]string{krbService: "Topic authorization failed", krbForeign: "invalid credentials"} {
		k.kinit(t, principal)
		if out, err := k.run("x\n", b.kcat("-P", "-t", "of-alice")...); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v, want %s\n%s", principal, err, want, out)
		}
	}
}

func (b *kerberized) testJava(t *testing.T) {
	x := startTools(t, &broker{addr: b.sasl}, "-Djava.security.krb5.conf="+b.kdc.path("krb5.conf"))
	for principal, want := range map[string]string{krbAlice: "of-alice", krbService: "of-svc-billing"} {
		if said := x.call(t, "", "TopicCommand", "--list", "--command-config", b.clientProperties(t, principal)); strings.TrimSpace(said.out) != want {
			t.Errorf("%s: %+v, want %s", principal, said, want)
		}
	}
	if said := x.call(t, "", "TopicCommand", "--list", "--command-config", b.clientProperties(t, krbForeign)); !strings.Contains(said.out+said.err, "invalid credentials") {
		t.Errorf("foreign realm: %+v", said)
	}

	// The producer outlasts its session.
	short := startKerberized(t, b.kdc, "connections.max.reauth.ms=2000", "allow.everyone.if.no.acl.found=true")
	createTopic(t, short.broker, "t", 1)
	said := x.callExactly(t, "", "ProducerPerformance", "--bootstrap-server", short.sasl, "--command-config", b.clientProperties(t, krbAlice),
		"--topic", "t", "--num-records", "50", "--throughput", "10", "--record-size", "1", "--print-metrics")
	if !strings.Contains(said.out, "50 records sent") || !reauthenticated.MatchString(said.out) {
		t.Errorf("re-authentication: %+v", said)
	}
}

var reauthenticated = regexp.MustCompile(`successful-reauthentication-total:\S+ +: [1-9]`)

func (b *kerberized) testCommands(t *testing.T) {
	k := b.kdc
	command := func(words string) string {
		return k.must(t, "", append([]string{program}, strings.Fields(words)...)...)
	}
	gssapi := " -b " + b.sasl + " --sasl-mechanism GSSAPI"
	byKeytab := gssapi + " --sasl-user alice --sasl-keytab " + k.keytab(krbAlice)
	k.kinit(t, krbService)
	k.admin(t, homeRealm, "addprinc", "-pw", "secret", "+requires_preauth", "partner")
	for words, want := range map[string]string{
		"topic list" + byKeytab: "of-alice",
		"topic list" + gssapi:   "of-svc-billing",
		"topic list" + gssapi + " --sasl-user partner --sasl-password-file " + k.write(t, "password", "secret"):     "of-partner",
		"kafka-topics --list --bootstrap-server " + b.sasl + " --command-config " + b.clientProperties(t, krbAlice): "of-alice",
	} {
		if out := command(words); !strings.Contains(out, want) || strings.Count(out, "of-") != 1 {
			t.Errorf("%s: want only %s in\n%s", words, want, out)
		}
	}
	command("doctor" + byKeytab)

	// The target has neither krb5.conf nor the keytab.
	target := startBroker(t)
	mustAt(t, b.broker, "acl add --operation Describe --allow-principal alice --cluster")
	profiles := " --config-file " + k.path("profiles.yaml")
	command("profile add target -b " + target.addr + profiles)
	command("profile add source" + byKeytab + profiles)
	writeWords(t, b.broker, "of-alice", 1, "word", 10)
	command("link create source --readable --skip acls,groups,quotas --from-profile source --profile target" + profiles)
	awaitSame(t, b.broker, target, "", "of-alice", 1)
}

// testReplay first uses a token as clients with SaslHandshake v0 do: in bare frames, the last of which has no response.
func (b *kerberized) testReplay(t *testing.T) {
	recorded := b.record(t, krbAlice)
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := net.Dial("tcp4", b.sasl)
	check(c, err)
	defer c.Close()
	c.SetDeadline(time.Now().Add(waitTimeout))
	send := func(body []byte) {
		check(c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)))
	}
	exchange := func(body []byte) []byte {
		send(body)
		var size uint32
		check(nil, binary.Read(c, binary.BigEndian, &size))
		response := make([]byte, size)
		check(io.ReadFull(c, response))
		return response
	}
	request := func(req kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)[4:] }
	exchange(request(&kmsg.SASLHandshakeRequest{Mechanism: "GSSAPI"}))
	_, last, err := recorded.session.Challenge(exchange(recorded.token))
	check(last, err)
	send(last)
	if metadata := exchange(request(&kmsg.MetadataRequest{Version: 1})); !strings.Contains(string(metadata), "of-alice") {
		t.Errorf("metadata: %q", metadata)
	}
	if err := b.produce(t, recorded, "of-alice"); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("replay: %v", err)
	}
	b.awaitAudit(t, "is a replay")
}

func (b *kerberized) testRotation(t *testing.T) {
	needTool(t, "kcat")
	k := b.kdc
	old := b.mechanism(t, krbAlice)
	for _, kind := range []string{"aes128-cts-hmac-sha256-128", "aes256-cts-hmac-sha384-192", "aes128-cts", "aes256-cts"} {
		if err := b.produce(t, old, "of-alice"); err != nil {
			t.Errorf("with a ticket for the first key: %v", err)
		}
		k.admin(t, homeRealm, "ktadd", "-k", k.keytab(krbBroker), "-e", kind+":normal", krbBroker)
		k.admin(t, homeRealm, "setstr", krbBroker, "session_enctypes", kind)
		k.kinit(t, krbAlice)
		k.must(t, kind, b.kcat("-P", "-t", "of-alice")...)
	}
	k.admin(t, homeRealm, "ktremove", "-k", k.keytab(krbBroker), krbBroker, "old")
	if err := b.produce(t, old, "of-alice"); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("with a ticket for a removed key: %v", err)
	}
}

func (b *kerberized) testExpiry(t *testing.T) {
	strict := startKerberized(t, b.kdc, "sasl.kerberos.config.file="+b.kdc.write(t, "strict.conf", "[libdefaults]\nclockskew = 1\n"))
	b.kdc.admin(t, homeRealm, "modprinc", "-maxlife", "1 second", krbBroker)
	recorded := strict.record(t, krbAlice)
	time.Sleep(2 * time.Second) // the ticket's life and the clock skew
	if err := strict.produce(t, recorded, "of-alice"); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("got %v", err)
	}
	strict.awaitAudit(t, "the ticket expired")
}
