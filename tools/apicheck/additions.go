package main

// An exported name is permanent once it is released, so each new one must be listed in a file that reviewers see.

import (
	"errors"
	"fmt"
	"go/types"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// nameSet holds exported names without the module's path, such as "log.Open" and "log.Options.Dir".
type nameSet map[string]bool

// without returns the names that other lacks, sorted.
func (s nameSet) without(other nameSet) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(name string) bool { return other[name] })
}

// checkAdditions requires the file to list exactly the names that were added since the release.
func checkAdditions(file string, released, current *apidiff.Module) error {
	listed, err := readNames(file)
	if err != nil {
		return err
	}
	added := exportedNames(current)
	for name := range exportedNames(released) {
		delete(added, name)
	}
	var errs []error
	if names := added.without(listed); len(names) > 0 {
		errs = append(errs, fmt.Errorf("these names are new in the Go API; unexport them, or list them in %s if users need them:\n%s",
			file, strings.Join(names, "\n")))
	}
	if names := listed.without(added); len(names) > 0 {
		errs = append(errs, fmt.Errorf("these names do not exist or are already released; remove them from %s:\n%s",
			file, strings.Join(names, "\n")))
	}
	return errors.Join(errs...)
}

// readNames reads one name from each line. A # starts a comment.
func readNames(file string) (nameSet, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	names := nameSet{}
	for line := range strings.Lines(string(data)) {
		name, _, _ := strings.Cut(line, "#")
		names[strings.TrimSpace(name)] = true
	}
	delete(names, "")
	return names, nil
}

// exportedNames returns the module's exported declarations, with the fields and methods of its types. It follows aliases, because they
// publish the members of an internal type.
func exportedNames(module *apidiff.Module) nameSet {
	names := nameSet{}
	for _, pkg := range module.Packages {
		for _, name := range pkg.Scope().Names() {
			object := pkg.Scope().Lookup(name)
			if !object.Exported() {
				continue
			}
			qualified := strings.TrimPrefix(pkg.Path(), module.Path+"/") + "." + name
			names[qualified] = true
			if _, isType := object.(*types.TypeName); !isType {
				continue
			}
			for _, member := range slices.Concat(fields(object.Type(), map[*types.Struct]bool{}), methods(object.Type())) {
				if member.Exported() {
					names[qualified+"."+member.Name()] = true
				}
			}
		}
	}
	return names
}

// fields returns the fields of a struct, including promoted ones.
func fields(t types.Type, visited map[*types.Struct]bool) []types.Object {
	if pointer, ok := t.Underlying().(*types.Pointer); ok {
		t = pointer.Elem()
	}
	structure, ok := t.Underlying().(*types.Struct)
	if !ok || visited[structure] {
		return nil
	}
	visited[structure] = true
	var found []types.Object
	for field := range structure.Fields() {
		found = append(found, field)
		if field.Embedded() {
			found = append(found, fields(field.Type(), visited)...)
		}
	}
	return found
}

// methods returns the methods of a type and of a pointer to it, including promoted ones.
func methods(t types.Type) []types.Object {
	var found []types.Object
	for _, receiver := range []types.Type{t, types.NewPointer(t)} {
		for method := range types.NewMethodSet(receiver).Methods() {
			found = append(found, method.Obj())
		}
	}
	return found
}
