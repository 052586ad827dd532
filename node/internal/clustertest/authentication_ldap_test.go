package clustertest

import (
	"crypto/tls"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	ber "github.com/go-asn1-ber/asn1-ber"
	"github.com/go-ldap/ldap/v3"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// testDirectory is an LDAP server for equality filters and their alternatives. The DN of a user is its name. Binds hang if the user or the
// password begins with "slow". compat-tests uses the real slapd and Samba.
type testDirectory struct {
	listener net.Listener
	users    sync.Map // of directoryUser, by name
	hangs    atomic.Bool
	hanging  atomic.Int32 // connections
	badBinds atomic.Int32
	down     atomic.Bool // connections are closed at once
	hidden   sync.Map    // the names of the groups that searches omit
	memberOf atomic.Bool // user entries list their groups
}

const groupBase = "ou=groups"

func groupDN(name string) string { return "cn=" + name + "," + groupBase }

type directoryUser struct {
	password string
	groups   []string
}

func startLDAPFixture(t *testing.T, extra ...string) (*authFixture, *testDirectory) {
	l := tls.NewListener(bubble.Listen(t), serverTLS(t))
	d := &testDirectory{listener: l}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go d.serve(c)
		}
	}()
	return startGroupFixture(t, append([]string{
		"sasl.ldap.urls=ldaps://" + l.Addr().String(), "sasl.ldap.ca.file=ca.pem", "sasl.ldap.cache.ms=500", "sasl.ldap.timeout.ms=3600000",
		"sasl.ldap.user.search.base=users", "sasl.ldap.group.search.base=" + groupBase,
	}, extra...)...), d
}

func (d *testDirectory) set(name, password string, groups ...string) testCredential {
	d.users.Store(name, directoryUser{password, groups})
	return plainCredential(name, password)
}

func (d *testDirectory) find(name string) (directoryUser, bool) {
	value, _ := d.users.Load(name)
	user, ok := value.(directoryUser)
	return user, ok
}

func berList(class ber.Class, tag ber.Tag, children ...*ber.Packet) *ber.Packet {
	p := ber.Encode(class, ber.TypeConstructed, tag, nil, "")
	for _, child := range children {
		p.AppendChild(child)
	}
	return p
}

func berSequence(children ...*ber.Packet) *ber.Packet {
	return berList(ber.ClassUniversal, ber.TagSequence, children...)
}

func berString(text string) *ber.Packet {
	return ber.NewString(ber.ClassUniversal, ber.TypePrimitive, ber.TagOctetString, text, "")
}

func ldapResult(tag ber.Tag, code int) *ber.Packet {
	return berList(ber.ClassApplication, tag, ber.NewInteger(ber.ClassUniversal, ber.TypePrimitive, ber.TagEnumerated, code, ""), berString(""), berString(""))
}

func ldapEntry(dn string, attributes map[string][]string) *ber.Packet {
	list := berSequence()
	for name, values := range attributes {
		set := berList(ber.ClassUniversal, ber.TagSet)
		for _, value := range values {
			set.AppendChild(berString(value))
		}
		list.AppendChild(berSequence(berString(name), set))
	}
	return berList(ber.ClassApplication, ldap.ApplicationSearchResultEntry, berString(dn), list)
}

func (d *testDirectory) userEntry(name string, user directoryUser) *ber.Packet {
	attributes := map[string][]string{"uid": {name}}
	if d.memberOf.Load() {
		attributes["memberOf"] = []string{"cn=outside,ou=other"}
		for _, group := range user.groups {
			attributes["memberOf"] = append(attributes["memberOf"], strings.ToUpper(groupDN(group)))
		}
	}
	return ldapEntry(name, attributes)
}

func (d *testDirectory) groupEntries(member directoryUser) (entries []*ber.Packet) {
	for _, name := range member.groups {
		if _, hidden := d.hidden.Load(name); !hidden {
			entries = append(entries, ldapEntry(groupDN(name), map[string][]string{"cn": {name}}))
		}
	}
	return entries
}

