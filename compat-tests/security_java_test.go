package compat

import (
	"encoding/asn1"
	"encoding/hex"
	"flag"
	"os"
	"path/filepath"
	"slices"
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
	var asked strings.Builder
	for _, question := range questions {
		if subject, ok := strings.CutPrefix(question, "subject\t"); ok {
			question = "subject\t" + withUTF8Strings(t, subject)
		}
		asked.WriteString(question + "\n")
	}
	input := filepath.Join(t.TempDir(), "questions")
	if err := os.WriteFile(input, []byte(asked.String()), 0o644); err != nil {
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

// withUTF8Strings declares the values of a hexadecimal subject that Java prints as text to be UTF8Strings. Java 25 decodes each by its
// type, whereas Java 17 and StreamBus read all as UTF-8.
func withUTF8Strings(t *testing.T, subject string) string {
	t.Helper()
	type attributeSET []struct {
		Type  asn1.ObjectIdentifier
		Value asn1.RawValue
	}
	var sets []attributeSET
	raw, err := hex.DecodeString(subject)
	if err == nil {
		_, err = asn1.Unmarshal(raw, &sets)
	}
	if err != nil {
		t.Fatalf("subject %s: %v", subject, err)
	}
	named := []string{"CN", "C", "L", "ST", "STREET", "O", "OU", "DC", "UID"}
	otherStrings := []byte{asn1.TagPrintableString, asn1.TagT61String, asn1.TagIA5String, asn1.TagGeneralString, asn1.TagBMPString}
	for _, a := range slices.Concat(sets...) {
		isNamed := slices.ContainsFunc(named, func(name string) bool { return attributeTypes[name] == a.Type.String() })
		if tag := &a.Value.FullBytes[0]; isNamed && slices.Contains(otherStrings, *tag) {
			*tag = asn1.TagUTF8String // FullBytes is a part of raw
		}
	}
	return hex.EncodeToString(raw)
}
