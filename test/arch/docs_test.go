package arch

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A package's comment says what it is, what it never does, who drives it and which file to read first; 200 characters is
// less than that takes.
const shortestPackageComment = 200

func TestEveryPackageSaysWhatItIs(t *testing.T) {
	comments, names := map[string][]string{}, map[string]string{}
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		if _, ok := comments[s.pkg]; !ok {
			comments[s.pkg] = nil
		}
		names[s.pkg] = s.file.Name.Name
		if s.file.Doc != nil {
			comments[s.pkg] = append(comments[s.pkg], s.file.Doc.Text())
		}
	}
	for pkg, texts := range comments {
		if len(texts) != 1 {
			t.Errorf("package %s has %d package comments, want one", pkg, len(texts))
			continue
		}
		name := names[pkg]
		if name == "main" {
			name = pkg[strings.LastIndexByte(pkg, '/')+1:]
		}
		if !strings.HasPrefix(texts[0], "Package "+name+" ") && !strings.HasPrefix(texts[0], "Command "+name+" ") {
			t.Errorf("the comment of package %s does not start with its name", pkg)
		}
		if len(texts[0]) < shortestPackageComment {
			t.Errorf("the comment of package %s is too short to say what it is, what it never does, who drives it and where to start", pkg)
		}
	}
}

// TestEveryPackageCanBeFound checks that a reader can descend from docs/ARCHITECTURE.md to any package: that page lists the top-level
// folders, and each package comment names the packages directly below it.
func TestEveryPackageCanBeFound(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root(t), "docs", "ARCHITECTURE.md"))
	if err != nil {
		t.Fatal(err)
	}
	comments := map[string]string{}
	for _, s := range sources(t) {
		if !s.test {
			comments[s.pkg] += s.file.Doc.Text()
		}
	}
	delete(comments, "docs") // it has only the manual's tests
	for pkg := range comments {
		parent := path.Dir(pkg)
		for parent != "." && comments[parent] == "" {
			parent = path.Dir(parent)
		}
		if parent == "." {
			if top, _, _ := strings.Cut(pkg, "/"); !strings.Contains(string(page), "\n| `"+top+"/") {
				t.Errorf("docs/ARCHITECTURE.md has no table row for %s/", top)
			}
		} else if name := regexp.MustCompile(`\b` + regexp.QuoteMeta(path.Base(pkg)) + `\b`); !name.MatchString(comments[parent]) {
			t.Errorf("the comment of package %s does not name its subpackage %s", parent, pkg)
		}
	}
}
