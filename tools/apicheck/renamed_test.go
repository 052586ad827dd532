package main

import (
	"testing"

	"golang.org/x/exp/apidiff"
)

func TestRenamedTypes(t *testing.T) {
	moduleWithDep := func(a, dep string) *apidiff.Module {
		m := moduleOf(t, a, "m/dep", dep)
		m.Packages = append(m.Packages, m.Packages[0].Imports()[0])
		return m
	}
	const renamed = "type New struct{ X int }; type Old = New"
	released := moduleWithDep("func F([]dep.Old) {}", "type Old struct{ X int }")
	for name, c := range map[string]struct {
		a, dep     string
		compatible bool
	}{
		"only renamed":      {"func F([]dep.New) {}", renamed, true},
		"field changed":     {"func F([]dep.New) {}", "type New struct{ X string }; type Old = New", false},
		"signature changed": {"func F([]*dep.New) {}", renamed, false},
		"another type":      {"func F([]dep.Other) {}", renamed + "; type Other New", false},
		"no alias left":     {"func F([]dep.New) {}", "type New struct{ X int }; type Old New", false},
	} {
		if breaks := incompatibilities(released, moduleWithDep(c.a, c.dep)); (len(breaks) == 0) != c.compatible {
			t.Errorf("%s: %q, want compatible = %v", name, breaks, c.compatible)
		}
	}
}
