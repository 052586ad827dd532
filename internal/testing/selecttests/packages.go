package main

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// printPackages prints the packages of the module at root that differ from the commit base. A file that is not Go source, such as a
// script or a template, belongs to the nearest package above it. Other modules with changes are named on notes.
func printPackages(out, notes io.Writer, root, base string) error {
	paths, err := changedFiles(root, base, ".")
	if err != nil {
		return err
	}
	packages := map[string]bool{}
	modules := map[string]bool{}
	for _, path := range paths {
		outside, _, _ := strings.Cut(filepath.Dir(path), "/testdata")
		if module := nearestWith(root, outside, "go.mod"); module != "" {
			modules[module] = true
		} else if dir := nearestWith(root, outside, ".go"); dir != "" {
			packages["./"+dir] = true
		}
	}
	for _, module := range slices.Sorted(maps.Keys(modules)) {
		fmt.Fprintf(notes, "%s is another module, and is not tested: see docs/HACKING.md\n", module)
	}
	_, err = fmt.Fprintln(out, strings.Join(slices.Sorted(maps.Keys(packages)), " "))
	return err
}

// nearestWith returns dir or its nearest ancestor below root that has a file with a suffix, or "".
func nearestWith(root, dir, suffix string) string {
	for ; dir != "."; dir = filepath.Dir(dir) {
		entries, _ := os.ReadDir(filepath.Join(root, dir)) // the change may have deleted it
		if slices.ContainsFunc(entries, func(e os.DirEntry) bool { return strings.HasSuffix(e.Name(), suffix) }) {
			return dir
		}
	}
	return ""
}
