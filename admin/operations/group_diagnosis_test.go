package operations

import "testing"

func TestPrintedCommandsQuoteNames(t *testing.T) {
	for name, want := range map[string]string{
		"billing":      "streambus group describe billing -o json",
		"it's $HOME":   `streambus group describe 'it'\''s $HOME' -o json`,
		"--all":        "streambus group describe -o json -- --all",
		"":             "streambus group describe '' -o json",
		"a\n'\x1b1\\é": `streambus group describe $'a\012\047\0331\134\303\251' -o json`,
	} {
		if got := CommandOn("group describe", name, "-o json"); got != want {
			t.Errorf("%q: got %s, want %s", name, got, want)
		}
	}
}
