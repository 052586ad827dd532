package compat

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The differential test runs command lines through Kafka's own tool classes and through the built-in tools, against two equal clusters.
// It compares the clusters' states afterwards, the exit codes and the output. docs/kafka-tools.md lists the deliberate differences.

var (
	toolSeed  = flag.Uint64("tool-seed", 0, "the seed of the first generated command line")
	toolLines = flag.Uint64("tool-lines", 150, "the number of generated command lines")
)

func TestBuiltInToolsMatchKafkas(t *testing.T) {
	parallel(t)
	notKafka(t)
	replicated := *toolLines / 8
	for _, part := range []struct {
		name  string
		nodes int
		tools []toolGrammar
		lines uint64
	}{{"one_node", 1, singleNodeTools, *toolLines - replicated}, {"three_nodes", 3, threeNodeTools, replicated}} {
		t.Run(part.name, func(t *testing.T) {
			d := startToolComparison(t, part.nodes)
			for seed := *toolSeed; seed < *toolSeed+part.lines; seed++ {
				d.compare(fmt.Sprintf("seed %d", seed), generateLine(part.tools, seed))
			}
			d.summarize()
		})
	}
}

// An unset shell variable must never select more than it does with Kafka's tools.
func TestBuiltInToolsMatchKafkasOnBlankValues(t *testing.T) {
	parallel(t)
	notKafka(t)
	for nodes, tools := range map[int][]toolGrammar{1: singleNodeTools, 3: threeNodeTools} {
		t.Run(fmt.Sprintf("nodes=%d", nodes), func(t *testing.T) {
			d := startToolComparison(t, nodes)
			for _, line := range blankLines(tools) {
				d.compare("blank", line)
			}
			d.summarize()
		})
	}
}

// toolComparison has Kafka's tools with one cluster, and the built-in tools with another.
type toolComparison struct {
	t            *testing.T
	java         *toolbox
	kafka, ours  *toolSite
	dir          string // of toolFiles and client.properties
	lines, wrote int    // command lines, and those that changed the state
	deliberate   map[string]int
}

