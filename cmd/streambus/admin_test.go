package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
)

func TestUsageOfAdministrationIsChecked(t *testing.T) {
	for args, want := range map[string]int{
		"group":                                     exitClean,
		"partition":                                 exitClean,
		"config":                                    exitClean,
		"group bogus":                               exitUsage,
		"group list extra":                          exitUsage,
		"group list --state x":                      exitUsage,
		"group describe":                            exitUsage,
		"group describe a --all":                    exitUsage,
		"group describe a --members --state":        exitUsage,
		"group delete":                              exitUsage,
		"group delete-offsets a":                    exitUsage,
		"group delete-offsets a --topic b:x":        exitUsage,
		"group reset-offsets a --topic b":           exitUsage,
		"group reset-offsets a --to-latest":         exitUsage,
		"group reset-offsets --topic a --to-latest": exitUsage,
		"group reset-offsets a --topic b --to-latest --to-earliest":       exitUsage,
		"group reset-offsets a --topic b --to-latest --execute --dry-run": exitUsage,
		"group reset-offsets a --topic b --to-latest --export -o json":    exitUsage,
		"group reset-offsets a --from-file /does/not/exist":               exitFailed,
		"config describe":                       exitUsage,
		"config describe thing":                 exitUsage,
		"config describe topic a --default":     exitUsage,
		"config set topic a":                    exitUsage,
		"config set topic a b":                  exitUsage,
		"config set broker x a=1":               exitUsage,
		"config unset topic a b=1":              exitUsage,
		"config diff topic":                     exitUsage,
		"config diff topic a b c":               exitUsage,
		"topic alter a":                         exitUsage,
		"topic alter a --partitions 0":          exitUsage,
		"topic delete-records a":                exitUsage,
		"topic delete-records a --offset x":     exitUsage,
		"topic delete-records a --before x":     exitUsage,
		"topic list --topic (":                  exitUsage,
		"partition describe":                    exitUsage,
		"partition describe a:":                 exitUsage,
		"partition elect":                       exitUsage,
		"partition move a":                      exitUsage,
		"partition move a --to 1 --cancel":      exitUsage,
		"partition move a --to x":               exitUsage,
		"cluster drain":                         exitUsage,
		"cluster drain x":                       exitUsage,
		"cluster undrain -1":                    exitUsage,
		"cluster balance extra":                 exitUsage,
		"partition elect a --type x":            exitUsage,
		"partition producers":                   exitUsage,
		"txn":                                   exitClean,
		"txn list --state x":                    exitUsage,
		"txn list --transactional-id (":         exitUsage,
		"txn describe":                          exitUsage,
		"txn find-hanging a:":                   exitUsage,
		"txn abort a --start-offset 1":          exitUsage,
		"txn abort a:0":                         exitUsage,
		"txn abort a:0 --producer-id 1":         exitUsage,
		"txn list -b 127.0.0.1:1":               exitFailed,
		"acl":                                   exitClean,
		"acl add --topic a":                     exitUsage,
		"acl remove":                            exitUsage,
		"acl list --operation x":                exitUsage,
		"acl list -b 127.0.0.1:1":               exitFailed,
		"user":                                  exitClean,
		"user add":                              exitUsage,
		"user add a --mechanism PLAIN":          exitUsage,
		"user add a --iterations 1":             exitUsage,
		"user password a -b 127.0.0.1:1":        exitFailed,
		"user remove":                           exitUsage,
		"token":                                 exitClean,
		"token create --owner :":                exitUsage,
		"token renew":                           exitUsage,
		"token expire a -b 127.0.0.1:1":         exitFailed,
		"quota":                                 exitClean,
		"quota set --user a":                    exitUsage,
		"quota set producer_byte_rate=1":        exitUsage,
		"quota set --user a --ip b x=1":         exitUsage,
		"quota set --user a x=y":                exitUsage,
		"quota remove":                          exitUsage,
		"quota list --user a --user-defaults":   exitUsage,
		"quota list -b 127.0.0.1:1":             exitFailed,
		"feature":                               exitClean,
		"feature upgrade":                       exitUsage,
		"feature describe x":                    exitUsage,
		"feature upgrade a=1 -b 127.0.0.1:1":    exitFailed,
		"consume a b":                           exitUsage,
		"consume a --no-commit":                 exitUsage,
		"consume a --instance-id x":             exitUsage,
		"consume a --group g --partition 0":     exitUsage,
		"consume a --group g --offset 7":        exitUsage,
		"consume a --group g --assignor x":      exitUsage,
		"group list -b 127.0.0.1:1":             exitFailed,
		"config set topic a b=1 -b 127.0.0.1:1": exitFailed,
		"consume a --group g -b 127.0.0.1:1":    exitFailed,
	} {
		endsWith(t, args, want)
	}
}

