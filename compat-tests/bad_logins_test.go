package compat

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestAuthenticationErrorsMatchKafka compares the responses to invalid authentication attempts with testdata/bad_logins.txt, which is
// recorded from Apache Kafka (-record-transcripts).
func TestAuthenticationErrorsMatchKafka(t *testing.T) {
	s := startSecured(t, "connection.failed.authentication.delay.ms=10", "listener.name.sasl_plaintext.plain.connections.max.reauth.ms=2000")
	p := &loginProbe{t: t, s: s, sasl: s.way(t, "PLAIN").addr, ssl: s.way(t, "certificate, TLS").addr}
	if done, err := kadm.NewClient(openClient(t, s)).AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "bob", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "b"}}); err != nil || done.Error() != nil {
		t.Fatal(done, err)
	}
	pauseForKafka(time.Second)
	for _, c := range []struct {
		name string
		run  func(*loginProbe)
	}{
		{"mechanisms", (*loginProbe).mechanisms}, {"order", (*loginProbe).order}, {"frames", (*loginProbe).frames}, {"PLAIN", (*loginProbe).plain},
		{"SCRAM", (*loginProbe).scram}, {"OAUTHBEARER", (*loginProbe).oauth}, {"again", (*loginProbe).again}, {"TLS", (*loginProbe).tls},
	} {
		fmt.Fprintf(&p.out, "> %s\n", c.name)
		c.run(p)
	}
	compareRecorded(t, "testdata/bad_logins.txt", p.out.String(), compareLogins)
}

// compareLogins compares case by case.
func compareLogins(t *testing.T, want, got string) {
	t.Helper()
	kafka, here := strings.Split(want, "\n\n"), strings.Split(got, "\n\n")
	if len(kafka) != len(here) {
		t.Fatalf("%d cases are recorded, and %d were tried", len(kafka), len(here))
	}
	for i := range kafka {
		name, _, _ := strings.Cut(kafka[i], "\n")
		if d, ok := loginDifferences[name]; ok {
			kafka[i] = strings.Replace(kafka[i], d[0], d[1], 1)
		}
		if kafka[i] != here[i] {
			t.Errorf("Kafka: %s\nhere: %s", kafka[i], here[i])
		}
	}
}

const scramFails = "\tSaslAuthenticate: 58 Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256 \"\"\n"

// loginDifferences are parts of Kafka's answers, by case, and what is there on purpose instead. differences.md has the reasons.
var loginDifferences = map[string][2]string{
	"Metadata in place of the password":  {"\tMetadata is answered", "\tclosed"},
	"no binding, but possible":           {scramFails + "\tclosed", "\tSaslAuthenticate: 0  \"...,...,i=4096\"\n\tSaslAuthenticate: 0  \"...\"\n\tstill open"},
	"an extension that must be known":    {"\tSaslAuthenticate: 0  \"...,...,i=4096\"\n", ""},
	"a short proof":                      {"i=4096\"\n\tclosed\n", "i=4096\"\n" + scramFails},
	"the id of a token without its mark": {scramFails, "\tSaslAuthenticate: 0  \"...,...,i=4096\"\n" + scramFails},
	"another scheme":                     {"\tclosed\n", strings.ReplaceAll(scramFails, "SCRAM-SHA-256", "OAUTHBEARER")},
	"by another mechanism":               {"\tclosed\n", "\tSaslAuthenticate: 58 SASL mechanism 'SCRAM-SHA-256' requested by client is not supported for re-authentication of mechanism 'PLAIN' \"\"\n"},
}

// loginProbe writes down what it did and was answered.
type loginProbe struct {
	t         *testing.T
	s         *secured
	sasl, ssl string
	out       strings.Builder
	w         *wire // the connection of the present case
}

func (p *loginProbe) begin(addr, format string, args ...any) {
	if p.w != nil {
		p.w.close()
	}
	fmt.Fprintf(&p.out, "\n"+format+"\n", args...)
	w, err := dialWire(addr)
	if err != nil {
		p.t.Fatal(err)
	}
	w.limit = 20 * time.Second
	p.w = w
}

var whatDiffersInLogins = regexp.MustCompile(`127\.0\.0\.1:\d+|r=[^,]+|s=[^,]+|v=\S+`)

func (p *loginProbe) told(resp kmsg.Response, err error) {
	if err != nil {
		p.ended(err)
		return
	}
	switch r := resp.(type) {
	case *kmsg.SASLHandshakeResponse:
		slices.Sort(r.SupportedMechanisms) // Kafka has them in no order
		fmt.Fprintf(&p.out, "\tSaslHandshake: %d %v\n", r.ErrorCode, r.SupportedMechanisms)
	case *kmsg.SASLAuthenticateResponse:
		text := "null"
		if r.ErrorMessage != nil {
			text = *r.ErrorMessage
		}
		fmt.Fprintf(&p.out, "\tSaslAuthenticate: %d %s %q\n", r.ErrorCode, text, whatDiffersInLogins.ReplaceAllString(string(r.SASLAuthBytes), "..."))
	default:
		fmt.Fprintf(&p.out, "\t%s is answered\n", kmsg.NameForKey(resp.Key()))
	}
}

