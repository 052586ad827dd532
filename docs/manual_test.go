package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// longestReadme and firstScreen are in lines.
const (
	longestReadme = 100
	firstScreen   = 24
)

const (
	maxReadmeWords = 800
	maxManualWords = 74_000
)

// generatedPages do not count towards maxManualWords.
var generatedPages = []string{"cli.md", "configuration.md", "metrics.md"}

// codeGuides are the pages that lead through the code. They name files by their paths from the repository's root.
var codeGuides = []string{
	"ARCHITECTURE.md", "HACKING.md", "../admin/README.md", "../broker/README.md", "../controller/README.md", "../internal/extension/README.md",
	"../log/README.md", "../partition/README.md", "../admin/telemetry/README.md", "site/README.md",
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func glob(t *testing.T, patterns ...string) (paths []string) {
	t.Helper()
	for _, pattern := range patterns {
		found, err := filepath.Glob(pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		paths = append(paths, found...)
	}
	return paths
}

// pages are the manual: README.md, every page in docs/, and the changelog.
func pages(t *testing.T) []string {
	t.Helper()
	return glob(t, "*.md", "../README.md", "../CHANGELOG.md")
}

func TestReadmeIsShortAndBeginsWithWhatMatters(t *testing.T) {
	lines := strings.Split(read(t, "../README.md"), "\n")
	if len(lines) > longestReadme {
		t.Errorf("README.md has %d lines, more than %d", len(lines), longestReadme)
	}
	if words := len(strings.Fields(strings.Join(lines, " "))); words > maxReadmeWords {
		t.Errorf("README.md has %d words, more than %d", words, maxReadmeWords)
	}
	first := strings.Join(lines[:firstScreen], "\n")
	for _, what := range []string{"go install", "make run", "make test"} {
		if !strings.Contains(first, what) {
			t.Errorf("README.md's first %d lines do not have %q", firstScreen, what)
		}
	}
}

func TestManualIsShort(t *testing.T) {
	words := 0
	for _, page := range glob(t, "*.md") {
		if !slices.Contains(generatedPages, page) {
			words += len(strings.Fields(read(t, page)))
		}
	}
	if words > maxManualWords {
		t.Errorf("the pages in docs/ that are not generated have %d words, more than %d: cut a passage that another page or an error message repeats", words, maxManualWords)
	}
}

func TestIndexListsEveryPage(t *testing.T) {
	index := read(t, "README.md")
	for _, page := range glob(t, "*.md") {
		if page != "README.md" && !strings.Contains(index, "]("+page+") | ") {
			t.Errorf("docs/README.md has no table row for %s", page)
		}
	}
}

func TestReleaseArchiveHasEveryPage(t *testing.T) {
	_, list, _ := strings.Cut(read(t, "../.goreleaser.yaml"), "    files: [")
	list, _, _ = strings.Cut(list, "]")
	archived := map[string]bool{}
	for pattern := range strings.SplitSeq(list, ", ") {
		for _, path := range glob(t, "../"+pattern) {
			archived[path] = true
		}
	}
	for _, page := range pages(t) {
		if !archived[filepath.Join("../docs", page)] {
			t.Errorf("the archive in .goreleaser.yaml lacks %s", page)
		}
	}
}

// markdownLink captures the path and the anchor of a link; either may be empty.
var markdownLink = regexp.MustCompile(`\]\(([^)#]*)#?([^)]*)\)`)

// codeSpan matches inline code, in which Markdown has no links.
var codeSpan = regexp.MustCompile("`[^`\n]+`")

var (
	heading     = regexp.MustCompile(`(?m)^#+ (.+)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
)

// hasAnchor reports whether GitHub derives anchor from one of the page's headings.
func hasAnchor(page, anchor string) bool {
	for _, m := range heading.FindAllStringSubmatch(page, -1) {
		if strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

func TestLinksAndAnchorsResolve(t *testing.T) {
	for _, page := range append(pages(t), glob(t, "../*/docs/format/*.md", "../*/*/docs/format/*.md", "../*/README.md", "../*/*/README.md", "../*/*/*/README.md", "../test/bench/*.md")...) {
		for _, m := range markdownLink.FindAllStringSubmatch(codeSpan.ReplaceAllString(read(t, page), ""), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			target := page
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(page), m[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s, which does not exist", page, m[1])
			} else if m[2] != "" && !hasAnchor(read(t, target), m[2]) {
				t.Errorf("%s links to %s#%s, which matches no heading", page, m[1], m[2])
			}
		}
	}
}

// packageReadme matches a link to a page for contributors. The benchmarks and the examples are for users too.
var packageReadme = regexp.MustCompile(`\]\((?:\.\./)+([a-z][^)#]*)/README\.md`)

func TestUserPagesNeedNoPackageReadme(t *testing.T) {
	for _, page := range glob(t, "*.md") {
		if page == "README.md" || slices.Contains(codeGuides, page) {
			continue
		}
		for _, m := range packageReadme.FindAllStringSubmatch(read(t, page), -1) {
			if m[1] != "test/bench" {
				t.Errorf("%s links to %s/README.md: give the fact in place", page, m[1])
			}
		}
	}
}

// diary matches dates and accounts of single runs, which belong in commit messages.
var diary = regexp.MustCompile(`\b20[0-9]{2}-[0-9]{2}-[0-9]{2}\b|\b(?i:today|yesterday|last week|an hour before|the hour before)\b|(?i:\bseeds? (from )?[0-9]{3,})`)

func TestNoPageKeepsADiary(t *testing.T) {
	for _, page := range pages(t) {
		if page == "cli.md" { // generated, and its flags describe time ranges
			continue
		}
		for i, line := range strings.Split(read(t, page), "\n") {
			if m := diary.FindString(line); m != "" {
				t.Errorf("%s:%d: %q: describe the current behaviour, without history", page, i+1, m)
			}
		}
	}
}

// step is a file and a function in it, as the pages name them: `broker/conn.go` `serve`.
var step = regexp.MustCompile("`([a-z0-9_/]+\\.go)` `([A-Za-z0-9_]+)`")

func TestArchitectureNamesExistingFunctions(t *testing.T) {
	page := read(t, "ARCHITECTURE.md")
	for _, path := range []string{"Produce path", "Leader election"} {
		_, section, ok := strings.Cut(page, "\n## "+path+"\n")
		if !ok {
			t.Fatalf("docs/ARCHITECTURE.md has no section %q", path)
		}
		section, _, _ = strings.Cut(section, "\n## ")
		if steps := step.FindAllString(section, -1); len(steps) < 12 {
			t.Errorf("the section %q names %d functions; it has more steps than that", path, len(steps))
		}
	}
	for _, guide := range codeGuides {
		for _, m := range step.FindAllStringSubmatch(read(t, guide), -1) {
			if !hasFunction(t, "../"+m[1], m[2]) {
				t.Errorf("%s names %s in %s, which is not there", guide, m[2], m[1])
			}
		}
	}
}

func hasFunction(t *testing.T, path, name string) bool {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Errorf("%v", err)
		return false
	}
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok && f.Name.Name == name {
			return true
		}
	}
	return false
}

// codePath is a file or folder of the project in a page's text. A star stands for what is new in a recipe.
var codePath = regexp.MustCompile("`([a-z][a-z0-9_.-]*(?:/[A-Za-z0-9_.*-]+)+/?)`")

func TestCodeGuidesNameExistingFiles(t *testing.T) {
	for _, guide := range codeGuides {
		paths := codePath.FindAllStringSubmatch(read(t, guide), -1)
		if len(paths) == 0 {
			t.Errorf("%s names no file", guide)
		}
		for _, m := range paths {
			matches, err := filepath.Glob("../" + m[1])
			if err != nil || len(matches) == 0 {
				t.Errorf("%s names %s, which does not exist", guide, m[1])
			}
		}
	}
}
