package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestChangedTestsAreSelected(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git")
	}
	const (
		helper = "func helper() int { return 1 }\n"
		tests  = "func TestUser(t *testing.T) { helper() }\nfunc TestOther(t *testing.T) {}\n"
	)
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"helper":         {map[string]string{"a/a_test.go": "func helper() int { return 2 }\n" + tests}, "./a ^(TestUser)$\n"},
		"untracked file": {map[string]string{"b/c/new_test.go": "func TestNew(t *testing.T) {}"}, "./b/c ^(TestNew)$\n"},
		"TestMain":       {map[string]string{"a/main_test.go": "func TestMain(m *testing.M) {}"}, "./a .\n"},
		"moved helper":   {map[string]string{"a/a_test.go": tests, "a/helpers_test.go": helper}, ""},
		"excluded file":  {map[string]string{"b/b_plan9_test.go": "func TestNew(t *testing.T) {}"}, ""},
		"nothing":        {nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			writeFiles(t, root, map[string]string{"a/a_test.go": helper + tests})
			commitAll(t, root)
			writeFiles(t, root, c.files)
			var out strings.Builder
			err := printChanged(&out, root, "HEAD")
			if out.String() != c.want || (err != nil) != (c.want == "") {
				t.Errorf("got %q, %v; want %q", out.String(), err, c.want)
			}
		})
	}
}

func writeFiles(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, source := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("package a\n"+source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func commitAll(t *testing.T, root string) {
	t.Helper()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	for _, args := range []string{"init", "add .", "-c user.name=test -c user.email=test@example.com commit -m base"} {
		if _, err := git(root, strings.Fields(args)...); err != nil {
			t.Fatal(err)
		}
	}
}