func (p *loginProbe) ended(err error) {
	if _, ok := errors.AsType[net.Error](err); ok && strings.Contains(err.Error(), "timeout") {
		fmt.Fprintln(&p.out, "\tstill open")
		return
	}
	fmt.Fprintln(&p.out, "\tclosed")
}

// goesOn tells whether the connection is still open.
func (p *loginProbe) goesOn() {
	p.w.conn.SetReadDeadline(time.Now().Add(500 * time.Millisecond))
	_, err := p.w.conn.Read(make([]byte, 1))
	p.ended(err)
}

func (p *loginProbe) shake(version int16, mechanism string) {
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Version, req.Mechanism = version, mechanism
	p.told(p.w.ask(req))
}

// say sends a message of a login, and returns the answer.
func (p *loginProbe) say(message string) string {
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.Version, req.SASLAuthBytes = 2, []byte(message)
	resp, err := p.w.ask(req)
	p.told(resp, err)
	if err != nil {
		return ""
	}
	return string(resp.(*kmsg.SASLAuthenticateResponse).SASLAuthBytes)
}

func (p *loginProbe) mechanisms() {
	for _, mechanism := range []string{"NONE", "GSSAPI", "plain", ""} {
		p.begin(p.sasl, "%q", mechanism)
		p.shake(1, mechanism)
		p.goesOn()
	}
	p.begin(p.s.addr, "on a listener without SASL")
	p.shake(1, "PLAIN")
	p.say("\x00alice\x00x")
	p.goesOn()
	p.begin(p.sasl, "an unknown one in version 0")
	p.shake(0, "NONE")
	p.goesOn()
}

func (p *loginProbe) order() {
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.Version = 9
	p.begin(p.sasl, "Metadata before the login")
	p.told(p.w.ask(metadata))
	p.begin(p.sasl, "Produce before the login")
	p.told(p.w.ask(produceRequest("orders", 0, recordBatch([]byte("x")))))
	p.begin(p.sasl, "Metadata in place of the password")
	p.shake(1, "PLAIN")
	p.told(p.w.ask(metadata))
	p.begin(p.sasl, "SaslAuthenticate without SaslHandshake")
	p.say("\x00alice\x00x")
	p.begin(p.sasl, "SaslHandshake twice")
	p.shake(1, "PLAIN")
	p.shake(1, "PLAIN")
	p.begin(p.sasl, "again after the login, where it has no end")
	p.shake(1, "SCRAM-SHA-256")
	p.byScram("bob", "b", scramChange{})
	p.shake(1, "SCRAM-SHA-256")
	p.say("x")
	p.told(p.w.ask(metadata))
}

func (p *loginProbe) frames() {
	for _, size := range []uint32{524288, 524289, 1<<31 - 1, 1 << 31, 1<<32 - 1} {
		p.begin(p.sasl, "a frame that claims %d bytes", size)
		p.w.conn.Write(binary.BigEndian.AppendUint32(nil, size))
		p.goesOn()
	}
	p.begin(p.sasl, "bare messages with a wrong password")
	p.shake(0, "PLAIN")
	message := "\x00alice\x00wrong"
	p.w.conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
	p.goesOn()
}

func (p *loginProbe) plain() {
	for _, message := range []string{"\x00alice\x00wrong", "\x00nobody\x00wrong", "\x00alice\x00", "\x00\x00x", "alice\x00alice\x00wrong", "bob\x00alice\x00" + alicePassword, "alice\x00alice\x00" + alicePassword, "", "alice", "alice\x00x", "a\x00b\x00c\x00d", "a\x00b\x00c\x00d\x00e"} {
		p.begin(p.sasl, "%q", message)
		p.shake(1, "PLAIN")
		p.say(message)
		p.goesOn()
	}
}

// scramChange is what a login by SCRAM does otherwise than it should.
type scramChange struct {
	first func(string) string // of the first message
	final func(string) string // of the last one, without the proof
	proof func(string) string
}

