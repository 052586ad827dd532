package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func writeTempFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file.properties")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// expectUsageError runs a command line, which must end with a usage error that contains want.
func expectUsageError(t *testing.T, want string, args ...string) {
	t.Helper()
	if code, _, stderr := call(t, "", args...); code != exitUsage || !strings.Contains(stderr, want) {
		t.Errorf("%q: exit code %d, %q; want a usage error with %q", args, code, stderr, want)
	}
}

func TestAliasesAreTranslated(t *testing.T) {
	for line, want := range map[string]string{
		"topics list --bootstrap-server h:1":                     "topic list --bootstrap=h:1",
		"--brokers h:1 topic list --exclude-internal":            "topic list --bootstrap=h:1 --internal=false",
		"topic create --topic a --replicas 3 -c k=1 -c l=2":      "topic create --replication-factor=3 --config=k=1 --config=l=2 a",
		"topic delete a --topic=a":                               "topic delete a",
		"topic delete --topic=-a":                                "topic delete -- -a",
		"consume -t a -en5 --from-beginning -O earliest":         "consume --until-end=true --count=5 --offset=earliest --offset=earliest a",
		"produce --topic a -K= -Hh=v --request-required-acks -1": "produce --key-separator== --header=h=v --acks=-1 a",
		"produce --producer.config f -- a":                       "produce --command-config=f a",
		"groups describe --group a --group b":                    "group describe a b",
		"config describe --topic topic":                          "config describe topic topic",
		"serve f --override a=1 --set b=2":                       "serve --set=a=1 --set=b=2 f",
		"__complete topic delete --broker-list h:1 x":            "__complete topic delete --bootstrap=h:1 x",

		// Values, arguments, the command's own flags and Kafka's tools are not translated.
		"produce a --key --topic":                 "",
		"consume -- --from-beginning":             "",
		"topic list --topic a.*":                  "",
		"group reset-offsets g --topic a":         "",
		"acl remove --topic a --group b":          "",
		"kafka-topics --bootstrap-server h:1":     "",
		"topic --delete --topic a --brokers h:1":  "",
		"consume -topic a":                        "",
		"bench compare --bootstrap-server h:1 -q": "",
	} {
		if want == "" {
			want = line
		}
		got, err := translateAliases(newRoot(&app{}), strings.Fields(line))
		if err != nil || !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s: %q, %v; want %s", line, got, err, want)
		}
	}
}

func TestKafkaSpellingsWork(t *testing.T) {
	inHome(t)
	address := fakeCluster(t)
	kafka := func(stdin, line string) string {
		t.Helper()
		return must(t, stdin, append(strings.Fields(line), "--bootstrap-server", "PLAINTEXT://"+address)...)
	}
	kafka("", "topics create --topic orders --partitions 1 --replication-factor 1")
	kafka("a\nb\nc\n", "produce --topic orders --compression-codec gzip")
	if out := kafka("", "consume --topic orders --from-beginning --max-messages 2"); out != "a\nb\n" {
		t.Errorf("consumed %q", out)
	}
	kafka("", "topics delete --topic orders")
	if out := kafka("", "topics list"); strings.Contains(out, "orders") {
		t.Errorf("not deleted: %s", out)
	}
}

