// Command selecttests selects Go tests for the Makefile.
//
//	selecttests using NAME DIR...   the tests that use a name such as testing.Short, as arguments of `go test`
//	selecttests listed FILE         the tests that a file lists, as arguments of `go test`
//	selecttests changed BASE        the tests that differ from the commit BASE, as one "DIR REGEXP" line per package
//	selecttests packages BASE       the packages with any file that differs from that commit, as arguments of `go test`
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
	case len(args) > 2 && args[0] == "using":
		return printUsing(os.Stdout, args[1], args[2:])
	case len(args) == 2 && args[0] == "listed":
		return printListed(os.Stdout, ".", args[1])
	case len(args) == 2 && args[0] == "changed":
		return printChanged(os.Stdout, ".", args[1])
	case len(args) == 2 && args[0] == "packages":
		return printPackages(os.Stdout, os.Stderr, ".", args[1])
	}
	return errors.New("usage: selecttests using NAME DIR... | selecttests listed FILE | selecttests changed BASE | selecttests packages BASE")
}