func startToolComparison(t *testing.T, nodes int) *toolComparison {
	d := &toolComparison{t: t, dir: t.TempDir(), deliberate: map[string]int{}}
	d.java = startTools(t, nil)
	d.kafka = startToolSite(t, nodes)
	d.ours = startToolSite(t, nodes)
	if changes := d.ours.fixture.changesFrom(d.kafka.fixture); len(changes) > 0 {
		t.Fatalf("the fixtures differ:\n%s", strings.Join(changes, "\n"))
	}
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(d.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range toolFiles {
		write(name, text)
	}
	write("client.properties", "retries=20\nretry.backoff.ms=10\nretry.backoff.max.ms=20\n") // Java retries a missing partition for a minute
	return d
}

func (d *toolComparison) summarize() {
	d.t.Logf("%d command lines, of which %d changed the cluster; deliberate differences: %v", d.lines, d.wrote, d.deliberate)
}

// args returns the arguments of a line for a site.
func (d *toolComparison) args(line toolLine, site *toolSite) []string {
	args := []string{"--bootstrap-server", site.nodes[0].addr, "--command-config", filepath.Join(d.dir, "client.properties")}
	for _, a := range line.arguments {
		switch {
		case a.name == "--bootstrap-controller":
			args[0], args[1] = a.name, site.nodes[0].cluster
		case a.value == nil:
			args = append(args, a.name)
		case strings.HasPrefix(*a.value, "@"):
			args = append(args, a.name, filepath.Join(d.dir, (*a.value)[1:]))
		default:
			args = append(args, a.name, *a.value)
		}
	}
	return args
}

func inputOf(line toolLine) string {
	if line.tool.name == "kafka-console-producer" {
		return "a:1\nb:2;3\n"
	}
	return ""
}

// toolOutcome is the result of a command line on one side.
type toolOutcome struct {
	toolSaid
	changes []string
}

// failed also holds for the tools that report an error and exit with 0.
func (o toolOutcome) failed() bool {
	return o.code != 0 || toolFailure.MatchString(o.out)
}

var toolFailure = regexp.MustCompile(`(?m)^Error: |\terror: `)

func (o toolOutcome) String() string {
	return fmt.Sprintf("exit code %d, changes %q\n    out: %.900q\n    err: %.400q", o.code, o.changes, comparableOutput(o.out), comparableOutput(o.err))
}

func (d *toolComparison) compare(name string, line toolLine) {
	kafka := d.finish(line, &d.kafka, d.java.callExactly(d.t, inputOf(line), line.tool.class, d.args(line, d.kafka)...))
	ours := d.finish(line, &d.ours, d.runBuiltIn(line))
	d.lines++
	if len(kafka.changes) > 0 {
		d.wrote++
	}
	difference := differenceOf(kafka, ours)
	if difference == "" {
		return
	}
	for _, known := range toolDifferences {
		if known.line.MatchString(line.String()) && known.holds(kafka, ours) {
			d.deliberate[known.name]++
			return
		}
	}
	d.t.Errorf("%s: different %s: %v\n  Kafka's: %v\n  built-in: %v", name, difference, line, kafka, ours)
}

func (d *toolComparison) runBuiltIn(line toolLine) toolSaid {
	ctx, cancel := context.WithTimeout(d.t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, append([]string{line.tool.name}, d.args(line, d.ours)...)...)
	cmd.SysProcAttr = dieWithParent()
	var out, errs bytes.Buffer
	cmd.Stdin = strings.NewReader(inputOf(line))
	cmd.Stdout, cmd.Stderr = &out, &errs
	var exited *exec.ExitError
	if err := cmd.Run(); err != nil && (!errors.As(err, &exited) || ctx.Err() != nil) {
		d.t.Fatalf("%v: %v\n%s", line, err, errs.Bytes())
	}
	return toolSaid{code: cmd.ProcessState.ExitCode(), out: out.String(), err: errs.String()}
}

var placement = regexp.MustCompile(`leader \d, replicas \[[\d ]+]`)

// hasAssignment reports whether --replica-assignment has a value, and is not itself the value of a --topic that lacks one.
func hasAssignment(line toolLine) bool {
	return assignmentOption.MatchString(line.String()) && !strings.Contains(line.String(), "--topic --replica-assignment")
}

var assignmentOption = regexp.MustCompile(`--replica-assignment "[^"]`)

// finish reads what a command changed, and returns its site to the fixture.
func (d *toolComparison) finish(line toolLine, site **toolSite, said toolSaid) toolOutcome {
	s := *site
	state := s.state()
	outcome := toolOutcome{said, state.changesFrom(s.fixture)}
	if line.tool.name == "kafka-topics" && !hasAssignment(line) {
		for i, change := range outcome.changes { // the controller places new replicas at random
			outcome.changes[i] = placement.ReplaceAllStringFunc(change, func(text string) string { return fmt.Sprint(strings.Count(text, " ")-2, " replicas") })
		}
	}
	if len(outcome.changes) > 0 && !s.restore(state) {
		s.stop()
		*site = startToolSite(d.t, len(s.nodes))
	}
	return outcome
}

// differenceOf names the most important difference. Error messages may differ, but not the rows that are printed beside them.
func differenceOf(kafka, ours toolOutcome) string {
	switch {
	case !slices.Equal(kafka.changes, ours.changes):
		return "state"
	case kafka.code != ours.code:
		return "exit code"
	case kafka.failed() != ours.failed():
		return "outcome"
	case kafka.code == 0 && !slices.Equal(withoutErrors(kafka.out), withoutErrors(ours.out)):
		return "output"
	}
	return ""
}

// withoutErrors cuts the text of errors. It also drops a warning that Kafka prints into its CSV output, and the built-in tool to standard error.
func withoutErrors(out string) []string {
	lines := comparableOutput(out)
	for i, line := range lines {
		if at := toolErrorText.FindStringIndex(line); at != nil {
			lines[i] = line[:at[1]]
		}
	}
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "Warn: Partition") })
	slices.Sort(lines)
	return slices.Compact(lines)
}

var toolErrorText = regexp.MustCompile(`Error: |due to: `)

