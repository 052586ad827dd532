package main

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streambus/streambus/internal/config"
)

// selectionCluster is a node with entities that a selection which is too wide would change.
type selectionCluster struct {
	t                *testing.T
	bootstrap, admin string
}

// commandInput is standard input for every command: a record for produce, and a password.
const commandInput = `{"topic":"other","value":"x"}` + "\n"

func startSelectionCluster(t *testing.T) selectionCluster {
	cfg, _, err := config.Load(config.Sources{Flags: map[string]string{
		"log.dirs": filepath.Join(t.TempDir(), "data"), "log.flush.policy": "never",
		"listeners": "PLAINTEXT://127.0.0.1:0", "cluster.listener": "127.0.0.1:0", "admin.listener": "127.0.0.1:0",
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS;User:admin",
		"cluster.scram.users": "SCRAM-SHA-512=[name=admin,password=admin-secret]", "offsets.topic.num.partitions": "1",
	}})
	if err != nil {
		t.Fatal(err)
	}
	n, err := startNode(t.Context(), cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Stop(t.Context()) })
	c := selectionCluster{t, "--bootstrap=" + n.Addr(), n.(interface{ AdminAddr() string }).AdminAddr()}
	for _, line := range []string{
		"topic create orders --partitions=2", "topic create other", "topic create sink --config=cleanup.policy=delete", "topic create obsolete",
		"produce orders --partition=0", "produce orders --partition=1", "produce other",
		"group reset-offsets billing audit obsolete --topic=orders --topic=other --to-latest --execute",
		"acl add --allow-principal=alice --allow-principal=bob --allow-host=10.0.0.1 --allow-host=10.0.0.2 --operation=read,write --topic=orders --topic=other",
		"quota set --user=alice producer_byte_rate=1000000 consumer_byte_rate=1000000",
		"quota set --user=alice --client=etl producer_byte_rate=1000000 consumer_byte_rate=1000000",
		"config set broker --default log.retention.ms=90000000 log.cleanup.policy=delete",
		"user add alice", "user add bob",
	} {
		c.must(line)
	}
	return c
}

func (c selectionCluster) must(line string) string {
	c.t.Helper()
	return must(c.t, commandInput, append(strings.Fields(line), c.bootstrap)...)
}

// state describes everything but the records of the topic sink.
func (c selectionCluster) state() (lines []string) {
	c.t.Helper()
	for _, command := range []string{
		"topic describe orders other", "config describe topic", "config describe broker --default", "config describe broker-logger 1",
		"group describe --all", "acl list", "quota list", "user list",
	} {
		inDiagnosis := false // it follows the offsets with a delay
		for line := range strings.Lines(c.must(command)) {
			inDiagnosis = strings.HasPrefix(line, "diagnosis: ") || (inDiagnosis && strings.HasPrefix(line, " "))
			if inDiagnosis {
				continue
			}
			lines = append(lines, command+": "+strings.Join(strings.Fields(line), " "))
		}
	}
	return lines
}

// expectState fails the test if what has changed the cluster.
func (c selectionCluster) expectState(want []string, what string) {
	c.t.Helper()
	got := c.state()
	without := func(a, b []string) []string {
		return slices.DeleteFunc(slices.Clone(a), func(line string) bool { return slices.Contains(b, line) })
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("%s with an empty value removed %q and added %q", what, without(want, got), without(got, want))
	}
}

