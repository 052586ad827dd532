package main

// apidiff identifies a type of another package by its import path, so it reports two kinds of moves that break no program: a type that
// left an alias behind, and a type of an internal package, which no other module could name.

import (
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// movedInternal pairs the qualified names of internal types in released signatures with today's. An entry that ends with a dot is a package.
var movedInternal = []string{
	"/internal/consistency.", "/internal/extension/consistency.",
	"/internal/icebergstatus.", "/internal/extension/icebergstatus.",
	"/internal/health.", "/health.",
	"/internal/registry/client.", "/registry/client.",
	"/internal/registry/topicconfig.", "/registry/topicconfig.",
	"/internal/registry/rest.Options", "/registry.HandlerOptions",
}

// move is an exported type that is now an alias of a type with the same name in another package.
type move struct {
	name     string
	from, to *types.Package
}

// incompatibilities returns the changes that can break a program.
func incompatibilities(released, current *apidiff.Module) (breaks []string) {
	moves := findMoves(released, current)
	renames := findRenames(current)
	for _, change := range apidiff.ModuleChanges(released, current).Changes {
		if !change.Compatible && !isOnlyMoved(change.Message, moves) && !isOnlyRenamed(change.Message, renames) {
			breaks = append(breaks, change.Message)
		}
	}
	for _, m := range moves { // apidiff did not compare their fields and methods
		member := regexp.MustCompile(`^(\(\*)?` + m.name + `\b`)
		for _, change := range apidiff.Changes(m.from, m.to).Changes {
			if !change.Compatible && member.MatchString(change.Message) && !isOnlyMoved(change.Message, moves) {
				breaks = append(breaks, m.from.Path()+"."+change.Message)
			}
		}
	}
	return breaks
}

func findMoves(released, current *apidiff.Module) (moves []move) {
	for _, old := range released.Packages {
		i := slices.IndexFunc(current.Packages, func(p *types.Package) bool { return p.Path() == old.Path() })
		if i < 0 {
			continue
		}
		for _, name := range old.Scope().Names() {
			was, _ := old.Scope().Lookup(name).(*types.TypeName)
			is, _ := current.Packages[i].Scope().Lookup(name).(*types.TypeName)
			if was == nil || is == nil || !was.Exported() || was.IsAlias() || !is.IsAlias() {
				continue
			}
			if target, ok := types.Unalias(is.Type()).(*types.Named); ok && target.Obj().Name() == name && target.Obj().Pkg() != is.Pkg() {
				moves = append(moves, move{name, old, target.Obj().Pkg()})
			}
		}
	}
	return moves
}

// isOnlyMoved reports whether a message is about a changed type in which nothing differs but the packages of moved types.
func isOnlyMoved(message string, moves []move) bool {
	_, change, _ := strings.Cut(message, ": changed from ")
	was, is, ok := strings.Cut(change, " to ")
	if !ok {
		return false
	}
	renamed := strings.NewReplacer(movedInternal...).Replace(was)
	moved := renamed != was
	was = renamed
	for _, m := range moves {
		name := regexp.MustCompile(`(?:(?:` + regexp.QuoteMeta(m.from.Path()) + `|` + regexp.QuoteMeta(m.to.Path()) + `)\.)?\b` + m.name + `\b`)
		moved = moved || name.MatchString(was)
		was = name.ReplaceAllString(was, m.name)
		is = name.ReplaceAllString(is, m.name)
	}
	return moved && was == is
}
