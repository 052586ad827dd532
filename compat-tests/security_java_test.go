package compat

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// answersFor is a file of questions that security/java_test.go wrote. It gets Java's answers.
var answersFor = flag.String("answers", "", "file of questions about security, which gets Java's answers")

// TestJavaStillMatchesFixtures checks the expected results of the unit tests against the local Java and Kafka's classes: certificate names,
// principal mapping rules, JAAS configurations and ACLs.
func TestJavaStillMatchesFixtures(t *testing.T) {
	parallel(t)
	needJava(t)
	needTool(t, "javac") // a JDK compiles the program as it starts it
	file := "../security/testdata/java.tsv"
	if *answersFor != "" {
		file = *answersFor
	}
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
	questions, known := make([]string, len(lines)), make([]string, len(lines))
	for i, line := range lines {
		end := strings.LastIndexByte(line, '\t')
		questions[i], known[i] = line[:end], line[end+1:]
	}
	input := filepath.Join(t.TempDir(), "questions")
	if err := os.WriteFile(input, []byte(strings.Join(questions, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	program, err := filepath.Abs("java/SecurityAnswers.java")
	if err != nil {
		t.Fatal(err)
	}
	out := runClient(t, input, javaArgs(t, "512m", program)...)
	answers := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	if len(answers) != len(questions) {
		t.Fatalf("%d answers to %d questions", len(answers), len(questions))
	}
	if *answersFor != "" {
		for i := range lines {
			lines[i] = questions[i] + "\t" + answers[i]
		}
		if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	for i, answer := range answers {
		if answer != known[i] {
			t.Errorf("line %d: %s: Java says %q, the file %q", i+1, questions[i], answer, known[i])
		}
	}
}
