// Command selecttests selects Go tests for the Makefile.
//
//	selecttests long DIR...    the tests that -short skips or scales down, as arguments of `go test` (make test-rest)
//	selecttests changed BASE   the tests that differ from the commit BASE, as one "DIR REGEXP" line per package (make stress)
//
// It parses only test files, and follows helpers by name, so it may select too much but not too little.
package main

import (
	"errors"
	"fmt"
	"os"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "selecttests:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) > 1 && args[0] == "long":
		return printLong(os.Stdout, args[1:])
	case len(args) == 2 && args[0] == "changed":
		return printChanged(os.Stdout, ".", args[1])
	}
	return errors.New("usage: selecttests long DIR... | selecttests changed BASE")
}
