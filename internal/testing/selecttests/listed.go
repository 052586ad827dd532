package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// printListed prints the arguments of `go test` that run the tests of a list. Each line of the file has a package's directory below root and
// the name of a test, or is a comment. A name that the package lacks is an error, because -run would accept it silently.
func printListed(out io.Writer, root, path string) error {
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		return err
	}
	listed := map[string][]string{} // by directory
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) != 2 {
			return fmt.Errorf("%s: %q is not a directory and a test", path, strings.TrimSpace(line))
		}
		listed[fields[0]] = append(listed[fields[0]], fields[1])
	}
	if len(listed) == 0 {
		return fmt.Errorf("%s lists no test", path)
	}
	dirs := slices.Sorted(maps.Keys(listed))
	var tests []string
	var errs []error
	for _, dir := range dirs {
		declarations, err := readDeclarations(filepath.Join(root, dir))
		if err != nil {
			return err
		}
		for _, name := range listed[dir] {
			declared := slices.ContainsFunc(declarations, func(d declaration) bool { return d.name == name })
			if !declared || !testName.MatchString(name) {
				errs = append(errs, fmt.Errorf("%s: %s has no test %s", path, dir, name))
			}
		}
		tests = append(tests, listed[dir]...)
	}
	if len(errs) > 0 {
		return errors.Join(errs...)
	}
	_, err = fmt.Fprintf(out, "-run=%s %s\n", runPattern(tests), strings.Join(dirs, " "))
	return err
}
