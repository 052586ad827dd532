package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// mixedConditionsFile lists the files that mixed && and || without parentheses before that was rejected. Its header says how to rename one.
const mixedConditionsFile = "testdata/mixed_conditions.txt"

// maxMixedConditionFiles is the length of that list. It may only be lowered.
const maxMixedConditionFiles = 661

// mixedConditions returns each && that is an operand of || without parentheses.
func mixedConditions(root ast.Node) (found []ast.Expr) {
	ast.Inspect(root, func(n ast.Node) bool {
		or, ok := n.(*ast.BinaryExpr)
		if !ok || or.Op != token.LOR {
			return true
		}
		for _, operand := range []ast.Expr{or.X, or.Y} {
			and, ok := operand.(*ast.BinaryExpr)
			if ok && and.Op == token.LAND {
				found = append(found, and)
			}
		}
		return true
	})
	return found
}

func TestMixedConditionsAreRecognized(t *testing.T) {
	for text, want := range map[string]int{
		"a && b || c": 1, "a || b && c": 1, "a && b || c && d": 2, "f(a || b || c && d)": 1, "a && (b || c && d)": 1,
		"(a && b) || c": 0, "a && (b || c)": 0, "a && b && c": 0, "a || b || c": 0, "a || f(b && c)": 0,
	} {
		expr, err := parser.ParseExpr(text)
		if err != nil {
			t.Fatal(err)
		}
		got := len(mixedConditions(expr))
		if got != want {
			t.Errorf("%s: found %d, want %d", text, got, want)
		}
	}
}

// readList returns the lines of a file, without comments and empty lines.
func readList(t *testing.T, path string) (entries []string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "#") {
			entries = append(entries, line)
		}
	}
	return entries
}

func TestNewFilesParenthesizeMixedConditions(t *testing.T) {
	exempt := readList(t, mixedConditionsFile)
	if len(exempt) > maxMixedConditionFiles {
		t.Errorf("%s has %d files, more than %d: the list may only shrink", mixedConditionsFile, len(exempt), maxMixedConditionFiles)
	} else if len(exempt) < maxMixedConditionFiles {
		t.Errorf("%s has shrunk: lower maxMixedConditionFiles to %d", mixedConditionsFile, len(exempt))
	}
	unused := map[string]bool{}
	for _, path := range exempt {
		unused[path] = true
	}
	all := sources(t)
	for _, folder := range otherModules {
		all = slices.Concat(all, parseFolder(t, folder))
	}
	for _, s := range all {
		found := mixedConditions(s.file)
		if len(found) > 0 && unused[s.path] {
			delete(unused, s.path)
			continue
		}
		for _, and := range found {
			t.Errorf("%s mixes && and || without parentheses: name the clauses, or add parentheses", s.at(and))
		}
	}
	for _, path := range slices.Sorted(maps.Keys(unused)) {
		t.Errorf("%s lists %s, which has no mixed condition or does not exist: remove or rename that line", mixedConditionsFile, path)
	}
}
