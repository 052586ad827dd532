package docs

import (
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	// quotedMessage matches inline code of three or more words. Commands and output with flags or numbers do not match.
	quotedMessage = regexp.MustCompile("^`([A-Za-z][A-Za-z'.,;()]*(?: [A-Za-z(][A-Za-z'.,;()-]*){2,})`$")
	// concatenation matches the operator between two string literals.
	concatenation = regexp.MustCompile(`" ?\+\s*"`)
)

// Operators search these pages for the text that they see, so a reworded message must be reworded here too.
func TestQuotedMessagesExistInTheSource(t *testing.T) {
	source := productSource(t)
	for _, page := range []string{"troubleshooting.md", "recovery.md", "disk-snapshots.md", "link.md", "iceberg-operations.md"} {
		quoted := 0
		for _, span := range codeSpan.FindAllString(read(t, page), -1) {
			m := quotedMessage.FindStringSubmatch(span)
			if m == nil || strings.HasPrefix(m[1], "streambus ") {
				continue
			}
			quoted++
			if !strings.Contains(source, m[1]) {
				t.Errorf("docs/%s quotes %q, which is not in the source", page, m[1])
			}
		}
		if quoted == 0 {
			t.Errorf("docs/%s quotes no message", page)
		}
	}
}

// productSource returns all Go files other than tests, with concatenated string literals joined.
func productSource(t *testing.T) string {
	t.Helper()
	var source strings.Builder
	err := filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
			source.WriteString(concatenation.ReplaceAllString(read(t, path), ""))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return source.String()
}