func (d *testDirectory) serve(c net.Conn) {
	defer c.Close()
	time.Sleep(time.Millisecond) // a failure is shared with the attempts that began before the query ended
	hang := func() {
		d.hanging.Add(1)
		_, _ = io.Copy(io.Discard, c)
	}
	if d.hangs.Load() {
		hang()
	}
	for request, err := ber.ReadPacket(c); err == nil && !d.down.Load(); request, err = ber.ReadPacket(c) {
		if op := request.Children[1]; op.Tag == ldap.ApplicationBindRequest &&
			(strings.HasPrefix(op.Children[1].Data.String(), "slow") || strings.HasPrefix(op.Children[2].Data.String(), "slow")) {
			hang()
		}
		for _, response := range d.respond(request.Children[1]) {
			_, _ = c.Write(berSequence(request.Children[0], response).Bytes())
		}
	}
}

func (d *testDirectory) respond(op *ber.Packet) (responses []*ber.Packet) {
	if op.Tag == ldap.ApplicationBindRequest {
		user, _ := d.find(op.Children[1].Data.String())
		if password := op.Children[2].Data.String(); password != "" && password != user.password {
			d.badBinds.Add(1)
			return append(responses, ldapResult(ldap.ApplicationBindResponse, ldap.LDAPResultInvalidCredentials))
		}
		return append(responses, ldapResult(ldap.ApplicationBindResponse, 0))
	}
	filters := []*ber.Packet{op.Children[6]}
	switch filters[0].Tag {
	case ldap.FilterOr:
		filters = filters[0].Children
	case ldap.FilterPresent:
		if op.Children[0].Data.String() == groupBase && filters[0].Data.String() == "member" {
			for _, user := range d.users.Range {
				responses = append(responses, d.groupEntries(user.(directoryUser))...)
			}
		}
		filters = nil
	}
	for _, filter := range filters {
		name := strings.ToLower(strings.TrimSpace(filter.Children[1].Data.String()))
		name = strings.TrimSuffix(strings.TrimPrefix(name, "cn="), ","+groupBase)
		if user, ok := d.find(name); ok && op.Children[0].Data.String() == "users" {
			responses = append(responses, d.userEntry(name, user))
		} else {
			responses = append(responses, d.groupEntries(user)...)
		}
	}
	return append(responses, ldapResult(ldap.ApplicationSearchResultDone, 0))
}

func TestAuthenticationMatrixLDAP(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, d := startLDAPFixture(t, "sasl.shared.user.names=shared")
		alice := d.set("alice", "secret", "staff")
		valid := f.expect("valid", alice, accessGranted)
		f.expect("without a group", d.set("guest", "secret"), accessDenied)
		f.expect("of a denied group", d.set("intern", "secret", "staff", "interns"), accessDenied)
		f.expect("wrong", plainCredential("intern", "wrong"), accessUnauthenticated)
		f.expectAt("with an empty password", plainCredential("guest", ""), accessUnauthenticated, f.byAPI, f.byConsole) // franz-go sends none
		d.set("denied", "secret", "staff")
		f.expect("of a denied user in another spelling", plainCredential(" DENIED", "secret"), accessDenied)
		f.setScram(kadm.ScramSha512, "shared", "other")
		f.expect("with a shared name", d.set("shared", "secret", "staff"), accessGranted)

		removed := d.set("removed", "secret", "staff")
		changed := d.set("changed", "secret", "staff")
		demoted := d.set("demoted", "secret", "staff")
		sessions := f.expectAllGranted(removed, changed, demoted)
		d.users.Delete("removed")
		d.set("changed", "other", "staff")
		d.set("demoted", "secret")
		f.expectEnd("removed from the directory", removed, sessions[0])
		f.expectEnd("changed", changed, sessions[1])
		f.expectDemotion(demoted, sessions[2])

		d.listener.Close()
		f.expectOutage(alice)
		delete(valid, "console") // each page needs the current groups
		for name, ended := range valid {
			if ended() {
				t.Errorf("the outage has ended the session at the %s", name)
			}
		}
	})
}

