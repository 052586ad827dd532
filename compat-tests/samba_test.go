package compat

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/internal/testing/launcher"
)

const (
	domainRoot     = "DC=example,DC=com"
	domainPassword = "Domain-secret-1"
	domainGroups   = 1000
)

// samba is an Active Directory domain controller for EXAMPLE (example.com). It has a network namespace, because its ports are fixed.
//
// The group kafka contains billing, which contains alice and bob. bob is in all of domainGroups other groups, and visitor in none.
// alice's userPrincipalName differs from her account name.
type samba struct {
	dir, namespace, host string
	process              *launcher.Process
}

func (s *samba) path(name string) string { return filepath.Join(s.dir, name) }

func (s *samba) inNamespace(args ...string) []string {
	return append([]string{"ip", "netns", "exec", s.namespace}, args...)
}

func provisionSamba(t *testing.T) *samba {
	for _, tool := range []string{"/usr/sbin/samba", "samba-tool", "ldbadd", "openssl"} {
		needTool(t, tool)
	}
	n := newNetwork(t)
	dir, err := os.MkdirTemp("", "samba") // t.TempDir is too long for the paths of its sockets
	noError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &samba{dir: dir, namespace: n.namespace(1), host: n.host(1)}
	runClient(t, "", "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=dc",
		"-addext", "subjectAltName=IP:"+s.host, "-keyout", s.path("key.pem"), "-out", s.path("ca.pem"))
	noError(t, os.WriteFile(s.path("smb.conf"), fmt.Appendf(nil, `[global]
netbios name = DC
workgroup = EXAMPLE
realm = EXAMPLE.COM
server role = active directory domain controller
server services = ldap
vfs objects = dfs_samba4 acl_xattr xattr_tdb
tls keyfile = %[1]s/key.pem
tls certfile = %[1]s/ca.pem
tls cafile =
private dir = %[1]s/private
binddns dir = %[1]s/dns
state directory = %[1]s/state
cache directory = %[1]s/cache
lock directory = %[1]s/lock
pid directory = %[1]s/lock
ncalrpc dir = %[1]s/rpc
log file = %[1]s/log
[sysvol]
path = %[1]s/sysvol
[netlogon]
path = %[1]s/sysvol/example.com/scripts
`, dir), 0o600))
	for _, name := range []string{"private", "state", "cache", "lock"} {
		noError(t, os.Mkdir(s.path(name), 0o755))
	}
	runClient(t, "", s.inNamespace("samba-tool", "domain", "provision", "--quiet", "--configfile", s.path("smb.conf"), "--realm=EXAMPLE.COM",
		"--domain=EXAMPLE", "--host-name=dc", "--host-ip="+s.host, "--dns-backend=NONE", "--adminpass="+domainPassword)...)
	noError(t, os.WriteFile(s.path("entries.ldif"), []byte(domainEntries()), 0o600))
	added := runClient(t, "", s.inNamespace("ldbadd", "--nosync", "--configfile", s.path("smb.conf"), "-H", s.path("private/sam.ldb"), s.path("entries.ldif"))...)
	if !strings.Contains(string(added), "success") { // its exit code is 0 after an error too
		t.Fatalf("ldbadd: %s", added)
	}
	return s
}

func domainEntries() string {
	var password []byte
	for _, unit := range utf16.Encode([]rune(`"` + domainPassword + `"`)) {
		password = binary.LittleEndian.AppendUint16(password, unit)
	}
	var ldif strings.Builder
	add := func(class, name string, members ...string) {
		fmt.Fprintf(&ldif, "\ndn: CN=%s,CN=Users,%s\nobjectClass: %s\nsAMAccountName: %[1]s\n", name, domainRoot, class)
		for _, member := range members {
			fmt.Fprintf(&ldif, "member: CN=%s,CN=Users,%s\n", member, domainRoot)
		}
	}
	for _, user := range []string{"streambus", "visitor", "bob", "alice"} {
		add("user", user)
		fmt.Fprintf(&ldif, "userAccountControl: 512\nunicodePwd:: %s\n", base64.StdEncoding.EncodeToString(password))
	}
	ldif.WriteString("userPrincipalName: alice.smith@example.com\n")
	add("group", "billing", "alice", "bob")
	add("group", "kafka", "billing")
	for i := range domainGroups {
		add("group", fmt.Sprint("team-", i), "bob")
	}
	return ldif.String()
}

