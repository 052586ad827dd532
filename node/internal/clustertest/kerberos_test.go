package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/kerberostest"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/security/kerberos"
)

const (
	kerberosJAAS  = "listener.name.sasl_plaintext.gssapi.sasl.jaas.config=" + kerberos.LoginModule + " required "
	kerberosEntry = kerberosJAAS + `keyTab="keytab" principal="` + kerberostest.Service + `";`
	kerberosRules = "sasl.kerberos.principal.to.local.rules"
)

func tryKerberosNode(t *testing.T, settings ...string) (*Node, error) {
	fs := env.NewMem()
	if err := fs.WriteFileAtomic("keytab", keytabFor("valid")); err != nil {
		t.Fatal(err)
	}
	failOn(t, fs.WriteFileAtomic("other-keytab", keytabFor("removed")))
	n, err := tryNode(t, fs, append([]string{"listeners=SASL_PLAINTEXT://127.0.0.1:0", kerberosEntry}, settings...)...)
	if err == nil {
		t.Cleanup(func() { stopNode(t, n) })
	}
	return n, err
}

func TestInvalidKerberosSettingsFailStartup(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		for setting, want := range map[string]string{
			kerberosJAAS + `keyTab="keytab";`:                    "needs the options keyTab and principal",
			kerberosJAAS + `keyTab="missing" principal="a/b@C";`: "keytab missing",
			kerberosJAAS + `keyTab="keytab" principal="a/b@C";`:  "no key for a/b@C",
			kerberosJAAS + `keyTab="keytab" principal="a/b";`:    "has no realm",
			"sasl.kerberos.service.name=other":                   "does not match the principal",
			"sasl.kerberos.config.file=missing":                  "krb5.conf",
			kerberosRules + "=RULE:[1:$2]":                       "invalid rule",
		} {
			if _, err := tryKerberosNode(t, setting); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %s", setting, err, want)
			}
		}
	})
}

func TestKerberosRulesChangeAtRunTime(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, err := tryKerberosNode(t)
		if err != nil {
			t.Fatal(err)
		}
		as := func(principal string) *kgo.Client {
			return client(t, n, kgo.SASL(kerberostest.NewTicket(principal, time.Now())), kgo.RequestRetries(0))
		}
		setRules := func(rules string) error {
			change := []kadm.AlterConfig{{Name: "listener.name.sasl_plaintext." + kerberosRules, Value: &rules}}
			results, err := kadm.NewClient(as("alice@EXAMPLE.COM")).AlterBrokerConfigs(t.Context(), change, n.ID)
			if err != nil {
				t.Fatal(err)
			}
			return results[0].Err
		}
		if as("bob@EXAMPLE.ORG").Ping(t.Context()) == nil {
			t.Error("DEFAULT accepted a foreign realm")
		}
		if setRules("RULE:broken") == nil {
			t.Error("an invalid rule was accepted")
		}
		if err := setRules("RULE:[1:$1]"); err != nil {
			t.Fatal(err)
		}
		testwait.Until(t, "the new rule has an effect", func() bool { return as("bob@EXAMPLE.ORG").Ping(t.Context()) == nil })
	})
}

func TestSwitchingKeytabEndsSessions(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, err := tryKerberosNode(t)
		failOn(t, err)
		session := client(t, n, kgo.SASL(ticketFor("alice")), kgo.RequestRetries(0), kgo.ConnIdleTimeout(5*time.Minute))
		failOn(t, session.Ping(t.Context()))
		name, entry, _ := strings.Cut(strings.Replace(kerberosEntry, `"keytab"`, `"other-keytab"`, 1), "=")
		// The change may end this session before its response arrives.
		results, err := kadm.NewClient(session).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: name, Value: &entry}}, n.ID)
		for deadline := time.Now().Add(time.Minute); session.Ping(t.Context()) == nil; time.Sleep(50 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("the session outlives its keytab; result of the change: %v, %v", results, err)
			}
		}
		failOn(t, client(t, n, kgo.SASL(ticketFor("removed"))).Ping(t.Context()))
	})
}

// ticketFor gives the user "removed" a ticket under a service key of its own.
func ticketFor(user string) kerberostest.Ticket {
	ticket := kerberostest.NewTicket(user+"@EXAMPLE.COM", time.Now())
	if user == "removed" {
		ticket.ServicePassword = "withdrawn"
	}
	return ticket
}

func keytabFor(users ...string) []byte {
	var tickets []kerberostest.Ticket
	for _, user := range users {
		tickets = append(tickets, ticketFor(user))
	}
	return kerberostest.Keytab(tickets...)
}

// kerberosKind is the row of TestAuthenticationMatrix.
func kerberosKind() credentialKind {
	return credentialKind{
		protocol: "SASL_SSL",
		settings: []string{
			"sasl.enabled.mechanisms=GSSAPI",
			strings.Replace(kerberosEntry, "sasl_plaintext", "client", 1), strings.Replace(kerberosEntry, "sasl_plaintext", "gateway", 1),
		},
		issue: func(_ *authFixture, user string, expires time.Time) testCredential {
			ticket := ticketFor(user)
			ticket.End = expires.Add(-5 * time.Minute) // the clock skew
			return testCredential{mechanism: ticket, kafkaOnly: true}
		},
		wrong: func(_ *authFixture, user string) testCredential {
			ticket := ticketFor(user)
			ticket.ServicePassword = "wrong"
			return testCredential{mechanism: ticket, kafkaOnly: true}
		},
		remove: func(f *authFixture, _ string) { failOn(f.t, f.disk.WriteFileAtomic("keytab", keytabFor("valid"))) },
	}
}