func TestAGroupGoesFromItsFirstRecordToItsEnd(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "a"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	b := "--bootstrap=" + c.ListenAddrs()[0]
	must(t, "1\n2\n3\n", "produce", "a", b, "--linger", "0")
	if out := must(t, "", "consume", "a", b, "-g", "g", "-n", "2"); out != "1\n2\n" {
		t.Errorf("consume: %q", out)
	}
	if out := must(t, "", "group", "describe", "g", b); !strings.Contains(out, "a      0          2          3        1    ") {
		t.Errorf("describe:\n%s", out)
	}
	code, out, stderr := call(t, "", "group", "reset-offsets", "g", b, "--topic", "a", "--to-offset", "9", "--export")
	if code != exitClean || out != "a,0,3\n" || !strings.Contains(stderr, "warning: a:0: offset 9 is past the end offset, using 3\n") ||
		!strings.Contains(stderr, "nothing was changed") {
		t.Errorf("export: %d %q %q", code, out, stderr)
	}
	must(t, "", "group", "reset-offsets", "g", b, "--all-topics", "--shift-by", "-2", "--execute")
	if out := must(t, "", "consume", "a", b, "-g", "g", "-e"); out != "1\n2\n3\n" {
		t.Errorf("consume again: %q", out)
	}
	if out := must(t, "", "__complete", "group", "describe", b, ""); !strings.HasPrefix(out, "g\n") {
		t.Errorf("completion: %s", out)
	}
	if out := must(t, "", "__complete", "config", "describe", b, "topic", ""); !strings.HasPrefix(out, "a\n") {
		t.Errorf("completion: %s", out)
	}
	must(t, "", "config", "set", "topic", "a", "retention.ms=5", b)
	if out := must(t, "", "config", "diff", "topic", "a", b, "-o", "yaml"); !strings.Contains(out, "name: retention.ms") {
		t.Errorf("diff: %s", out)
	}
	if out := must(t, "", "partition", "list", "a:0", b); !strings.Contains(out, "a      0          0       0         0    0      3    ") {
		t.Errorf("partitions:\n%s", out)
	}
	if out := must(t, "", "topic", "delete-records", "a", b, "--offset", "0:end"); !strings.HasSuffix(out, "0          0             3      3    3\n") {
		t.Errorf("records:\n%s", out)
	}
	if out := must(t, "", "group", "delete", "g", b); out != "deleted group g\n" {
		t.Errorf("delete: %q", out)
	}
}

