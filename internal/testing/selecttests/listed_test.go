package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestListedTestsMustExist(t *testing.T) {
	root := packageWith(t, "func TestA(t *testing.T) {}\nfunc TestB(t *testing.T) {}\nfunc helper() {}")
	for list, want := range map[string]string{
		"# comment\n\n. TestB\n":   "-run=^(TestB)$ .\n",
		". TestA\n. TestB":         "-run=^(TestA|TestB)$ .\n",
		". TestA\n. TestRenamed\n": "",
		". helper\n":               "",
		"TestA\n":                  "",
		"# comment\n":              "",
	} {
		err := os.WriteFile(filepath.Join(root, "list"), []byte(list), 0o600)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		err = printListed(&out, root, "list")
		if out.String() != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q, %v; want %q", list, out.String(), err, want)
		}
	}
}

func TestRaceScenariosExist(t *testing.T) {
	err := printListed(io.Discard, "../../..", "test/race_scenarios.txt")
	if err != nil {
		t.Error(err)
	}
}