func TestDirectoryUsersCannotTakeLocalNames(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, d := startLDAPFixture(t, "super.users=User:broker;User:root")
		f.setScram(kadm.ScramSha256, "scram", "other")
		f.setPlain("plain", "other")
		for _, name := range []string{"root", "scram", "plain"} {
			d.set(name, "secret", "staff")
			for _, spelling := range []string{name, strings.ToUpper(name)} {
				f.expectAt(spelling, plainCredential(spelling, "secret"), accessUnauthenticated, f.byKafka("CLIENT"), f.byAPI)
			}
		}
	})
}

func TestHangingDirectoryStallsNoLocalUser(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, d := startLDAPFixture(t, "super.users=User:broker;User:local")
		alice := d.set("alice", "secret", "staff")
		f.expectAt("wrong", plainCredential("alice", "wrong"), accessUnauthenticated, f.byAPI)
		if n := d.badBinds.Load(); n != 1 {
			t.Errorf("one wrong password caused %d binds", n)
		}
		d.hangs.Store(true)
		web := f.https(t, alice, false)
		go func() {
			if response, err := web.Get(f.adminURL() + "/metrics"); err == nil {
				response.Body.Close()
			}
		}()
		testwait.Until(t, "a login waits for the directory", func() bool { return d.hanging.Load() > 0 })
		f.expect("of a local user", f.setScram(kadm.ScramSha512, "local", "secret"), accessGranted)
		f.node.SASL.Close() // or the shutdown would wait for that login
	})
}

func TestNestedAndRequiredGroups(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, d := startLDAPFixture(t, "sasl.ldap.group.lookup=nested", "sasl.ldap.required.group=admins,employees")
		d.set("team", "", "department")
		d.set("department", "", "team", "staff", "employees")
		d.set("summer", "", "interns")
		alice := d.set("alice", "secret", "team")
		sessions := f.expect("in nested groups", alice, accessGranted)
		f.expect("in a denied parent group", d.set("bob", "secret", "team", "summer"), accessDenied)
		f.expect("without a required group", d.set("carol", "secret", "staff"), accessUnauthenticated)
		f.expect("with a domain that the server does not have", plainCredential(`OTHER\alice`, "secret"), accessUnauthenticated)
		d.set("department", "", "staff")
		f.expectEnd("removed from the required group", alice, sessions)
	})
}

func TestMissingTokenGroupsAreNotAnEmptySet(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, d := startLDAPFixture(t, "sasl.ldap.group.lookup=tokenGroups")
		f.expectOutage(d.set("alice", "secret"))
		f.awaitProviderFinding("", "")
		f.expectOutage(d.set("bob", "secret"))
		f.awaitProviderFinding("identity_provider_degraded", "tokenGroups cannot be read")
	})
}

func TestIneffectiveGroupSettingsFailStartup(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const base = "listeners=SASL_PLAINTEXT://127.0.0.1:0 sasl.enabled.mechanisms=PLAIN sasl.ldap.urls=ldap://127.0.0.1:1 sasl.ldap.user.search.base=o=x "
		const filter = "sasl.ldap.group.search.base=o=x sasl.ldap.group.search.filter=(memberUid={user}) "
		for settings, want := range map[string]string{
			"sasl.ldap.required.group=staff":              "group.search.base must be set",
			"sasl.ldap.group.lookup=nested":               "group.search.base must be set",
			filter + "sasl.ldap.group.lookup=nested":      "must contain {dn}",
			filter + "sasl.ldap.group.lookup=tokenGroups": "uses no filter",
		} {
			if _, err := tryNode(t, env.NewMem(), strings.Fields(base+settings)...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", settings, err, want)
			}
		}
	})
}
