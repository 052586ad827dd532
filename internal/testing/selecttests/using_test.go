package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func packageWith(t *testing.T, source string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a_test.go"), []byte("package a\n"+source), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestSwitchesAreFollowedThroughDeclarations(t *testing.T) {
	got, err := testsUsing("testing.Short", packageWith(t, `
var checked = testing.Short()
func seeds() bool { return testing.Short() }
func (w *world) play() { seeds(); w.play() }
func TestDirect(t *testing.T) { testing.Short() }
func TestMethod(t *testing.T) { newWorld().play() }
func TestVariable(t *testing.T) { use(checked) }
func TestUnaffected(t *testing.T) { command.Short() }
func BenchmarkSeeds(b *testing.B) { seeds() }
`))
	if want := []string{"TestDirect", "TestMethod", "TestVariable"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestSwitchInTestMainIsRejected(t *testing.T) {
	if got, err := testsUsing("testing.Short", packageWith(t, `func TestMain(m *testing.M) { short = testing.Short() }`)); err == nil {
		t.Errorf("got %v, want an error", got)
	}
}