// byScram logs in by SCRAM-SHA-256.
func (p *loginProbe) byScram(user, password string, change scramChange) {
	apply := func(f func(string) string, text string) string {
		if f == nil {
			return text
		}
		return f(text)
	}
	first := apply(change.first, "n,,n="+user+",r=clientnonce")
	server := p.say(first)
	if server == "" {
		return
	}
	fields := strings.Split(server, ",")
	salt, _ := base64.StdEncoding.DecodeString(fields[1][2:])
	salted, err := pbkdf2.Key(sha256.New, password, salt, 4096, 32)
	if err != nil {
		p.t.Fatal(err)
	}
	sign := func(key []byte, text string) []byte {
		m := hmac.New(sha256.New, key)
		m.Write([]byte(text))
		return m.Sum(nil)
	}
	final := apply(change.final, "c=biws,"+fields[0])
	_, bare, _ := strings.Cut(first, ",")
	_, bare, _ = strings.Cut(bare, ",")
	clientKey := sign(salted, "Client Key")
	stored := sha256.Sum256(clientKey)
	subtle.XORBytes(clientKey, clientKey, sign(stored[:], bare+","+server+","+final))
	p.say(final + apply(change.proof, ",p="+base64.StdEncoding.EncodeToString(clientKey)))
}

func (p *loginProbe) scram() {
	replace := func(from, to string) func(string) string {
		return func(text string) string { return strings.Replace(text, from, to, 1) }
	}
	for _, c := range []struct {
		name, user, password string
		change               scramChange
	}{
		{"a wrong password", "bob", "wrong", scramChange{}},
		{"the right one", "bob", "b", scramChange{}},
		{"binding to TLS", "bob", "b", scramChange{first: replace("n,,", "p=tls-unique,,")}},
		{"no binding, but possible", "bob", "b", scramChange{first: replace("n,,", "y,,"), final: replace("biws", "eSws")}},
		{"no header", "bob", "b", scramChange{first: replace("n,,", "")}},
		{"as himself", "bob", "b", scramChange{first: replace("n,,", "n,a=bob,"), final: replace("biws", "bixhPWJvYiw=")}},
		{"as somebody else", "bob", "b", scramChange{first: replace("n,,", "n,a=eve,"), final: replace("biws", "bixhPWV2ZSw=")}},
		{"an extension", "bob", "b", scramChange{first: func(text string) string { return text + ",x=y" }}},
		{"an extension that must be known", "bob", "b", scramChange{first: replace("n=", "m=x,n=")}},
		{"an empty name", "", "b", scramChange{}},
		{"a wrong escape in the name", "b=2Xob", "b", scramChange{}},
		{"no nonce", "bob", "b", scramChange{first: replace("clientnonce", "")}},
		{"another nonce", "bob", "b", scramChange{final: replace("r=client", "r=other")}},
		{"another header at the end", "bob", "b", scramChange{final: replace("biws", "eSws")}},
		{"no proof", "bob", "b", scramChange{proof: func(string) string { return "" }}},
		{"a short proof", "bob", "b", scramChange{proof: func(string) string { return ",p=AAAA" }}},
		{"a proof that is no base64", "bob", "b", scramChange{proof: func(string) string { return ",p=***" }}},
		{"the id of a token without its mark", "bob", "b", scramChange{first: func(text string) string { return text + ",tokenauth=true" }}},
	} {
		p.begin(p.sasl, "%s", c.name)
		p.shake(1, "SCRAM-SHA-256")
		p.byScram(c.user, c.password, c.change)
		p.goesOn()
	}
	p.begin(p.sasl, "nothing")
	p.shake(1, "SCRAM-SHA-256")
	p.say("")
}

func (p *loginProbe) oauth() {
	bearer := func(token string) string { return "n,,\x01auth=Bearer " + token + "\x01\x01" }
	good := p.s.issuer.token(p.t, map[string]any{"sub": "alice"})
	now := time.Now().Unix()
	for _, c := range []struct{ name, message string }{
		{"good", bearer(good)}, {"as oneself", strings.Replace(bearer(good), "n,,", "n,a=alice,", 1)}, {"as somebody else", strings.Replace(bearer(good), "n,,", "n,a=eve,", 1)},
		{"garbage", bearer("garbage")}, {"no token", "n,,\x01\x01"}, {"another scheme", "n,,\x01auth=Basic " + good + "\x01\x01"}, {"no end", "n,,\x01auth=Bearer " + good}, {"nothing", ""},
		{"without signature", bearer(good[:strings.LastIndex(good, ".")+1])}, {"a changed signature", bearer(good[:len(good)-6] + "AAAAAA")},
		{"without algorithm", bearer(unsignedToken(p.t, "alice"))},
		{"expired", bearer(p.s.issuer.token(p.t, map[string]any{"sub": "alice", "exp": now - 100}))}, {"without end", bearer(p.s.issuer.token(p.t, map[string]any{"sub": "alice", "exp": nil}))},
		{"for others", bearer(p.s.issuer.token(p.t, map[string]any{"sub": "alice", "aud": "others"}))}, {"for several", bearer(p.s.issuer.token(p.t, map[string]any{"sub": "alice", "aud": []string{"others", "kafka"}}))},
		{"from others", bearer(p.s.issuer.token(p.t, map[string]any{"sub": "alice", "iss": "others"}))}, {"for nobody", bearer(p.s.issuer.token(p.t, nil))}, {"for a number", bearer(p.s.issuer.token(p.t, map[string]any{"sub": 5}))},
		{"not yet", bearer(p.s.issuer.token(p.t, map[string]any{"sub": "alice", "nbf": now + 1000}))}, {"with an extension", "n,,\x01auth=Bearer " + good + "\x01trace=1\x01\x01"}, {"with a wrong extension", "n,,\x01auth=Bearer " + good + "\x01tr4ce=1\x01\x01"},
	} {
		p.begin(p.sasl, "%s", c.name)
		p.shake(1, "OAUTHBEARER")
		if answer := p.say(c.message); strings.Contains(answer, "status") {
			p.say("\x01")
		}
		p.goesOn()
	}
}