func (s *samba) start(t *testing.T) {
	args := s.inNamespace("/usr/sbin/samba", "--foreground", "--no-process-group", "--debug-stdout", "--model=single", "--configfile", s.path("smb.conf"))
	s.process = startService(t, s.host+":636", exec.Command(args[0], args[1:]...))
}

// manualProperties returns the first block of properties below a heading of the manual's page.
func manualProperties(t *testing.T, heading string) []string {
	page, err := os.ReadFile("../docs/sso-ldap.md")
	noError(t, err)
	block := regexp.MustCompile("(?s)" + heading + "\n.*?```properties\n(.*?)\n```").FindSubmatch(page)
	if block == nil {
		t.Fatalf("the manual has no properties below %q", heading)
	}
	return strings.Split(string(block[1]), "\n")
}

// TestActiveDirectory uses the manual's properties with Samba.
func TestActiveDirectory(t *testing.T) {
	notKafka(t)
	t.Parallel()
	s := provisionSamba(t)
	s.start(t)
	b, sasl := prepareWithUsers(t, nil, append(manualProperties(t, "### Active Directory"),
		"super.users=User:ANONYMOUS", "sasl.ldap.urls=ldaps://"+s.host, "sasl.ldap.ca.file="+s.path("ca.pem"),
		"sasl.ldap.bind.dn=streambus@example.com", "sasl.ldap.bind.password="+domainPassword,
		"sasl.ldap.user.search.base="+domainRoot, "sasl.ldap.group.search.base="+domainRoot, "sasl.ldap.required.group=kafka",
		// The applications must re-authenticate and reconnect during the outage.
		"sasl.ldap.cache.ms=2000", "connections.max.reauth.ms=8000", "sasl.ldap.timeout.ms=60000", openMetrics)...)
	b.start()
	mustAt(t, b, "acl add --allow-principal Group:kafka --operation All --topic * --group *")
	for topic, denied := range map[string]string{"not-alice": "User:alice", "not-team": fmt.Sprint("Group:team-", domainGroups-1)} {
		createTopic(t, b, topic, 1)
		mustAt(t, b, "acl add --operation All --topic "+topic+" --deny-principal "+denied)
	}
	expect := func(t *testing.T, user, topic string, want error) {
		t.Helper()
		if err := produceWithPassword(t, sasl, user, domainPassword, topic); !errors.Is(err, want) {
			t.Errorf("%s at %q: got %v, want %v", user, topic, err, want)
		}
	}

	t.Run("one principal", func(t *testing.T) {
		for _, name := range []string{"alice", "ALICE", `EXAMPLE\alice`, `example\Alice`, "alice@example.com", "alice.smith@example.com"} {
			expect(t, name, "not-team", nil)
			expect(t, name, "not-alice", kerr.TopicAuthorizationFailed)
		}
		for _, name := range []string{`OTHER\alice`, "alice@other.example.com", `EXAMPLE\`, `*\alice`, `EXAMPLE\ali*`} {
			expect(t, name, "", kerr.SaslAuthenticationFailed)
		}
	})
	t.Run("groups", func(t *testing.T) {
		for _, user := range []string{"Alice", "bob"} {
			began := time.Now()
			expect(t, user, "", nil)
			t.Logf("the login of %s took %v", user, time.Since(began))
		}
		expect(t, "bob", "not-alice", nil)
		expect(t, "bob", "not-team", kerr.TopicAuthorizationFailed)
		expect(t, "visitor", "", kerr.SaslAuthenticationFailed)
	})
	t.Run("outage", func(t *testing.T) {
		rideOutOutage(t, providerOutage{
			node: b, listener: sasl, provider: s.host, stop: func() { s.process.Kill() }, start: func() { s.start(t) },
			login: map[string]string{"security.protocol": "sasl_plaintext", "sasl.mechanism": "PLAIN", "sasl.username": `EXAMPLE\alice`, "sasl.password": domainPassword},
		})
		if metric(t, b, `streambus_logins_total{listener="SASL_PLAINTEXT",mechanism="PLAIN",result="unavailable"}`) == 0 {
			t.Error("no client has tried to log in during the outage")
		}
	})
}
