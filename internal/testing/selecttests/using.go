package main

import (
	"fmt"
	"io"
	"strings"
)

// printUsing prints the arguments of `go test` that run the tests in dirs which use a name.
func printUsing(out io.Writer, name string, dirs []string) error {
	var tests, packages []string
	for _, dir := range dirs {
		found, err := testsUsing(name, dir)
		if err != nil {
			return err
		}
		if len(found) > 0 {
			tests = append(tests, found...)
			packages = append(packages, dir)
		}
	}
	if len(tests) == 0 {
		return fmt.Errorf("no test in these directories uses %s", name)
	}
	_, err := fmt.Fprintf(out, "-run=%s %s\n", runPattern(tests), strings.Join(packages, " "))
	return err
}

// testsUsing returns the sorted names of the tests in dir that use a name, directly or through helpers.
func testsUsing(name, dir string) ([]string, error) {
	declarations, err := readDeclarations(dir)
	if err != nil {
		return nil, err
	}
	affected := dependents(declarations, []string{name})
	if affectsEveryTest(affected) {
		return nil, fmt.Errorf("%s: TestMain or init uses %s; use it in the tests that it affects", dir, name)
	}
	return testsAmong(affected), nil
}
