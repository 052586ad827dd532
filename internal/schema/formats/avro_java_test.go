package formats

import (
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// avroJars returns the directory of Apache Avro's jars. Maven downloads them once for each version of the POM.
func avroJars(t *testing.T) string {
	pom, err := os.ReadFile("testdata/pom.xml")
	if err != nil {
		t.Fatal(err)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = t.TempDir()
	}
	dir := filepath.Join(cache, "streambus-compat", fmt.Sprintf("avro-%08x", crc32.ChecksumIEEE(pom)))
	complete := filepath.Join(dir, "complete")
	if _, err := os.Stat(complete); err == nil {
		return dir
	}
	mvn := exec.Command("mvn", "-q", "-B", "-f", "testdata/pom.xml", "validate", "dependency:copy-dependencies", "-DoutputDirectory="+dir)
	if out, err := mvn.CombinedOutput(); err != nil {
		t.Fatalf("fetching Apache Avro (compat-tests/README.md lists the required JDK and Maven): %v\n%s", err, out)
	}
	if err := os.WriteFile(complete, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

// runAvroReference returns one line of AvroReference.java for each pair.
func runAvroReference(t *testing.T, pairs []string) []string {
	jars := avroJars(t)
	var stderr strings.Builder
	java := exec.Command("java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xlog:disable", "-cp", filepath.Join(jars, "*"), "testdata/AvroReference.java")
	java.Stdin = strings.NewReader(strings.Join(pairs, "\n"))
	java.Stderr = &stderr
	out, err := java.Output()
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	if err != nil || len(lines) != len(pairs) {
		t.Fatalf("Java answered %d of %d pairs: %v\n%s", len(lines), len(pairs), err, &stderr)
	}
	return lines
}

func TestAvroTextAndVerdictsEqualJava(t *testing.T) {
	if testing.Short() {
		t.Skip("runs Maven and a JVM")
	}
	pairs := avroPairs(5000)
	outcomes := map[string]int{}
	differences := 0
	for i, want := range runAvroReference(t, pairs) {
		first, second, _ := strings.Cut(pairs[i], "\t")
		a, b := mustParse(t, Avro, first), mustParse(t, Avro, second)
		got := a.Canonical() + "\t" + b.Canonical()
		for _, level := range []Level{Backward, Forward} {
			rule := firstRule(t, a, b, CheckOptions{Level: level})
			outcomes[rule]++
			got += fmt.Sprint("\t", rule == "")
		}
		if got != want {
			if differences++; differences <= 10 {
				t.Errorf("pair %d:\n got %s\nJava %s", i, got, want)
			}
		}
	}
	t.Logf("%d differences; verdicts by rule: %v", differences, outcomes)
	for _, rule := range []string{"", "TYPE_MISMATCH", "NAME_MISMATCH", "FIXED_SIZE_MISMATCH", "MISSING_ENUM_SYMBOLS", "MISSING_UNION_BRANCH", "READER_FIELD_MISSING_DEFAULT_VALUE"} {
		if outcomes[rule] < 30 {
			t.Errorf("only %d verdicts have the outcome %q", outcomes[rule], rule)
		}
	}
}