func TestConflictsAndHints(t *testing.T) {
	inHome(t)
	b := "-b=" + fakeCluster(t, "a", "b")
	for line, want := range map[string]string{
		"topic delete b --topic a":                      `--topic "a" conflicts with the argument "b"`,
		"topic delete --topic a --topic b":              "--topic conflicts with --topic",
		"topic delete --topic --if-exists a":            "--topic needs a value",
		"topic delete --topic=":                         "--topic has an empty value",
		"topic delete --topic a.* --if-exists":          "regular expression",
		"topic delete --topic a --dry-run":              "unknown flag: --dry-run",
		"topic --delete --topic a":                      `use "streambus topic delete"`,
		"topic --describe --topic delete a":             `describe is a command`,
		"topic --list":                                  "run streambus kafka-topics",
		"topic --brokers x":                             `name a command, "streambus topic alter|create|`,
		"topic list --brokers 1,2":                      "not broker ids",
		"debug bundle --admin 127.0.0.1:1":              "must begin with http://",
		"topic list --zookeeper z":                      "use -b HOST:PORT",
		"topic list --bootstrap-sever x":                "did you mean --bootstrap-server?",
		"topic list --internal --exclude-internal":      "--exclude-internal conflicts with --internal",
		"topic create c --partitons 1":                  "did you mean --partitions?",
		"topic craete c":                                "did you mean create?",
		"topic consume a":                               `use "streambus consume TOPIC"`,
		"consumer a":                                    "did you mean consume?",
		"consume a -e --from-beginning -O latest":       "--from-beginning conflicts with -O",
		"consume a -e --from-beginning --since 1m":      "--from-beginning and --since are mutually exclusive",
		"consume a -e --from-beginning=false":           "takes no value",
		"consume a -e --max-messages 0":                 "positive number",
		"consume a -e --max-messages 1 -n2":             "--max-messages conflicts with -n",
		"consume a -e -o beginning":                     "use --offset",
		"consume a -e -c1":                              "write -c as a separate word",
		"consume -e -topic a":                           "did you mean --topic?",
		"consume a -e --property print.key=true":        "use --format",
		"consume a -e --skip-message-on-error":          "run streambus kafka-console-consumer",
		"produce a --property parse.key=true":           "use --key-separator",
		"group delete g --group h":                      "conflicts with the argument",
		"config describe broker --topic broker":         "conflicts with the argument",
		"config set --entity-type topics":               "KIND NAME",
		"topic delete a --yes":                          "deletes without asking",
		"acl remove --topic a --force":                  "--dry-run, then use --yes",
		"partition elect --topic a --partition 0":       "TOPIC:PARTITION",
		"config print --override a=1 --set a=2 --bogus": "--override conflicts with --set",
	} {
		expectUsageError(t, want, append(strings.Fields(line), b)...)
	}
	expectUsageError(t, "--brokers conflicts with -b", "topic", "delete", "a", b, "--brokers", fakeCluster(t, "a"))
	if out := must(t, "", "topic", "list", b); !strings.Contains(out, "\na ") || !strings.Contains(out, "\nb ") {
		t.Errorf("a rejected command deleted a topic: %s", out)
	}
}

func TestAliasTableNamesExistingCommandsAndFlags(t *testing.T) {
	root := newRoot(&app{})
	all := commands(root)
	for i := range aliases {
		a := &aliases[i]
		for name := range strings.SplitSeq(a.commands, ",") {
			if name != "" && !slices.ContainsFunc(all, func(c *cobra.Command) bool { return commandName(c) == name }) {
				t.Errorf("%s: no command %q", a.spellings, name)
			}
		}
		for spelling := range strings.FieldsSeq(a.spellings) {
			if !slices.ContainsFunc(all, func(c *cobra.Command) bool {
				own := (&translation{command: c}).lookup(spelling) != nil
				return findAlias(c, spelling) == a && (!own || a.check != nil)
			}) {
				t.Errorf("%s of %q never applies", spelling, a.commands)
			}
		}
	}
	for name, tool := range matchingTools {
		if c, _, _ := root.Find([]string{tool}); c.Name() != tool || c.Hidden {
			t.Errorf("%s: %s is not built in", name, tool)
		}
	}
	for name, others := range commandAliases {
		for _, other := range others {
			if c, _, _ := root.Find([]string{other}); c.Name() != name {
				t.Errorf("%s runs %s, want %s", other, c.Name(), name)
			}
		}
	}
}

func TestHelpOmitsAliases(t *testing.T) {
	help := must(t, "", "consume", "--from-beginning", "--help")
	for _, flag := range []string{"--from-beginning", "--bootstrap-server", "--max-messages", "--topic", "--consumer.config"} {
		if strings.Contains(help, flag) {
			t.Errorf("the help lists %s", flag)
		}
	}
}

func TestServeTakesAPropertiesFile(t *testing.T) {
	// The invalid values show which source was read, and keep a server from starting.
	file, other := writeTempFile(t, "node.id=from-file\n"), writeTempFile(t, "node.id=other\n")
	expectUsageError(t, "from-file", "serve", file)
	expectUsageError(t, "from-file", "serve", file, "--config", file)
	expectUsageError(t, "from-override", "serve", file, "--override", "node.id=from-override")
	expectUsageError(t, "different files", "serve", file, "--config", other)
	expectUsageError(t, "no properties file", "serve", file+".missing", "--node-id=x")
	expectUsageError(t, "--set node.id=VALUE", "serve", "node.id=1", "--node-id=x")
	expectUsageError(t, "kafka-server-start -daemon", "serve", "-daemon", file)
}
