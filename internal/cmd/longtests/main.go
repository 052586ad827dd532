// Command longtests prints the arguments of `go test` that select the tests which `make test` skips or scales down: those
// that read testing.Short or invariants.Enabled, directly or through other declarations of their package's test files.
// `make test-rest` runs them at full size without repeating the others. It only parses the test files of the directories
// that it is given, and matches by name, so it may select too much but not too little.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// switches are the expressions by which a test learns that it runs in the short tier.
var switches = []string{"testing.Short", "invariants.Enabled"}

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "longtests:", err)
		os.Exit(1)
	}
}

func run(dirs []string) error {
	var tests, packages []string
	for _, dir := range dirs {
		found, err := longTests(dir)
		if err != nil {
			return err
		}
		if len(found) > 0 {
			tests = append(tests, found...)
			packages = append(packages, dir)
		}
	}
	if len(tests) == 0 {
		return errors.New("no test in these directories depends on -short")
	}
	_, err := fmt.Printf("-run=^(%s)$ %s\n", strings.Join(tests, "|"), strings.Join(packages, " "))
	return err
}

// longTests returns the sorted names of the tests in dir that depend on a switch.
func longTests(dir string) ([]string, error) {
	users, err := readUsers(dir)
	if err != nil {
		return nil, err
	}
	affected := slices.Clone(switches)
	for i := 0; i < len(affected); i++ {
		for _, user := range users[affected[i]] {
			if !slices.Contains(affected, user) {
				affected = append(affected, user)
			}
		}
	}
	if slices.Contains(affected, "TestMain") || slices.Contains(affected, "init") {
		return nil, fmt.Errorf("%s: TestMain or init depends on the short tier; read the switch in the tests that it affects", dir)
	}
	slices.Sort(affected)
	return slices.DeleteFunc(affected, func(name string) bool { return !testName.MatchString(name) }), nil
}

// readUsers maps each name in dir's test files to the top-level functions, methods, variables and constants that use it.
func readUsers(dir string) (map[string][]string, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}
	users := map[string][]string{}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				addUses(users, n.Name.Name, n)
				return false
			case *ast.ValueSpec:
				for _, name := range n.Names {
					addUses(users, name.Name, n)
				}
				return false
			}
			return true
		})
	}
	return users, nil
}

func addUses(users map[string][]string, user string, declaration ast.Node) {
	for n := range ast.Preorder(declaration) {
		switch n := n.(type) {
		case *ast.Ident:
			users[n.Name] = append(users[n.Name], user)
		case *ast.SelectorExpr:
			if pkg, ok := n.X.(*ast.Ident); ok {
				qualified := pkg.Name + "." + n.Sel.Name
				users[qualified] = append(users[qualified], user)
			}
		}
	}
}
