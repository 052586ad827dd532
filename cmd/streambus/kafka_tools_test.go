package main

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/config"
)

// reference is a command with the answer of Kafka's own tool.
type reference struct {
	command  string
	exit     string
	out, err []string
}

// readReferences reads a file of testdata/kafkatools. A line begins with "$ " (a command, which may end in <<< and its input), "exit ",
// "out|" or "err|". "% " is a setting of the broker, "+ " one of the commands of streambus itself, which prepares something.
// B stands for the broker's address.
func readReferences(t *testing.T, path string) []*reference {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var list []*reference
	for line := range strings.SplitSeq(string(text), "\n") {
		if command, ok := strings.CutPrefix(line, "$ "); ok {
			list = append(list, &reference{command: command})
			continue
		}
		if strings.HasPrefix(line, "+ ") || strings.HasPrefix(line, "% ") {
			list = append(list, &reference{command: line})
			continue
		}
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		r := list[len(list)-1]
		switch kind := line[:4]; kind {
		case "exit":
			r.exit = line
		case "out|":
			r.out = append(r.out, line[4:])
		case "err|":
			r.err = append(r.err, line[4:])
		default:
			t.Fatalf("%s: what is %q?", path, line)
		}
	}
	return list
}

// changing is what differs from run to run.
var changing = regexp.MustCompile(`TopicId: \S+|^\[\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3}\]`)

// linesOf makes output comparable. Java's tools print what is in a hash table in any order, so lines are sorted.
func linesOf(text, address string) []string {
	lines := strings.Split(strings.ReplaceAll(text, address, "B"), "\n")
	for i := range lines {
		lines[i] = changing.ReplaceAllString(strings.TrimPrefix(lines[i], " "), "*") // the first one of a list may be indented
	}
	slices.Sort(lines)
	return lines
}

var word = regexp.MustCompile(`'([^']*)'|(\S+)`)

// words splits a command as a shell does, but knows only single quotes.
func words(command string) []string {
	var list []string
	for _, m := range word.FindAllStringSubmatch(command, -1) {
		list = append(list, m[1]+m[2])
	}
	return list
}

func TestKafkasToolsAnswerAsInApacheKafka(t *testing.T) {
	files, err := filepath.Glob("testdata/kafkatools/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no references", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Chdir("testdata/kafkatools")
			references := readReferences(t, filepath.Base(file))
			var settings []string
			for len(references) > 0 && strings.HasPrefix(references[0].command, "% ") {
				settings, references = append(settings, references[0].command[2:]), references[1:]
			}
			address := broker(t, "", settings...)
			for _, r := range references {
				command, input, _ := strings.Cut(r.command, " <<< ")
				args := words(command)
				for i := range args {
					args[i] = strings.ReplaceAll(args[i], "=B", "="+address)
					if args[i] == "B" {
						args[i] = address
					}
				}
				input = strings.NewReplacer(`\n`, "\n", `\t`, "\t").Replace(input)
				if args[0] == "+" {
					must(t, input, append(args[1:], "--bootstrap", address)...)
					continue
				}
				code, out, stderr := call(t, input, args...)
				if got := fmt.Sprintf("exit %d", code); got != r.exit {
					t.Errorf("%s: %s, want %s\n%s%s", r.command, got, r.exit, out, stderr)
				}
				want := ""
				for _, line := range r.out {
					want += strings.TrimSuffix(line+"\n", "<no newline>\n")
				}
				if got, want := linesOf(out, address), linesOf(want, address); !slices.Equal(got, want) {
					t.Errorf("%s: got\n%s\nwant\n%s", r.command, strings.Join(got, "\n"), strings.Join(want, "\n"))
				}
				said := linesOf(stderr, address)
				for _, line := range linesOf(strings.Join(r.err, "\n"), address) {
					if !slices.Contains(said, line) && !strings.HasPrefix(line, "Option   ") {
						t.Errorf("%s: no %q in\n%s", r.command, line, stderr)
					}
				}
			}
		})
	}
}

func TestFormattedSCRAMUserCanAuthenticate(t *testing.T) {
	t.Chdir(t.TempDir())
	write := func(name, text string) {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const sasl = "listeners=SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=SCRAM-SHA-512\n"
	const server = sasl + "log.dirs=data\ncluster.listener=127.0.0.1:0\nadmin.listener=127.0.0.1:0\n"
	write("server.properties", server)
	must(t, "", "kafka-storage", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", "server.properties", "--add-scram", "SCRAM-SHA-512=[name=admin,password=admin-secret]")
	if stored, err := os.ReadFile("data/bootstrap.scram"); err != nil || strings.Contains(string(stored), "admin-secret") {
		t.Fatalf("stored %s, %v", stored, err)
	}
	cfg, _, err := config.Load(config.Sources{File: server, FileName: "server.properties"})
	if err != nil {
		t.Fatal(err)
	}
	n, err := startNode(t.Context(), cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = n.Stop(t.Context()) }()
	for password, want := range map[string]string{"admin-secret": "Cluster ID: MkU3OEVBNTcwNTJENDM2Qg\n", "wrong": ""} {
		write("client.properties", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"+
			`sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="`+password+`";`)
		if _, out, stderr := call(t, "", "kafka-cluster", "cluster-id", "-b", n.Addr(), "-c", "client.properties"); out != want {
			t.Errorf("password %s: %s%s", password, out, stderr)
		}
	}
}

func TestConsoleProducerFailsWithARejectedRecord(t *testing.T) {
	address := broker(t, "", "message.max.bytes=1000")
	input := "first\n" + strings.Repeat("x", 2000) + "\nlast\n"
	if code, _, stderr := call(t, input, "kafka-console-producer", "--bootstrap-server", address, "--topic", "t", "--sync"); code != 1 {
		t.Errorf("exit %d\n%s", code, stderr)
	}
	if out := must(t, "", "kafka-get-offsets", "--bootstrap-server", address, "--topic", "t", "--partitions", "0"); out != "t:0:1\n" {
		t.Errorf("--sync did not stop at the rejected record: %s", out)
	}
}

func TestEmptyTopicPatternSelectsNoTopic(t *testing.T) {
	address := broker(t, "")
	must(t, "", "kafka-topics", "--bootstrap-server", address, "--create", "--topic", "orders", "--partitions", "1")
	for _, pattern := range []string{"", " ", `""`, "''"} {
		call(t, "", "kafka-topics", "--bootstrap-server", address, "--alter", "--partitions", "2", "--topic", pattern)
		call(t, "", "kafka-topics", "--bootstrap-server", address, "--delete", "--topic", pattern)
		if _, out, _ := call(t, "", "kafka-get-offsets", "--bootstrap-server", address); out != "orders:0:0\n" {
			t.Fatalf("after --alter and --delete with --topic %q the partitions are %q, want only orders:0", pattern, out)
		}
	}
}
