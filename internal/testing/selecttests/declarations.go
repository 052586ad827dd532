package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

// declaration is a top-level function, method, type, variable or constant of a test file.
type declaration struct {
	name   string
	source string
	uses   []string // identifiers, and selectors such as "testing.Short"
}

// readDeclarations parses the test files of dir.
func readDeclarations(dir string) ([]declaration, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}
	var all []declaration
	for _, path := range paths {
		source, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		found, err := parseDeclarations(path, source)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

func parseDeclarations(path string, source []byte) ([]declaration, error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var found []declaration
	ast.Inspect(file, func(n ast.Node) bool {
		var names []*ast.Ident
		switch n := n.(type) {
		case *ast.FuncDecl:
			names = append(names, n.Name)
		case *ast.TypeSpec:
			names = append(names, n.Name)
		case *ast.ValueSpec:
			names = n.Names
		default:
			return true
		}
		text := string(source[files.Position(n.Pos()).Offset:files.Position(n.End()).Offset])
		for _, name := range names {
			if name.Name != "_" {
				found = append(found, declaration{name: name.Name, source: text, uses: namesUsedBy(n)})
			}
		}
		return false
	})
	return found, nil
}

func namesUsedBy(node ast.Node) []string {
	var names []string
	for n := range ast.Preorder(node) {
		switch n := n.(type) {
		case *ast.Ident:
			names = append(names, n.Name)
		case *ast.SelectorExpr:
			if pkg, ok := n.X.(*ast.Ident); ok {
				names = append(names, pkg.Name+"."+n.Sel.Name)
			}
		}
	}
	return names
}

// dependents returns the given names and those of the declarations that use them, directly or indirectly.
func dependents(declarations []declaration, names []string) []string {
	users := map[string][]string{}
	for _, d := range declarations {
		for _, used := range d.uses {
			users[used] = append(users[used], d.name)
		}
	}
	found := slices.Clone(names)
	for i := 0; i < len(found); i++ {
		for _, user := range users[found[i]] {
			if !slices.Contains(found, user) {
				found = append(found, user)
			}
		}
	}
	return found
}

// affectsEveryTest reports whether one of the names runs before all tests of its package.
func affectsEveryTest(names []string) bool {
	return slices.Contains(names, "TestMain") || slices.Contains(names, "init")
}

// testsAmong returns the names that are tests, sorted.
func testsAmong(names []string) []string {
	tests := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !testName.MatchString(name) })
	slices.Sort(tests)
	return slices.Compact(tests)
}

// runPattern returns the value of `go test -run` that matches exactly these tests.
func runPattern(tests []string) string {
	return "^(" + strings.Join(tests, "|") + ")$"
}
