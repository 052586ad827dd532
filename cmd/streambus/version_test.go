package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

const repository = "../.."

func TestRevisionComesFromTheBuildInformation(t *testing.T) {
	checkout := []debug.BuildSetting{{Key: "vcs", Value: "git"}, {Key: "vcs.revision", Value: "abc"}}
	for _, c := range []struct {
		name, module string
		settings     []debug.BuildSetting
		want         string
	}{
		{"go install module@version", "v1.2.0", nil, ""},
		{"go install module@branch", "v0.0.0-20260101000000-abcdefabcdef", nil, "abcdefabcdef"},
		{"go install module@branch after a tag", "v1.2.1-0.20260101000000-abcdefabcdef", nil, "abcdefabcdef"},
		{"go build in a checkout", "v0.0.0-20260101000000-abcdefabcdef+dirty", checkout, "abc"},
		{"go build without version control", "(devel)", nil, ""},
	} {
		if got := revision(&debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestDevelopmentBuildsReportTheirCommit(t *testing.T) {
	for info, want := range map[versionInfo]string{
		{Version: "1.2.0", Revision: "0123456789"}:     "1.2.0",
		{Version: "1.3.0-dev", Revision: "0123456789"}: "1.3.0-dev+0123456",
		{Version: "1.3.0-dev"}:                         "1.3.0-dev",
	} {
		if got := info.short(); got != want {
			t.Errorf("%+v: got %q, want %q", info, got, want)
		}
	}
}

func expectInFile(t *testing.T, path string, texts ...string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(repository, path))
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range texts {
		if !strings.Contains(string(data), text) {
			t.Errorf("%s lacks %q", path, text)
		}
	}
	return string(data)
}

func TestEverythingHasOneReleaseName(t *testing.T) {
	release := strings.TrimSpace(versionFile)
	if !regexp.MustCompile(`^\d+\.\d+\.\d+(-[a-z0-9.]+)?$`).MatchString(release) {
		t.Fatalf("VERSION has %q, which is not a semantic version", release)
	}
	if out := must(t, "", "--version"); !strings.HasPrefix(out, "streambus "+release+" (compatible with Apache Kafka 4.4.0, go") {
		t.Errorf("--version prints %q", out)
	}
	expectInFile(t, "deploy/helm/streambus/Chart.yaml", "\nversion: "+release+"\n", "\nappVersion: "+release+"\n")
	expectInFile(t, "CHANGELOG.md", "\n| "+release+" | this release |", "\n## "+release+"\n")
	expectInFile(t, ".goreleaser.yaml", `mustReadFile "cmd/streambus/VERSION"`, "grep -Fx {{ .Version }} cmd/streambus/VERSION", "-X main.commit=")

	packaged := strings.ReplaceAll(release, "-", "~")
	linked := "-X main.version=" + release + " -X main.commit=0123abc"
	for target, texts := range map[string][]string{
		"build": {linked},
		"deb":   {linked, "build.sh deb '" + packaged + "'"},
		"rpm":   {linked, "build.sh rpm '" + packaged + "'"},
		"image": {linked, "streambus/streambus:" + release + "'"},
	} {
		dryRun := exec.Command("make", "-n", "-C", repository, target, "COMMIT=0123abc")
		dryRun.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { // the variables of a make that runs this test
			return strings.HasPrefix(v, "MAKEFLAGS=") || strings.HasPrefix(v, "VERSION=")
		})
		out, err := dryRun.CombinedOutput()
		for _, text := range texts {
			if err != nil || !strings.Contains(string(out), text) {
				t.Errorf("make -n %s lacks %q (%v):\n%s", target, text, err, out)
			}
		}
	}
}

func TestEveryEarlierReleaseIsChecked(t *testing.T) {
	rows := regexp.MustCompile(`(?m)^\| (\d[\w.]+) \| ([0-9a-f]{7,}) \|`).FindAllStringSubmatch(expectInFile(t, "CHANGELOG.md"), -1)
	if len(rows) == 0 {
		t.Fatal("CHANGELOG.md lists no earlier release")
	}
	for _, row := range rows {
		expectInFile(t, "node/internal/clustertest/release_clusters_test.go", fmt.Sprintf("{%q, %q,", row[1], row[2]))
	}
	newest := rows[0]
	expectInFile(t, "compat-tests/upgrade_test.go", fmt.Sprintf("{%q, %q,", newest[1], newest[2]))
	expectInFile(t, "controller/quorum/mixed_releases.go", "previousRelease release = "+strings.Split(newest[1], ".")[1]+"\n")
	expectInFile(t, "Makefile", "\nAPI_RELEASE := "+newest[2]+"\n")
	expectInFile(t, "node/internal/clustertest/release_test.go", fmt.Sprintf("{%q, %q,", newest[1], newest[2]))
}