// clusterChanges has valid arguments for the modifying commands that work on a single node. Repeating one changes nothing more.
var clusterChanges = map[string]string{
	"acl add":              "--allow-principal=carol --allow-host=10.0.0.1 --operation=read --topic=orders",
	"acl remove":           "--allow-principal=alice --allow-host=10.0.0.1 --operation=read --topic=orders --yes",
	"cluster balance":      "",
	"config append":        "broker 1 log.cleanup.policy=compact",
	"config set":           "broker 1 log.retention.ms=80000000",
	"config subtract":      "topic other cleanup.policy=compact",
	"config unset":         "broker 1 log.retention.ms",
	"group delete":         "obsolete",
	"group delete-offsets": "audit --topic=orders:0",
	"group reset-offsets":  "billing --topic=orders:0 --to-earliest --execute",
	"partition elect":      "orders:0",
	"partition losses":     "orders:0 --dismiss",
	"partition move":       "orders:0 --to=1",
	"produce":              "sink --format=json",
	"quota remove":         "--user=alice --client=etl producer_byte_rate",
	"quota set":            "--user=alice --client=etl consumer_byte_rate=2000000",
	"topic alter":          "orders --config=retention.ms=70000000",
	"topic create":         "payments",
	"topic delete":         "obsolete",
	"topic delete-records": "orders --offset=0:end",
	"user add":             "carol --mechanism=SCRAM-SHA-256",
	"user password":        "alice --mechanism=SCRAM-SHA-256 --iterations=5000",
	"user remove":          "bob --mechanism=SCRAM-SHA-256",
}

// otherChanges has the arguments of the other modifying commands. They need files, a registry or more nodes, so the test only checks
// whether they would start.
var otherChanges = map[string]string{
	"backup copy": "from to", "backup restore": "url", "backup salvage": "url topic new", "backup retire": "url timeline",
	"bench compare": "", "bench e2e": "", "bench groups": "", "bench produce": "", "bench sync-loop": "",
	"cert create": "name", "cert create-ca": "",
	"cluster add-voter": "1", "cluster drain": "1", "cluster recover": "", "cluster remove": "1", "cluster remove-voter": "1", "cluster undrain": "1",
	"cluster verify": "orders", "cluster refresh-keys": "", "cluster timeline fork": "", "cluster timeline take-over": "",
	"debug request": "ElectLeaders {}", "entrypoint": "", "serve": "",
	"feature downgrade": "name=0", "feature upgrade": "name",
	"group redrive": "group", "iceberg new-table": "orders", "iceberg replay": "orders", "iceberg take-over": "orders",
	"import": "file", "import back": "", "import finish": "file", "kubernetes ensure-secret": "name",
	"kubernetes check-config": "name", "kubernetes check-upgrade": "",
	"link create": "name", "link delete": "name", "link promote": "name", "link switch": "name", "link users": "file",
	"link alter": "name", "link save": "name", "link back": "name", "link recopy": "orders",
	"profile add": "name", "profile remove": "name", "profile use": "name", "login": "", "logout": "",
	"schema adopt": "", "schema config": "subject", "schema copy": "", "schema delete": "subject", "schema mode": "subject",
	"schema register": "subject file", "schema release": "",
	"token create": "", "token expire": "id", "token renew": "id", "txn abort": "orders:0", "txn terminate": "id",
	"acl explain": "", // changes nothing, but an empty --principal must not stand for the caller
}

// emptyVariant is a command line in which one option is empty or blank.
type emptyVariant struct {
	option string
	args   []string
}

// emptyVariants gives each flag of c, and each argument in valid, an empty and a blank value.
func emptyVariants(c *cobra.Command, valid []string) (list []emptyVariant) {
	for _, value := range []string{"", " "} {
		c.Flags().VisitAll(func(f *pflag.Flag) {
			others := slices.DeleteFunc(slices.Clone(valid), func(arg string) bool { return strings.HasPrefix(arg, "--"+f.Name+"=") })
			list = append(list, emptyVariant{f.Name, append(others, "--"+f.Name+"="+value)})
		})
		for i, arg := range valid {
			if !strings.HasPrefix(arg, "--") {
				list = append(list, emptyVariant{arguments, slices.Replace(slices.Clone(valid), i, i+1, value)})
			}
		}
	}
	return list
}

func findCommand(name string) *cobra.Command {
	c, _, _ := newRoot(&app{}).Find(strings.Fields(name))
	return c
}

