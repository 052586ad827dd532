package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// listing writes a file of additions.
func listing(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "additions.txt")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestAdditionsMustBeListed(t *testing.T) {
	const (
		alias    = "import \"example.com/m/internal/q\"\ntype A = q.A\n"
		released = alias + "type T struct{}\n"
		internal = "type A struct{}\n"
	)
	baseline := filepath.Join(t.TempDir(), "baseline")
	if err := writeBaseline(baseline, module(t, "p", released, internal)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ name, public, internal, added string }{
		{"declarations", released + "const C = 1\nfunc F() {}\nvar V T\nfunc f() {}", internal + "func G() {}", "p.C\np.F\np.V"},
		{"members", alias + "type T struct{ F, f int }\nfunc (*T) M() {}\nfunc (T) m() {}", internal, "p.T.F\np.T.M"},
		{"promoted members", alias + "type T struct{ *e }\ntype e struct{ *T; F int }\nfunc (e) M() {}", internal, "p.T.F\np.T.M\np.T.T"},
		{"new interface", released + "type I interface{ M() }", internal, "p.I\np.I.M"},
		{"method behind an alias", released, internal + "func (A) M() {}", "p.A.M"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := module(t, "p", c.public, c.internal)
			err := check(baseline, listing(t, ""), dir)
			if err == nil || !strings.HasSuffix(err.Error(), "if users need them:\n"+c.added) {
				t.Errorf("unlisted: got %v, want the names %q", err, c.added)
			}
			if err := check(baseline, listing(t, "# comment\r\n\r\n"+c.added+" # reason\r\n"), dir); err != nil {
				t.Errorf("listed: %v", err)
			}
		})
	}

	unchanged := module(t, "p", released, internal)
	err := check(baseline, listing(t, "p.T\np.Removed\n"), unchanged)
	if err == nil || !strings.HasSuffix(err.Error(), "additions.txt:\np.Removed\np.T") {
		t.Errorf("got %v, want the removed and the released name", err)
	}
	if check(baseline, "missing", unchanged) == nil {
		t.Error("a missing file of additions is accepted")
	}
}
