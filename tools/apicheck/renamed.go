package main

// apidiff accepts a type that was renamed and left an alias behind, and compares its fields and methods. But it reports every use of
// that type in another package as a change.

import (
	"go/types"
	"regexp"
	"strings"

	"golang.org/x/exp/apidiff"
)

// findRenames maps the qualified name of each alias to that of the type which it names in the same package.
func findRenames(current *apidiff.Module) map[string]string {
	renames := map[string]string{}
	for _, pkg := range current.Packages {
		for _, name := range pkg.Scope().Names() {
			alias, _ := pkg.Scope().Lookup(name).(*types.TypeName)
			if alias == nil || !alias.IsAlias() {
				continue
			}
			if target, ok := types.Unalias(alias.Type()).(*types.Named); ok && target.Obj().Pkg() == pkg && target.TypeArgs() == nil {
				renames[pkg.Path()+"."+name] = pkg.Path() + "." + target.Obj().Name()
			}
		}
	}
	return renames
}

var qualifiedName = regexp.MustCompile(`\w[\w./-]*\.\w+`)

// isOnlyRenamed reports whether a message is about a changed type in which nothing differs but the names of renamed types.
func isOnlyRenamed(message string, renames map[string]string) bool {
	_, change, _ := strings.Cut(message, ": changed from ")
	was, is, ok := strings.Cut(change, " to ")
	renamed := qualifiedName.ReplaceAllStringFunc(was, func(name string) string {
		if to, ok := renames[name]; ok {
			return to
		}
		return name
	})
	return ok && renamed != was && renamed == is
}
