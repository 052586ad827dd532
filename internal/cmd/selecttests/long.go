package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
)

// printLong prints the arguments of `go test` that run the tests in dirs whose behaviour depends on -short.
func printLong(out io.Writer, dirs []string) error {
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
	_, err := fmt.Fprintf(out, "-run=%s %s\n", runPattern(tests), strings.Join(packages, " "))
	return err
}

// longTests returns the sorted names of the tests in dir that call testing.Short, directly or through helpers.
func longTests(dir string) ([]string, error) {
	declarations, err := readDeclarations(dir)
	if err != nil {
		return nil, err
	}
	affected := dependents(declarations, []string{"testing.Short"})
	if affectsEveryTest(affected) {
		return nil, fmt.Errorf("%s: TestMain or init calls testing.Short; call it in the tests that it affects", dir)
	}
	return testsAmong(affected), nil
}
