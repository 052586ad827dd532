package arch

import (
	"bytes"
	"go/ast"
	"go/token"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// nonstandardWords are everyday words that stand in for technical terms. A reader cannot search for them, or look them up in Kafka's
// documentation. Each row has the forms of a word, and the terms to use instead.
var nonstandardWords = []struct{ forms, standard string }{
	{"answer answers answered answering unanswered", "response, reply, result"},
	{"ask asks asked asking asker askers unasked question questions", "request, query"},
	{"tell tells telling told untold say says saying said", "report, notify, send"},
	{"refuse refuses refused refusing refusal refusals", "reject"},
	{"damage damages damaged undamaged flaw flaws", "corruption, corrupt"},
	{"room rooms", "space, capacity"},
	{"most least", "max, min"},
	{"patience", "timeout"},
	{"stranger strangers", "unauthenticated"},
	{"anew", "again, re-"},
	{"nobody somebody whoever", "the name of the component"},
	{"founder founders founded founding", "bootstrap, initial voter"},
	{"trouble troubles", "error"},
	{"tend tends tended tending", "reconcile"},
	{"entrance entrances", "listener"},
}

// standardPhrases contain those words, but are technical terms themselves. They are allowed in names.
var standardPhrases = []string{"at most", "at least", "least recently", "least loaded", "connection refused"}

// corePackages, with their subpackages, are those whose comments and messages are checked too.
var corePackages = strings.Fields("broker partition log coordinator controller groups objstore migration node admin")

// maxNonstandardWords is the limit per 1,000 lines of a core package. It is not 0, because released names stay, and because these
// words also have ordinary uses.
const maxNonstandardWords = 8

// oldNamesFile lists the names that predate this test, as a package and a name on each line. It may only shrink.
const oldNamesFile = "testdata/nonstandard_names.txt"

var standardTerms = func() map[string]string {
	terms := map[string]string{}
	for _, row := range nonstandardWords {
		for _, form := range strings.Fields(row.forms) {
			terms[form] = row.standard
		}
	}
	return terms
}()

// wordPattern matches a word in prose, camel case or snake case. An acronym falls apart into letters, so "ISRAnswer" yields "Answer".
var wordPattern = regexp.MustCompile(`[A-Z]?[a-z]+|[A-Z]`)

func lowerCaseWords(text string) []string {
	words := wordPattern.FindAllString(text, -1)
	for i, word := range words {
		words[i] = strings.ToLower(word)
	}
	return words
}

// nonstandardWord returns the first nonstandard word of a name, or "".
func nonstandardWord(name string) string {
	text := " " + strings.Join(lowerCaseWords(name), " ") + " "
	for _, phrase := range standardPhrases {
		text = strings.ReplaceAll(text, " "+phrase+" ", " ")
	}
	for _, word := range strings.Fields(text) {
		if standardTerms[word] != "" {
			return word
		}
	}
	return ""
}

func TestNonstandardWordSplitsNames(t *testing.T) {
	for name, want := range map[string]string{
		"askHere": "ask", "ISRAnswer": "answer", "fetch_room.go": "room", "mostBytes": "most",
		"task": "", "extend": "", "WaitAtMost": "", "leastRecentlyUsed": "",
	} {
		if got := nonstandardWord(name); got != want {
			t.Errorf("nonstandardWord(%q) = %q, want %q", name, got, want)
		}
	}
}

// declaredNames returns the name of a file, and the names that it declares at any level.
func declaredNames(s source) []string {
	names := []string{path.Base(s.path)}
	add := func(exprs ...ast.Expr) {
		for _, expr := range exprs {
			if ident, ok := expr.(*ast.Ident); ok {
				names = append(names, ident.Name)
			}
		}
	}
	ast.Inspect(s.file, func(n ast.Node) bool {
		var idents []*ast.Ident
		switch n := n.(type) {
		case *ast.FuncDecl:
			add(n.Name)
		case *ast.TypeSpec:
			add(n.Name)
		case *ast.ValueSpec:
			idents = n.Names
		case *ast.Field:
			idents = n.Names
		case *ast.AssignStmt:
			if n.Tok == token.DEFINE {
				add(n.Lhs...)
			}
		case *ast.RangeStmt:
			add(n.Key, n.Value)
		}
		for _, ident := range idents {
			add(ident)
		}
		return true
	})
	return names
}

func TestNewNamesUseStandardTerms(t *testing.T) {
	list, err := os.ReadFile(oldNamesFile)
	if err != nil {
		t.Fatal(err)
	}
	stillUsed := map[string]bool{}
	for line := range strings.Lines(string(list)) {
		stillUsed[strings.TrimSpace(line)] = false
	}
	for _, s := range sources(t) {
		for _, name := range declaredNames(s) {
			word := nonstandardWord(name)
			if word == "" {
				continue
			}
			entry := s.pkg + " " + name
			if _, old := stillUsed[entry]; !old {
				t.Errorf("%s: %s contains %q; use instead: %s", s.path, name, word, standardTerms[word])
			}
			stillUsed[entry] = true
		}
	}
	for _, entry := range slices.Sorted(maps.Keys(stillUsed)) {
		if !stillUsed[entry] {
			t.Errorf("%s lists %q, which no longer exists: remove that line", oldNamesFile, entry)
		}
	}
}

// TestCoreUsesStandardTerms counts every occurrence in names, comments and strings, even in the standard phrases.
func TestCoreUsesStandardTerms(t *testing.T) {
	lines, occurrences := map[string]int{}, map[string]int{}
	for _, s := range sources(t) {
		top, _, _ := strings.Cut(s.pkg, "/")
		if s.test || !slices.Contains(corePackages, top) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(root(t), s.path))
		if err != nil {
			t.Fatal(err)
		}
		lines[top] += bytes.Count(text, []byte("\n"))
		for _, word := range lowerCaseWords(string(text)) {
			if standardTerms[word] != "" {
				occurrences[top]++
			}
		}
	}
	for _, pkg := range corePackages {
		if lines[pkg] == 0 {
			t.Fatalf("core package %s does not exist", pkg)
		}
		rate := 1000 * float64(occurrences[pkg]) / float64(lines[pkg])
		t.Logf("%s: %d in %d lines, %.1f per 1,000", pkg, occurrences[pkg], lines[pkg], rate)
		if rate > maxNonstandardWords {
			t.Errorf("%s has %.1f nonstandard words per 1,000 lines, more than %d: see nonstandardWords", pkg, rate, maxNonstandardWords)
		}
	}
}