// volatileOutput matches what differs between equal clusters.
var volatileOutput = regexp.MustCompile(`127\.0\.0\.1:\d+|compat-[0-9a-zA-Z_-]{16,}|TopicId: [\w-]{22}|^__\w+:\d+:\d+|/dev/shm/\w+|/tmp/[^"]*`)

// comparableOutput returns the lines without stack traces and usage. Java prints sets in any order, so the items of a list are sorted.
func comparableOutput(text string) []string {
	var lines []string
	for line := range strings.Lines(text) {
		line = squeeze(volatileOutput.ReplaceAllString(line, "*"))
		if line == "Option Description" {
			break
		}
		if line == "" || strings.HasPrefix(line, "at ") || strings.HasPrefix(line, "... ") {
			continue
		}
		if strings.Contains(line, ",") && !toolErrorText.MatchString(line) && !csvRow.MatchString(line) {
			items := strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(", ()", r) })
			slices.Sort(items)
			line = strings.Join(items, " ")
		}
		lines = append(lines, line)
	}
	return lines
}

var csvRow = regexp.MustCompile(`^\S+,\d+,\d+$`)

// toolDifferences are those that docs/kafka-tools.md lists.
var toolDifferences = []struct {
	name  string
	line  *regexp.Regexp
	holds func(kafka, ours toolOutcome) bool
}{
	{"a failed partition or record exits with 1", regexp.MustCompile(`^kafka-(delete-records|console-producer)`), func(kafka, ours toolOutcome) bool {
		return (kafka.failed() || strings.Contains(kafka.err, " ERROR ")) && ours.code == 1 && slices.Equal(kafka.changes, ours.changes)
	}},
	{"--delete --dry-run is rejected", regexp.MustCompile(`groups .*(--delete.* --dry-run|--dry-run.* --delete)`), rejected},
	{"a share group is not reset", regexp.MustCompile(`^kafka-consumer-groups.* --reset-offsets.* "jobs"`), failedWithoutChange},
	{"an invalid plan resets no group", regexp.MustCompile(`^kafka-consumer-groups.* ((--all-groups|--group.* --group) .*(--shift-by|"@(group|unknown).csv")|"@empty")`),
		func(kafka, ours toolOutcome) bool {
			return (kafka.code != 0 || strings.Contains(kafka.out, "command failed") || len(kafka.changes) == 0) && failedWithoutChange(kafka, ours)
		}},
	{"a repeated scenario is rejected", regexp.MustCompile(`--(to-offset|to-datetime|from-file) .*--(to-offset|to-datetime|from-file) `), failedWithoutChange},
	{"an empty reassignment is rejected", regexp.MustCompile(`^kafka-reassign.*"@no-partitions.json"`), rejected},
	{"a usage error is found first", regexp.MustCompile(`^kafka-\w+-groups`), func(kafka, ours toolOutcome) bool {
		return failedWithoutChange(ours, kafka) && rejected(kafka, ours) && strings.Contains(ours.err, "Option   ")
	}},
	{"an invalid streams reset changes nothing", regexp.MustCompile(`^kafka-streams.* --internal-topics`), func(kafka, ours toolOutcome) bool {
		return kafka.code == 1 && rejected(kafka, ours)
	}},
	{"controllers list no brokers", regexp.MustCompile(`^kafka-configs --describe.* "brokers".* --bootstrap-controller`), rejected},
	{"spaces in a list are ignored", regexp.MustCompile(`^kafka-get-offsets.*partitions "[^"]* "`), func(kafka, ours toolOutcome) bool { return kafka.code == 1 && ours.code == 0 }},
	{"an empty value is rejected", regexp.MustCompile(`^kafka-(acls|configs|\w+-groups|streams\S+|console\S+|get-offsets) .*" ?"`), rejected},
}

func failedWithoutChange(_, ours toolOutcome) bool { return ours.failed() && len(ours.changes) == 0 }

// rejected holds if the built-in tool failed and changed nothing.
func rejected(_, ours toolOutcome) bool { return ours.code == 1 && len(ours.changes) == 0 }
