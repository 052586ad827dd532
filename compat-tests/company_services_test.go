package compat

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/launcher"
)

// companyServices are OpenLDAP and an OpenID Connect provider on loopback. In both, alice is in the group billing. In LDAP, bob is too,
// and also in interns, through a cycle of nested groups, and in so many other groups that their names take 8 KB.
type companyServices struct {
	dir, ca             string
	ldap, ldaps, issuer string
	slapd               *launcher.Process
}

const ldapManager = "cn=manager,dc=example,dc=com"

func (s *companyServices) write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(s.dir, name)
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
	return path
}

func (s *companyServices) startDirectory(t *testing.T) {
	needTool(t, "/usr/sbin/slapd")
	needTool(t, "ldapmodify")
	certs, _ := filepath.Abs("../security/certs/testdata")
	ports := freePorts(t, 2)
	s.ca = filepath.Join(certs, "ca.pem")
	s.ldap = "ldap://" + ports[0]
	s.ldaps = "ldaps://" + ports[1]
	config := s.write(t, "slapd.conf", fmt.Sprintf(`include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
modulepath /usr/lib/ldap
moduleload back_mdb
TLSCertificateFile %s/chain.pem
TLSCertificateKeyFile %[1]s/key.pem
allow bind_anon_dn
database mdb
dbnosync
directory %s
suffix dc=example,dc=com
rootdn %s
rootpw manager-secret
access to * by tls_ssf=128 anonymous auth
`, certs, s.dir, ldapManager))
	s.slapd = startService(t, ports[1], exec.Command("/usr/sbin/slapd", "-d", "none", "-f", config, "-h", s.ldap+" "+s.ldaps))
	entries := []string{
		"dn: dc=example,dc=com\nobjectClass: domain",
		"dn: ou=people,dc=example,dc=com\nobjectClass: organizationalUnit",
		"dn: ou=groups,dc=example,dc=com\nobjectClass: organizationalUnit",
	}
	for _, user := range []string{"alice", "bob"} {
		entries = append(entries, "dn: "+userDN(user)+"\nobjectClass: account\nobjectClass: simpleSecurityObject\nuserPassword: user-secret")
	}
	groupOfBob := func(name string) string {
		return "dn: cn=" + name + ",ou=groups,dc=example,dc=com\nobjectClass: groupOfNames\nmember: " + userDN("bob")
	}
	entries = append(entries, groupOfBob("billing")+"\nmember: "+userDN("alice"), groupOfBob("summer")+"\nmember: cn=interns,ou=groups,dc=example,dc=com",
		"dn: cn=interns,ou=groups,dc=example,dc=com\nobjectClass: groupOfNames\nmember: cn=summer,ou=groups,dc=example,dc=com")
	for i := range 200 {
		entries = append(entries, groupOfBob(fmt.Sprintf("%040d", i)))
	}
	s.modify(t, entries...)
}

func userDN(name string) string { return "uid=" + name + ",ou=people,dc=example,dc=com" }

func (s *companyServices) modify(t *testing.T, entries ...string) {
	t.Helper()
	runClient(t, s.write(t, "changes.ldif", strings.Join(entries, "\n\n")+"\n"), "ldapmodify", "-a", "-x", "-H", s.ldap, "-D", ldapManager, "-w", "manager-secret")
}

func (s *companyServices) startProvider(t *testing.T, redirectURL string) {
	folder := strings.TrimSpace(string(runClient(t, "", "bash", "-c", "source drivers/cache.sh; browser_folder")))
	modules := filepath.Join(folder, "node_modules")
	if _, err := os.Stat(filepath.Join(modules, "oidc-provider")); err != nil {
		leaveOut(t, "oidc-provider is not installed: run compat-tests/setup.sh")
	}
	addr := freePorts(t, 1)[0]
	host := "localhost:" + portOf(addr) // another site than the console's, as far as cookies are concerned
	s.issuer = "http://" + host
	cmd := exec.Command("node", "drivers/browser/provider.js", host, redirectURL, s.write(t, "accounts", `{"alice":["billing"]}`))
	cmd.Env = append(os.Environ(), "NODE_PATH="+modules)
	startService(t, addr, cmd)
}