func TestACLsAreRemovedOnlyWhenThatIsConfirmed(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	b := "--bootstrap=" + c.ListenAddrs()[0]
	if out := must(t, "", "acl", "add", b, "--allow-principal", "alice", "--consumer", "--topic", "a", "--group", "g"); strings.Count(out, "added") != 3 {
		t.Errorf("add:\n%s", out)
	}
	for _, answer := range []string{"", "n\n", "maybe"} {
		code, out, stderr := call(t, answer, "acl", "remove", b, "--principal", "alice")
		if code != exitFailed || out != "" || !strings.Contains(stderr, "User:alice") || !strings.Contains(stderr, "Remove these 3 ACLs? [y/N]") {
			t.Errorf("%q: %d %q %q", answer, code, out, stderr)
		}
	}
	if out := must(t, "", "acl", "remove", b, "--topic", "a", "--dry-run"); strings.Count(out, "selected") != 2 {
		t.Errorf("dry run:\n%s", out)
	}
	if out := must(t, "y\n", "acl", "remove", b, "--topic", "a"); strings.Count(out, "removed") != 2 {
		t.Errorf("confirmed:\n%s", out)
	}
	must(t, "", "acl", "remove", b, "--group", "g", "--yes")
	if out := must(t, "", "acl", "list", b, "-o", "json"); out != "[]\n" {
		t.Errorf("list: %q", out)
	}
}

func TestPasswordsComeFromAFileOrStandardInput(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.EnableSASL(), kfake.Superuser("PLAIN", "root", "x"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("from a file\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	root := []string{"--bootstrap=" + c.ListenAddrs()[0], "--sasl-user", "root"}
	t.Setenv("STREAMBUS_SASL_PASSWORD", "x")
	must(t, "from the input\n", append([]string{"user", "add", "alice"}, root...)...)
	must(t, "ignored", append([]string{"user", "add", "bob", "--password-file", file}, root...)...)
	if code, _, stderr := call(t, "", append([]string{"user", "add", "carol"}, root...)...); code != exitUsage || !strings.Contains(stderr, "the password is empty") {
		t.Errorf("no password: %d %s", code, stderr)
	}
	if out := must(t, "", append([]string{"__complete", "user", "remove"}, append(root, "")...)...); !strings.HasPrefix(out, "alice\nbob\n:") {
		t.Errorf("completion: %s", out)
	}
	for user, password := range map[string]string{"alice": "from the input", "bob": "from a file"} {
		t.Setenv("STREAMBUS_SASL_PASSWORD", password)
		must(t, "", "topic", "list", root[0], "--sasl-user", user, "--sasl-mechanism", "SCRAM-SHA-256")
	}
}

func TestUsersAndQuotasAreKeptByABroker(t *testing.T) {
	b := "--bootstrap=" + broker(t, "")
	must(t, "secret", "user", "add", "alice", b)
	if code, _, stderr := call(t, "secret", "user", "add", "alice", b); code != exitFailed || !strings.Contains(stderr, "already exists") {
		t.Errorf("added again: %d %s", code, stderr)
	}
	must(t, "secret", "user", "password", "alice", b, "--mechanism", "SCRAM-SHA-512", "--iterations", "8192")
	if out := must(t, "", "user", "list", b); !strings.HasSuffix(out, "SCRAM-SHA-256  4096\nalice  SCRAM-SHA-512  8192\n") {
		t.Errorf("users:\n%s", out)
	}
	must(t, "", "user", "remove", "alice", b)
	if out := must(t, "", "user", "list", b, "-o", "json"); out != "[]\n" {
		t.Errorf("users: %s", out)
	}
	must(t, "", "quota", "set", "--user", "alice", "--client-defaults", "producer_byte_rate=5", b)
	if out := must(t, "", "quota", "list", "--user", "alice", b); !strings.HasSuffix(out, "alice  (default)  -   producer_byte_rate  5\n") {
		t.Errorf("quotas:\n%s", out)
	}
	if code, _, stderr := call(t, "", "quota", "set", "--user", "alice", "producer_byte_rate=-1", b); code != exitFailed || !strings.Contains(stderr, "must be greater than 0") {
		t.Errorf("a negative quota: %d %s", code, stderr)
	}
	must(t, "", "quota", "remove", "--user", "alice", "--client-defaults", b)
	if code, _, stderr := call(t, "", "acl", "list", b); code != exitFailed || !strings.Contains(stderr, "SECURITY_DISABLED") {
		t.Errorf("ACLs without an authorizer: %d %s", code, stderr)
	}
}