func TestEmptyValuesSelectNothingInCommands(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	cluster := startSelectionCluster(t)
	unseen := slices.Concat(readOnlyCommands, slices.Collect(maps.Keys(clusterChanges)), slices.Collect(maps.Keys(otherChanges)))
	for _, c := range commands(newRoot(&app{}))[1:] {
		name := commandName(c)
		unseen = slices.DeleteFunc(unseen, func(other string) bool { return other == name })
		line, runs := clusterChanges[name]
		other, listed := otherChanges[name]
		switch {
		case runs:
			cluster.checkCommand(c, append(strings.Fields(line), cluster.bootstrap))
		case listed:
			checkStart(t, name, strings.Fields(other))
		case !c.DisableFlagParsing && !c.HasSubCommands() && !slices.Contains(readOnlyCommands, name):
			t.Errorf("add %q to clusterChanges, otherChanges or readOnlyCommands", name)
		}
	}
	if len(unseen) > 0 {
		t.Errorf("listed commands do not exist: %q", unseen)
	}
}

// checkCommand runs a valid command line, and then its variants, which must change nothing more.
func (c selectionCluster) checkCommand(command *cobra.Command, valid []string) {
	name := commandName(command)
	must(c.t, commandInput, append(strings.Fields(name), valid...)...)
	want := c.state()
	for _, v := range emptyVariants(command, valid) {
		if slices.Contains(credentialFlags, v.option) {
			continue
		}
		code, _, stderr := call(c.t, commandInput, append(strings.Fields(name), v.args...)...)
		if code != exitUsage && !mayBeEmpty(command, v.option) {
			c.t.Errorf("%s %q: exit code %d, want %d: %s", name, v.args, code, exitUsage, stderr)
		}
	}
	c.expectState(want, name)
}

// checkStart checks which empty values a command accepts. It sets all flags at once, because building the command tree is slow.
func checkStart(t *testing.T, name string, valid []string) {
	for _, value := range []string{"", " "} {
		c := findCommand(name)
		if err := c.ValidateArgs(valid); err != nil {
			t.Errorf("%s %q: %v", name, valid, err)
		}
		for i := range valid {
			if args := slices.Replace(slices.Clone(valid), i, i+1, value); c.ValidateArgs(args) == nil {
				t.Errorf("%s %q is accepted", name, args)
			}
		}
		var parsed []string
		c.InheritedFlags() // adds them to Flags
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if c.Flags().Set(f.Name, value) == nil {
				parsed = append(parsed, f.Name)
			}
		})
		errs := fmt.Sprint(c.ValidateArgs(valid))
		for _, flag := range parsed {
			if strings.Contains(errs, "--"+flag+" has an empty value") == mayBeEmpty(c, flag) {
				t.Errorf("%s --%s=%q: may be empty is %v, but the errors are: %s", name, flag, value, mayBeEmpty(c, flag), errs)
			}
		}
	}
}

func TestMeaningfulEmptyValuesAreAccepted(t *testing.T) {
	for name, args := range map[string][]string{
		"serve": {"--admin-listen="}, "produce": {"orders", "--key=", "--key-separator= "}, "topic delete": {"orders", "--sasl-user="},
		"schema config": {"subject", "--alias="}, "topic list": {"--topic="}, "config describe": {"broker", ""}, "group delete": {""},
	} {
		c := findCommand(name)
		if err := errors.Join(c.ParseFlags(args), c.ValidateArgs(c.Flags().Args())); err != nil {
			t.Errorf("%s %q: %v", name, args, err)
		}
	}
}

func TestEmptyOffsetsFileResetsNothing(t *testing.T) {
	t.Parallel()
	c := startSelectionCluster(t)
	want := c.state()
	for _, text := range []string{"", " \n"} {
		file := filepath.Join(t.TempDir(), "offsets.csv")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if code, _, _ := call(t, "", "group", "reset-offsets", "--all-groups", "--from-file", file, "--execute", c.bootstrap); code == exitClean {
			t.Errorf("a file with %q is accepted", text)
		}
	}
	c.expectState(want, "--from-file")
}
