// Command typecheck reports the type errors that modules and their tests have on another operating system:
//
//	typecheck GOOS DIR...
//
// It reads only source files, which takes seconds. `go vet` and `go build` would first compile every dependency for that system.
package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: typecheck GOOS DIR...")
		os.Exit(2)
	}
	goos := os.Args[1]
	for _, dir := range os.Args[2:] {
		if err := check(goos, dir); err != nil {
			fmt.Fprintf(os.Stderr, "typecheck: %s for %s:\n%v\n", dir, goos, err)
			os.Exit(1)
		}
	}
}

// check returns the errors of the packages under dir, their tests and their dependencies.
func check(goos, dir string) error {
	loaded, err := packages.Load(&packages.Config{
		// NeedDeps makes the loader type-check dependencies from source instead of compiling them.
		Mode:  packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedTypes,
		Dir:   dir,
		Env:   append(os.Environ(), "GOOS="+goos, "CGO_ENABLED=0"),
		Tests: true,
	}, "./...")
	if err != nil {
		return err
	}
	if len(loaded) == 0 {
		return errors.New("no packages found")
	}
	var messages []string
	for p := range packages.Postorder(loaded) {
		for _, err := range p.Errors {
			messages = append(messages, err.Error())
		}
	}
	if len(messages) == 0 {
		return nil
	}
	slices.Sort(messages) // a package and its test variant report the same errors
	return errors.New(strings.Join(slices.Compact(messages), "\n"))
}
