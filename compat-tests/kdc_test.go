package compat

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The brokers' realm, and one that it trusts.
const (
	homeRealm    = "HOME.TEST"
	foreignRealm = "FOREIGN.TEST"
)

// kdc is MIT's KDC on loopback, with all its files in one directory. Its configuration turns DNS look-ups off.
type kdc struct {
	dir string
	env []string
}

func startKDC(t *testing.T) *kdc {
	t.Helper()
	for _, tool := range []string{"/usr/sbin/krb5kdc", "/usr/sbin/kadmin.local", "kinit"} {
		needTool(t, tool)
	}
	k := &kdc{dir: t.TempDir()}
	addr := freePorts(t, 1)[0]
	realms := ""
	databases := ""
	for _, realm := range []string{homeRealm, foreignRealm} {
		realms += fmt.Sprintf("%s = {\nkdc = %s\n}\n", realm, addr)
		databases += fmt.Sprintf("%s = {\ndatabase_name = %s\nkey_stash_file = %[2]s.stash\n}\n", realm, k.path(realm))
	}
	k.env = append(os.Environ(), "KRB5CCNAME=FILE:"+k.path("cache"),
		"KRB5_KDC_PROFILE="+k.write(t, "kdc.conf", fmt.Sprintf(
			"[kdcdefaults]\nkdc_listen = %s\nkdc_tcp_listen = %[1]s\n[logging]\ndefault = FILE:%s\n[realms]\n%s", addr, k.path("log"), databases)),
		"KRB5_CONFIG="+k.write(t, "krb5.conf", fmt.Sprintf(`[libdefaults]
default_realm = %s
dns_lookup_kdc = false
dns_lookup_realm = false
dns_uri_lookup = false
dns_canonicalize_hostname = false
rdns = false
qualify_shortname = ""
udp_preference_limit = 1
[domain_realm]
localhost = %[1]s
[realms]
%s`, homeRealm, realms)))
	for _, realm := range []string{homeRealm, foreignRealm} {
		k.must(t, "", "/usr/sbin/kdb5_util", "-r", realm, "-P", "master-secret", "create", "-s")
		k.admin(t, realm, "addprinc", "-pw", "trust-secret", "krbtgt/"+homeRealm+"@"+foreignRealm)
	}
	cmd := exec.Command("/usr/sbin/krb5kdc", "-n", "-r", homeRealm, "-r", foreignRealm)
	cmd.Env = k.env
	startService(t, addr, cmd)
	return k
}

func (k *kdc) path(name string) string { return filepath.Join(k.dir, name) }

func (k *kdc) keytab(principal string) string {
	return k.path(strings.ReplaceAll(principal, "/", "_") + ".keytab")
}

func (k *kdc) write(t *testing.T, name, text string) string {
	t.Helper()
	if err := os.WriteFile(k.path(name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return k.path(name)
}

// run runs a program with the KDC's configuration and ticket cache.
func (k *kdc) run(stdin string, args ...string) (string, error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = k.env
	cmd.Stdin = strings.NewReader(stdin)
	cmd.SysProcAttr = dieWithParent()
	var out strings.Builder
	cmd.Stdout = &out
	cmd.Stderr = &out
	if err := cmd.Start(); err != nil {
		return "", err
	}
	defer time.AfterFunc(waitTimeout, func() { cmd.Process.Kill() }).Stop()
	err := cmd.Wait()
	return out.String(), err
}

func (k *kdc) must(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	out, err := k.run(stdin, args...)
	if err != nil {
		t.Fatalf("%s: %v\n%s", args, err, out)
	}
	return out
}

func (k *kdc) admin(t *testing.T, realm string, args ...string) {
	t.Helper()
	k.must(t, "", append([]string{"/usr/sbin/kadmin.local", "-r", realm, "-p", "admin"}, args...)...)
}

// add creates principals, each with a keytab.
func (k *kdc) add(t *testing.T, principals ...string) {
	t.Helper()
	for _, principal := range principals {
		_, realm, _ := strings.Cut(principal, "@")
		k.admin(t, realm, "addprinc", "-randkey", "+requires_preauth", principal)
		k.admin(t, realm, "ktadd", "-k", k.keytab(principal), principal)
	}
}

func (k *kdc) kinit(t *testing.T, principal string) {
	t.Helper()
	k.must(t, "", "kinit", "-k", "-t", k.keytab(principal), principal)
}

func (k *kdc) jaas(principal string) string {
	return fmt.Sprintf("com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab=%q principal=%q;", k.keytab(principal), principal)
}
