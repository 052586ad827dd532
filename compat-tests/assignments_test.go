package compat

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Files of groups that the tests of groups/assign wrote. They get what Kafka's assignors give to the members.
var (
	assignmentsOf = flag.String("assignments", "", "file of groups, which gets the answers of Kafka's assignors")
	tasksOf       = flag.String("tasks", "", "file of streams groups, which gets the answers of Kafka's assignor")
)

// TestKafkasAssignorsMatchFixtures checks the expected assignments of the unit tests against Kafka's assignor classes.
func TestKafkasAssignorsMatchFixtures(t *testing.T) {
	parallel(t)
	needJava(t)
	needTool(t, "javac") // a JDK compiles the program as it starts it
	t.Run("partitions", func(t *testing.T) {
		askAssignors(t, "java/Assignments.java", "../groups/assign/testdata/kafka.tsv", *assignmentsOf)
	})
	t.Run("tasks", func(t *testing.T) {
		askAssignors(t, "java/TaskAssignments.java", "../groups/assign/testdata/kafka_tasks.tsv", *tasksOf)
	})
}

// askAssignors compares the answers in a file with Kafka's. If there is a file to be filled in, it does that.
func askAssignors(t *testing.T, program, file, fillIn string) {
	if fillIn != "" {
		file = fillIn
	}
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
	asked, known := make([]string, len(lines)), make([]string, len(lines))
	for i, line := range lines {
		end := strings.LastIndexByte(line, '\t')
		asked[i], known[i] = line[:end], line[end+1:]
	}
	input := filepath.Join(t.TempDir(), "groups")
	if err := os.WriteFile(input, []byte(strings.Join(asked, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	source, err := filepath.Abs(program)
	if err != nil {
		t.Fatal(err)
	}
	answers := strings.Split(strings.TrimSuffix(string(runClient(t, input, javaArgs(t, "512m", source)...)), "\n"), "\n")
	if len(answers) != len(asked) {
		t.Fatalf("%d answers to %d questions", len(answers), len(asked))
	}
	if fillIn != "" {
		for i := range lines {
			lines[i] = asked[i] + "\t" + answers[i]
		}
		if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	for i, answer := range answers {
		if answer != known[i] {
			t.Errorf("line %d: %s: Kafka says %q, the file %q", i+1, asked[i], answer, known[i])
		}
	}
}
