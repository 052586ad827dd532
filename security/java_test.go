package security

import (
	"bytes"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// testdata/java.tsv has questions, and the answers that Java and Kafka's own classes give. The test compares ours. compat-tests asks Java
// again (TestJavaStillMatchesFixtures). To ask something new, or for a long random run:
//
//	go test ./security -run JavaDoes -questions /tmp/q.tsv -rounds 1000
//	cd compat-tests && go test -run JavaStill -answers /tmp/q.tsv .      fills in the answers
//	go test ./security -run JavaDoes -java /tmp/q.tsv
var (
	javaFile  = flag.String("java", "testdata/java.tsv", "questions with Java's answers")
	questions = flag.String("questions", "", "write questions without answers to this file")
	rounds    = flag.Int("rounds", 12, "random questions of each kind")
)

var fieldEscapes = strings.NewReplacer("\\", `\\`, "\n", `\n`, "\t", `\t`, "\r", `\r`)

func unescapeField(text string) string {
	return strings.NewReplacer(`\\`, "\\", `\n`, "\n", `\t`, "\t", `\r`, "\r").Replace(text)
}

func TestWeAnswerAsJavaDoes(t *testing.T) {
	if *questions != "" {
		writeQuestions(t)
		return
	}
	data, err := os.ReadFile(*javaFile)
	if err != nil {
		t.Fatal(err)
	}
	wrong, kinds := 0, map[string]int{}
	for i, line := range strings.Split(strings.TrimSuffix(string(data), "\n"), "\n") {
		f := strings.Split(line, "\t")
		for j := range f {
			f[j] = unescapeField(f[j])
		}
		question, want := f[:len(f)-1], f[len(f)-1]
		kinds[question[0]]++
		if got := ourAnswer(t, question); got != want {
			if wrong++; wrong < 20 {
				t.Errorf("line %d: %q: %q, Java says %q", i+1, question, got, want)
			}
		}
	}
	if wrong > 0 || len(kinds) != 6 {
		t.Errorf("%d wrong answers; questions: %v", wrong, kinds)
	}
}

func ourAnswer(t *testing.T, question []string) string {
	switch question[0] {
	case "subject":
		der, err := hex.DecodeString(question[1])
		if err != nil {
			t.Fatal(err)
		}
		name, err := DistinguishedName(der)
		if err != nil {
			return "error"
		}
		return name
	case "mapping":
		m, err := ParsePrincipalMapping(question[1])
		if err != nil {
			return "error"
		}
		name, err := m.Name(question[2])
		if errors.Is(err, ErrNoRule) {
			return "none"
		} else if err != nil {
			return "error"
		}
		return "name " + name
	case "jaas":
		m, err := ParseJAASConfig(question[1])
		if err != nil {
			return "error"
		}
		return entriesText([]LoginModule{m})
	case "jaasfile":
		file, err := ParseJAASFile(question[1])
		if err != nil {
			return "error"
		}
		if modules := file[question[2]]; len(modules) > 0 {
			return entriesText(modules)
		}
		return "none"
	case "acls":
		return ourDecisions(t, question[1] == "true", question[2], question[3])
	case "quotas":
		return ourDelays(t, question[1], question[2])
	}
	t.Fatalf("unknown question %q", question)
	return ""
}

func entriesText(modules []LoginModule) string {
	var out strings.Builder
	for _, m := range modules {
		out.WriteString(m.Class)
		for _, key := range slices.Sorted(maps.Keys(m.Options)) {
			fmt.Fprintf(&out, "|%s=%s", key, m.Options[key].Reveal())
		}
		out.WriteString(";")
	}
	return out.String()
}

func ourDecisions(t *testing.T, allowIfNone bool, acls, asked string) string {
	rules := &Rules{}
	for _, line := range strings.Split(acls, "\n") {
		var a ACL
		if _, err := fmt.Sscanf(line, "%d %s %d %s %s %d %d", &a.Resource, &a.Name, &a.Pattern, &a.Principal, &a.Host, &a.Operation, &a.Permission); err != nil {
			t.Fatal(err)
		}
		rules = rules.With(&a)
	}
	z := Authorizer{SuperUsers: map[Principal]bool{User("root"): true}, AllowIfNoACL: allowIfNone}
	var out strings.Builder
	for _, line := range strings.Split(asked, "\n") {
		f := strings.Split(line, " ")
		who, err := ParsePrincipal(f[0])
		if err != nil {
			t.Fatal(err)
		}
		var operation kmsg.ACLOperation
		var on kmsg.ACLResourceType
		fmt.Sscan(f[2], &operation)
		fmt.Sscan(f[3], &on)
		s, client := z.Subject(rules, who), netip.MustParseAddr(f[1])
		allowed := f[4] != "" && s.Allows(client, operation, on, f[4]) || f[4] == "" && s.AllowsAny(client, operation, on)
		out.WriteByte(map[bool]byte{true: '+', false: '-'}[allowed])
	}
	return out.String()
}

func ourDelays(t *testing.T, limits, uses string) string {
	part := func(text string) QuotaName {
		switch text {
		case "-":
			return QuotaName{}
		case "*":
			return AllOthers
		}
		return Named(text)
	}
	quotas := &Quotas{}
	for _, line := range strings.Split(limits, "\n") {
		f := strings.Split(line, " ")
		limit, err := strconv.ParseFloat(f[2], 64)
		if err != nil {
			t.Fatal(err)
		}
		quotas = quotas.With([]QuotaChange{{QuotaEntity{User: part(f[0]), ClientID: part(f[1])}, ProducerByteRate, limit}})
	}
	rates := map[QuotaEntity]*Rate{}
	var out strings.Builder
	for _, line := range strings.Split(uses, "\n") {
		f := strings.Split(line, " ")
		amount, err1 := strconv.ParseFloat(f[2], 64)
		millis, err2 := strconv.ParseInt(f[3], 10, 64)
		if err1 != nil || err2 != nil {
			t.Fatal(line)
		}
		limit, shared := quotas.For(ProducerByteRate, f[0], f[1])
		if rates[shared] == nil {
			rates[shared] = NewRate(11, time.Second)
		}
		now, delay := time.UnixMilli(millis), time.Duration(0)
		rates[shared].Add(now, amount)
		if limit > 0 {
			delay = rates[shared].Delay(now, limit)
		}
		fmt.Fprintf(&out, "%d ", delay.Milliseconds())
	}
	return out.String()
}

func writeQuestions(t *testing.T) {
	var out bytes.Buffer
	ask := func(fields ...string) {
		for _, f := range fields {
			out.WriteString(fieldEscapes.Replace(f) + "\t")
		}
		out.WriteString("\n")
	}
	r := rand.New(rand.NewPCG(uint64(*rounds), 3))
	for _, q := range chosenQuestions {
		ask(q...)
	}
	for range *rounds {
		ask("subject", hex.EncodeToString(randomSubject(r)))
		ask("mapping", randomMapping(r), pick(r, someSubjects))
		ask("jaas", randomJAAS(r))
		ask("jaasfile", "A { "+randomJAAS(r)+" };", "A")
		acls, asked := make([]string, 1+r.IntN(12)), make([]string, 20)
		seen := map[ACL]bool{}
		for i := range acls {
			a := randomACL(r)
			for seen[a] {
				a = randomACL(r)
			}
			if a.Host == "fe80::1" {
				a.Host = "fe80:0:0:0:0:0:0:1" // Kafka compares texts
			}
			seen[a] = true
			acls[i] = fmt.Sprintf("%d %s %d %s %s %d %d", a.Resource, a.Name, a.Pattern, a.Principal, a.Host, a.Operation, a.Permission)
		}
		for i := range asked {
			name := pick(r, append(someNames, "abx", ""))
			if name == "**" { // in Kafka an ACL for * misses names that begin with it
				name = "b"
			}
			asked[i] = fmt.Sprintf("%s %s %d %d %s", pick(r, []string{"User:alice", "User:bob", "User:carol", "User:root", "Group:alice"}), pick(r, someClients), 2+r.IntN(14), 2+r.IntN(2), name)
		}
		limits, uses := make([]string, 1+r.IntN(5)), make([]string, 25)
		for i := range limits {
			user, client := pick(r, []string{"a", "b", "*", "-"}), pick(r, []string{"x", "y", "*", "-"})
			if user == "-" && client == "-" {
				user = "*"
			}
			limits[i] = fmt.Sprintf("%s %s %d", user, client, 100+r.IntN(3000))
		}
		for i, now := 0, 1_700_000_000_000; i < len(uses); i++ {
			now += pick(r, []int{0, 1, r.IntN(200), r.IntN(2000), r.IntN(14_000)})
			uses[i] = fmt.Sprintf("%s %s %d %d", pick(r, []string{"a", "b", "c"}), pick(r, []string{"x", "y", "z", ""}), r.IntN(12_000), now)
		}
		ask("quotas", strings.Join(limits, "\n"), strings.Join(uses, "\n"))
		ask("acls", fmt.Sprint(r.IntN(2) == 0), strings.Join(acls, "\n"), strings.Join(asked, "\n"))
	}
	if err := os.WriteFile(*questions, out.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}

// randomSubject is a subject with types and values as certificates have them, and worse.
func randomSubject(r *rand.Rand) []byte {
	types := []asn1.ObjectIdentifier{{2, 5, 4, 3}, {2, 5, 4, 3}, {2, 5, 4, 11}, {2, 5, 4, 10}, {2, 5, 4, 6}, {2, 5, 4, 7}, {2, 5, 4, 8}, {2, 5, 4, 9}, {2, 5, 4, 5}, {2, 5, 4, 4},
		{0, 9, 2342, 19200300, 100, 1, 25}, {0, 9, 2342, 19200300, 100, 1, 1}, {1, 2, 840, 113549, 1, 9, 1}, {1, 3, 6, 1, 4, 1, 311, 60, 2, 1, 3}, {2, 5, 4, 97}}
	tags := []int{asn1.TagUTF8String, asn1.TagUTF8String, asn1.TagPrintableString, asn1.TagIA5String, asn1.TagT61String, asn1.TagBMPString, asn1.TagGeneralString, 28, asn1.TagOctetString, asn1.TagInteger}
	pieces := []string{"alice", "Example", "Inc.", " ", "  ", ",", "+", "=", "\"", "\\", "<", ">", "#", ";", "é", "ß", "日本", "\x00", "\r", "\n", "M\xfcller", "\xe9\x82", "\xf0\x9f\x98", "a@b.c", "*", "/", "😀"}
	var sets []asn1.RawValue
	for range 1 + r.IntN(4) {
		var body []byte
		for range 1 + r.IntN(5)/4 {
			var value []byte
			for range r.IntN(5) {
				value = append(value, pick(r, pieces)...)
			}
			tag := pick(r, tags)
			if tag == asn1.TagInteger {
				value = []byte{7}
			}
			der, _ := asn1.Marshal(attribute{pick(r, types), asn1.RawValue{Tag: tag, Bytes: value}})
			body = append(body, der...)
		}
		sets = append(sets, asn1.RawValue{Tag: asn1.TagSet, IsCompound: true, Bytes: body})
	}
	der, _ := asn1.Marshal(sets)
	return der
}

var someSubjects = []string{"CN=alice,OU=ServiceUsers,O=Example,C=DE", "CN=Alice B.,OU=people", "CN=x", "", "OU=a\\,b,CN=ß", "cn=alice"}

func randomMapping(r *rand.Rand) string {
	patterns := []string{"^CN=(.*?),OU=ServiceUsers.*$", "^CN=(.*?),OU=(.*?)(,.*)?$", "CN=(\\w+).*", ".*", "(.*)", "^.*$", ".*?", "CN=.*", "^cn=(.)(.*)$", "[a-z]*", "(C)(N)=.*", "\\/", "CN=x|.*", "(?i)cn=(?<n>.*)", "(", "^CN=([^,]*)\\,?.*"}
	replacements := []string{"$1", "$1@$2", "$0", "x", "", "$3$1", "\\$1", "a\\/b", "$12", "$", "${n}", "$1-", "\\\\", "$01"}
	var rules []string
	for range 1 + r.IntN(3) {
		switch r.IntN(8) {
		case 0:
			rules = append(rules, "DEFAULT")
		case 1:
			rules = append(rules, pick(r, []string{"", "DEFAULTS", "RULE:a/b", "RULE:a/b/X", "RULE:a/b/Lx", "junk", "RULE:a/b/ L", "default"}))
		default:
			rules = append(rules, "RULE:"+pick(r, patterns)+"/"+pick(r, replacements)+"/"+pick(r, []string{"", "L", "U"}))
		}
	}
	return strings.Join(rules, pick(r, []string{",", ", ", " ,\n", " "}))
}

func randomJAAS(r *rand.Rand) string {
	pieces := []string{"a.b.C", "required", "Required", "optional", "user_alice", "=", "=", "\"secret\"", "\"se\\\"c\\101\\n\"", "'x y'", "=", ";", ";", "-", "12", "1.5x", "ab-c", "-5", "$x", "*", "// c\n", "/* c */", "/ c\n", "é", "\"", ",", "\n", ".", "{", "}"}
	if r.IntN(3) > 0 { // one that is valid but for little
		text := "a.b.PlainLoginModule required"
		for range r.IntN(4) {
			text += pick(r, []string{" ", "\n", " // c\n", "/* x\ny */"}) + pick(r, []string{"user_a", "user_b", "username", "x-y", "\"u v\"", "serviceName", "$a_b"}) + pick(r, []string{"=", " = ", "=", ""}) +
				pick(r, []string{"\"secret\"", "secret", "'secret'", "\"\"", "\"a\\\\b\\\"c\"", "\"\\u0041\\61\\477\\t\"", "true", "5", "a5", "a.b", "ü", "x@y", "\"x;y\"", "\"open"})
		}
		return text + pick(r, []string{";", ";", ";", " ;", "", "; x"})
	}
	var out strings.Builder
	for range r.IntN(12) {
		out.WriteString(pick(r, pieces) + pick(r, []string{" ", " ", ""}))
	}
	return out.String()
}

// chosenQuestions are those that people meet.
var chosenQuestions = [][]string{
	{"mapping", "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/,RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L,RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L,DEFAULT", "CN=Adm In,OU=Special,O=Org,L=Here,ST=There,C=DE"},
	{"mapping", "DEFAULT", "CN=a,OU=b"},
	{"mapping", "", "CN=a"},
	{"jaas", "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"admin\" password=\"admin-secret\" user_admin=\"admin-secret\" user_alice=\"alice-secret\";"},
	{"jaas", "org.apache.kafka.common.security.scram.ScramLoginModule required;"},
	{"jaas", ""},
	{"jaasfile", "KafkaServer {\n   org.apache.kafka.common.security.plain.PlainLoginModule required\n   username=\"admin\"\n   password=\"admin-secret\";\n};\nClient { a.B required; };", "KafkaServer"},
	{"jaasfile", "A { a.B required x=\"${/}tmp${{y}}\"; c.D optional; };", "A"},
	{"jaasfile", "A { a.B required; }; A { a.B required; };", "A"},
	{"jaasfile", "A { a.B required x=\"${no.such}\"; };", "A"},
}