func unsignedToken(t *testing.T, user string) string {
	payload, err := json.Marshal(map[string]any{"sub": user, "iat": time.Now().Unix(), "exp": time.Now().Unix() + 1000, "aud": "kafka"})
	if err != nil {
		t.Fatal(err)
	}
	return base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + base64.RawURLEncoding.EncodeToString(payload) + "."
}

// again logs in again, where a login by PLAIN ends after two seconds.
func (p *loginProbe) again() {
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.Version = 9
	for _, c := range []struct{ name, mechanism, message string }{
		{"as before", "PLAIN", "\x00alice\x00" + alicePassword}, {"as somebody else", "PLAIN", "\x00carol\x00c"}, {"with a wrong password", "PLAIN", "\x00alice\x00wrong"}, {"by another mechanism", "SCRAM-SHA-256", "n,,n=alice,r=x"},
	} {
		p.begin(p.sasl, "%s", c.name)
		p.shake(1, "PLAIN")
		p.say("\x00alice\x00" + alicePassword)
		time.Sleep(1100 * time.Millisecond) // sooner it is refused
		p.shake(1, c.mechanism)
		p.say(c.message)
		p.told(p.w.ask(metadata))
	}
	p.begin(p.sasl, "not at all")
	p.shake(1, "PLAIN")
	p.say("\x00alice\x00" + alicePassword)
	time.Sleep(2200 * time.Millisecond) // the session expires
	p.told(p.w.ask(metadata))
}

func (p *loginProbe) tls() {
	p.begin(p.ssl, "a request without TLS")
	p.told(p.w.ask(kmsg.NewPtrApiVersionsRequest()))
	p.begin(p.s.addr, "TLS on a plain listener")
	if err := tls.Client(p.w.conn, &tls.Config{ServerName: "localhost"}).Handshake(); err != nil {
		p.ended(err)
	}
	sign, foreign := newSigner(p.t, p.s.stores), newSigner(p.t, makeForeignStores(p.t))
	subject := subjectOf(p.t, "O=Example|CN=client")
	for _, c := range []struct {
		name string
		own  []tls.Certificate
	}{
		{"a good certificate", []tls.Certificate{sign(subject)}}, {"none", nil}, {"of another authority", []tls.Certificate{foreign(subject)}},
		{"expired", []tls.Certificate{sign(subject, time.Now().Add(-time.Hour))}},
	} {
		config := p.s.stores.goTLS(p.t)
		config.Certificates = c.own
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { // also one that the listener does not ask for
			if len(c.own) == 0 {
				return &tls.Certificate{}, nil
			}
			return &c.own[0], nil
		}
		p.begin(p.ssl, "%s", c.name)
		p.w.conn = tls.Client(p.w.conn, config)
		_, err := p.w.ask(kmsg.NewPtrApiVersionsRequest())
		if err == nil {
			fmt.Fprintln(&p.out, "\tanswered")
		} else {
			fmt.Fprintln(&p.out, "\trefused")
		}
	}
}

// makeForeignStores has an authority that nobody trusts.
func makeForeignStores(t *testing.T) stores {
	t.Helper()
	dir := t.TempDir()
	s := stores{dir: dir, ca: filepath.Join(dir, "ca.pem")}
	runClient(t, "", "openssl", "req", "-new", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", s.path("ca.key"), "-out", s.ca, "-subj", "/CN=Foreign")
	return s
}

// page gets a page of the admin listener as alice.
func (b *broker) page(t *testing.T, path, password string) []byte {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, "http://"+b.admin+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth("alice", password)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s, %v", path, resp.Status, err)
	}
	return text
}
