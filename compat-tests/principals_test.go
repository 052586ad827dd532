package compat

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// certificateSubjects are what the certificates of clients are made out to: attributes, first the most general one, as TYPE=VALUE or
// TYPE:KIND=VALUE. A plus puts one into the same set as the one before.
var certificateSubjects = []string{
	"C=DE|ST=Hesse|L=Frankfurt|O=Example|OU=People|CN=alice", "CN=alice", "O=Example|CN=alice", "CN=alice|O=Example", "OU=ServiceUsers|CN=kafka-client",
	"C=DE|ST=Hesse|L=Frankfurt|O=Example|OU=ServiceUsers|CN=Billing", "O=Example, Inc.|CN=comma", `O=Back\slash|CN=quote "x"`, "O=Plus+Sign|CN=a=b", "O=<angle>|CN=semi;colon", "CN=#hash", "CN=in#side", "CN= blanks ", "CN=two  blanks",
	"CN=ümläut", "O=株式会社|CN=太郎", "CN=😀", "C:printable=DE|CN:printable=printable", "CN:ia5=ia5", "CN:t61=t61", "CN:bmp=bmp", "CN:numeric=123",
	"DC:ia5=com|DC:ia5=example|OU=Hosts|CN=host1.example.com", "O=Example|UID=1234|CN=uid", "O=Example|EMAIL:ia5=a@example.com|CN=mail", "O=Example|SERIAL=77|CN=serial", "STREET=High Street 1|CN=street",
	"GIVENNAME=Al|SURNAME=Ice|TITLE=Dr|CN=names", "O=Example|OU=One|OU=Two|CN=units", "O=Example|OU=A|+CN=same", "O=Example|CN=b|+UID=a", "CN=UPPER.lower.123", "CN=first|CN=second", "1.2.3.4=own|CN=type",
	"O=Example", "CN=tab\tand\nline", "CN=" + strings.Repeat("x", 64), "OU=x|CN=cn=inner", "C=US|ST=CA|L=SF|O=Acme|OU=Eng|CN=Bob",
}

var attributeTypes = map[string]string{
	"CN": "2.5.4.3", "SURNAME": "2.5.4.4", "SERIAL": "2.5.4.5", "C": "2.5.4.6", "L": "2.5.4.7", "ST": "2.5.4.8", "STREET": "2.5.4.9", "O": "2.5.4.10", "OU": "2.5.4.11", "TITLE": "2.5.4.12",
	"GIVENNAME": "2.5.4.42", "DC": "0.9.2342.19200300.100.1.25", "UID": "0.9.2342.19200300.100.1.1", "EMAIL": "1.2.840.113549.1.9.1",
}

var textKinds = map[string]int{"": asn1.TagUTF8String, "printable": asn1.TagPrintableString, "ia5": asn1.TagIA5String, "t61": asn1.TagT61String, "bmp": asn1.TagBMPString, "numeric": asn1.TagNumericString}

// subjectOf writes a subject as it stands in a certificate.
func subjectOf(t *testing.T, text string) []byte {
	t.Helper()
	var name pkix.RDNSequence
	for part := range strings.SplitSeq(text, "|") {
		part, same := strings.CutPrefix(part, "+")
		head, value, _ := strings.Cut(part, "=")
		label, kind, _ := strings.Cut(head, ":")
		number, ok := attributeTypes[label]
		if !ok {
			number = label
		}
		var oid asn1.ObjectIdentifier
		for n := range strings.SplitSeq(number, ".") {
			i, err := strconv.Atoi(n)
			if err != nil {
				t.Fatal(err)
			}
			oid = append(oid, i)
		}
		content := []byte(value)
		if kind == "bmp" {
			content = nil
			for _, u := range utf16.Encode([]rune(value)) {
				content = append(content, byte(u>>8), byte(u))
			}
		}
		a := pkix.AttributeTypeAndValue{Type: oid, Value: asn1.RawValue{Tag: textKinds[kind], Bytes: content}}
		if same {
			name[len(name)-1] = append(name[len(name)-1], a)
		} else {
			name = append(name, pkix.RelativeDistinguishedNameSET{a})
		}
	}
	raw, err := asn1.Marshal(name)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// TestCertificatePrincipalsMatchKafka compares the principals of client certificates, with and without mapping rules, with
// testdata/principals.txt, which is recorded from Apache Kafka (-record-transcripts). The owner of a delegation token reveals the
// principal.
func TestCertificatePrincipalsMatchKafka(t *testing.T) {
	parallel(t)
	s := makeStores(t)
	b := prepareBroker(t, 1)
	mapped := freePorts(t, 1)[0]
	b.withProperties("process.roles=broker,controller", "controller.quorum.voters="+votersOf([]*broker{b}), "controller.listener.names=CONTROLLER", "offsets.topic.replication.factor=1",
		"listeners=PLAINTEXT://127.0.0.1:0,SSL://"+b.addr+",MAPPED://"+mapped+",CONTROLLER://"+b.cluster, "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,MAPPED:SSL,CONTROLLER:PLAINTEXT",
		"ssl.keystore.location="+s.path("broker.p12"), "ssl.keystore.password=storepass", "ssl.truststore.location="+s.path("trust.jks"), "ssl.truststore.password=storepass",
		"ssl.client.auth=required", "delegation.token.secret.key=of-the-tokens",
		`listener.name.mapped.ssl.principal.mapping.rules=RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/,RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L,RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*),O=.*$/$1/U,DEFAULT`)
	b.exec()
	b.awaitListener()
	sign := newSigner(t, s)
	var out strings.Builder
	for _, subject := range certificateSubjects {
		config := s.goTLS(t)
		config.Certificates = []tls.Certificate{sign(subjectOf(t, subject))}
		fmt.Fprintf(&out, "%q\t%q\t%q\n", subject, principalAt(b.addr, config), principalAt(mapped, config))
	}
	compareRecorded(t, "testdata/principals.txt", out.String(), compareTranscripts)
}

// newSigner returns a function that makes certificates of the stores' authority, for an hour if no end is given.
func newSigner(t *testing.T, s stores) func(subject []byte, end ...time.Time) tls.Certificate {
	t.Helper()
	authority, err := tls.LoadX509KeyPair(s.ca, s.path("ca.key"))
	if err != nil {
		t.Fatal(err)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return func(subject []byte, end ...time.Time) tls.Certificate {
		template := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), RawSubject: subject, NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(time.Hour)}
		if len(end) > 0 {
			template.NotAfter = end[0]
		}
		der, err := x509.CreateCertificate(rand.Reader, template, authority.Leaf, &key.PublicKey, authority.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	}
}

// principalAt is whom a listener takes a client for.
func principalAt(addr string, config *tls.Config) string {
	conn, err := tls.Dial("tcp", addr, config)
	if err != nil {
		return "no connection"
	}
	defer conn.Close()
	req := kmsg.NewPtrCreateDelegationTokenRequest()
	req.Version, req.MaxLifetimeMillis = 3, -1
	w := wire{conn: conn, limit: 30 * time.Second, format: kmsg.NewRequestFormatter(kmsg.FormatterClientID("compat"))}
	resp, err := w.ask(req)
	if err != nil {
		return "closed"
	}
	token := resp.(*kmsg.CreateDelegationTokenResponse)
	if token.ErrorCode != 0 {
		return fmt.Sprintf("error %d", token.ErrorCode)
	}
	return token.PrincipalType + ":" + token.PrincipalName
}
