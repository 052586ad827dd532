package security

import (
	"strings"
	"testing"
)

// kerberosMappings have the result of Kafka's KerberosShortNamer with the default realm A.COM; "" where it fails.
var kerberosMappings = []struct{ rules, principal, want string }{
	{`DEFAULT`, "alice@A.COM", "alice"},
	{`DEFAULT`, "app/host@A.COM", "app"},
	{`DEFAULT`, "alice@B.COM", ""},
	{`DEFAULT`, "alice@a.com", ""},
	{`DEFAULT`, "a/b/c@A.COM", ""},
	{`RULE:[1:$1@$0](.*@B\.COM)s/@.*//,DEFAULT`, "bob@B.COM", "bob"},
	{`RULE:[1:$1@$0](.*@B\.COM)s/@.*//,DEFAULT`, "bob@B.COM.ORG", ""},
	{`RULE:[1:$1@$0](.*@B\.COM.*)s/@.*//`, "bob@B.COM@C.COM", ""},
	{`RULE:[1:$1@$0],DEFAULT`, "alice@A.COM", ""},
	{`RULE:[2:$2-$1],DEFAULT`, "app/host@B.COM", "host-app"},
	{`RULE:[2:$2-$1],DEFAULT`, "alice@A.COM", "alice"},
	{`RULE:[1:$1]s/a/o/`, "banana@A.COM", "bonana"},
	{`RULE:[1:$1]s/a/o/g`, "banana@A.COM", "bonono"},
	{`RULE:[1:$1]s/.*/x/`, "alice@A.COM", "x"},
	{`RULE:[1:$1]s/.*/x/g`, "alice@A.COM", "xx"},
	{`RULE:[1:$1](svc_.*)s/svc_(.*)/$1/g/U`, "svc_pay@A.COM", "PAY"},
	{`RULE:[1:$1]s/x//L`, "ALICE@A.COM", "alice"},
	{`RULE:[1:$1]/L`, "ALICE@A.COM", "alice"},
	{`RULE:[1:$1]()`, "alice@A.COM", ""},
}

func mapKerberos(m *KerberosMapping, principal string) (string, error) {
	at := strings.LastIndexByte(principal, '@')
	return m.Name(strings.Split(principal[:max(at, 0)], "/"), principal[at+1:])
}

func TestKerberosMapping(t *testing.T) {
	t.Parallel()
	for _, c := range kerberosMappings {
		m, err := ParseKerberosMapping(strings.Split(c.rules, ","), "A.COM")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := mapKerberos(m, c.principal); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
	for _, rule := range []string{"default", "RULE:[:$1]", "RULE:[1:$2]", "RULE:[1:$]", "RULE:[1:$1]s/a/b", "RULE:[1:$1]s/(?=a)//", "RULE:[1:$1]s/a/$1/"} {
		if _, err := ParseKerberosMapping([]string{rule}, "A.COM"); err == nil {
			t.Errorf("accepted %s", rule)
		}
	}
}

func FuzzKerberosMapping(f *testing.F) {
	for _, c := range kerberosMappings {
		f.Add(c.rules, c.principal)
	}
	f.Fuzz(func(t *testing.T, rules, principal string) {
		m, err := ParseKerberosMapping(strings.Split(rules, ","), "A.COM")
		if err != nil {
			return
		}
		if name, err := mapKerberos(m, principal); err == nil && (name == "" || strings.ContainsAny(name, "/@")) {
			t.Fatalf("mapped to %q", name)
		}
	})
}
