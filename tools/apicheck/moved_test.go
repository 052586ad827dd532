package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"testing"

	"golang.org/x/exp/apidiff"
)

type importerOf struct{ pkg *types.Package }

func (i importerOf) Import(string) (*types.Package, error) { return i.pkg, nil }

// moduleOf returns a module whose package a imports the package at depPath.
func moduleOf(t *testing.T, a, depPath, dep string) *apidiff.Module {
	fset := token.NewFileSet()
	var last *types.Package
	for _, p := range [][2]string{{depPath, "package dep;" + dep}, {"m/a", `package a; import dep "` + depPath + `";` + a}} {
		file, err := parser.ParseFile(fset, "", p[1], 0)
		if err == nil {
			last, err = (&types.Config{Importer: importerOf{last}, DisableUnusedImportCheck: true}).Check(p[0], fset, []*ast.File{file}, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return &apidiff.Module{Path: "m", Packages: []*types.Package{last}}
}

func TestMovedTypes(t *testing.T) {
	const moved = "type T struct{ X int }; func (*T) M() {};"
	const report = "type Report int;"
	const users = "type T = dep.T; func F(T) {}; func G(dep.Report) {}"
	released := moduleOf(t, moved+"func F(T) {}; func G(dep.Report) {}", "m/internal/health", report)
	for name, c := range map[string]struct {
		a, dep     string
		compatible bool
	}{
		"only moved":        {users, moved + report, true},
		"field changed":     {users, "type T struct{ X string }; func (*T) M() {};" + report, false},
		"method removed":    {users, "type T struct{ X int };" + report, false},
		"signature changed": {"type T = dep.T; func F(*T) {}; func G(dep.Report) {}", moved + report, false},
		"another type":      {"type T = dep.T; func F(T) {}; func G(dep.Other) {}", moved + "type Other int", false},
		"no alias left":     {"func F(dep.T) {}; func G(dep.Report) {}", moved + report, false},
	} {
		if breaks := incompatibilities(released, moduleOf(t, c.a, "m/health", c.dep)); (len(breaks) == 0) != c.compatible {
			t.Errorf("%s: %q, want compatible = %v", name, breaks, c.compatible)
		}
	}
}
