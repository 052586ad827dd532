package jsonschema

import (
	"cmp"
	"math/big"

	"github.com/streambus/streambus/internal/schema/formats/diff"
)

// keywords compares two leaves.
type keywords struct {
	*comparison
	r, w  *term
	found diff.List
}

func (k *keywords) reportf(rule, format string, args ...any) {
	k.found.Addf(rule, k.r.path(), format, args...)
}

func (c *comparison) leaves(r, w *term) diff.List {
	if w.types&^r.types != 0 {
		rule := "TYPE_NARROWED"
		if w.types&r.types == 0 {
			rule = "TYPE_CHANGED"
		}
		return diff.New(rule, r.path(), "the reader allows %s, the writer %s", r.types, w.types)
	}
	k := keywords{comparison: c, r: r, w: w}
	k.enum()
	k.conditions()
	if w.types&numbers != 0 {
		k.number()
	}
	if w.types&texts != 0 {
		k.text()
	}
	if w.types&arrays != 0 {
		k.array()
	}
	if w.types&objects != 0 {
		k.object()
	}
	return k.found
}

func (k *keywords) enum() {
	if k.r.values == nil || k.w.types == nulls || !k.budget.Spend(len(k.w.values)) {
		return
	}
	if k.w.values == nil {
		k.reportf("ENUM_ADDED", "only the reader lists the allowed values")
	}
	for _, value := range sortedKeys(k.w.values) {
		if k.w.values[value]&k.w.types != 0 && k.r.values[value] == 0 {
			k.reportf("ENUM_ARRAY_NARROWED", "the reader lacks the writer's value %.100s", value)
		}
	}
}

func (k *keywords) conditions() {
	r, w := k.r, k.w
	if r.Not != nil && !k.accepts(cmp.Or(w.Not, nothing), r.Not) {
		k.reportf("NOT_TYPE_EXTENDED", `the reader's "not" excludes more than the writer's`)
	}
	if r.Then == nil && r.Else == nil {
		return
	}
	if w.If == nil || !k.accepts(r.If, w.If) || !k.accepts(w.If, r.If) {
		k.reportf("CONDITION_CHANGED", `the writer lacks the reader's "if"`)
		return
	}
	k.found.Merge(k.schemas(r.Then, w.Then))
	k.found.Merge(k.schemas(r.Else, w.Else))
}

// side is the sign of a bound's comparison with a looser one.
type side int

const (
	lower side = 1
	upper side = -1
)

// bound checks that one of the writer's bounds implies the reader's. The writer's bound `weaker` does so only if it differs.
func (k *keywords) bound(rule string, s side, reader, weaker *big.Rat, others ...*big.Rat) {
	if reader == nil || weaker != nil && side(weaker.Cmp(reader)) == s {
		return
	}
	for _, other := range others {
		if other != nil && side(reader.Cmp(other)) != s {
			return
		}
	}
	writer := cmp.Or(weaker, cmp.Or(others...))
	switch {
	case writer == nil:
		k.reportf(rule+"_ADDED", "only the reader has the bound %s", decimal(reader))
	case s == lower:
		k.reportf(rule+"_INCREASED", "the reader's lower bound %s is stricter than the writer's %s", decimal(reader), decimal(writer))
	default:
		k.reportf(rule+"_DECREASED", "the reader's upper bound %s is stricter than the writer's %s", decimal(reader), decimal(writer))
	}
}

// count compares a bound on a length or a number of elements.
func (k *keywords) count(rule string, s side, reader, writer *int) {
	if reader == nil || s == lower && *reader == 0 {
		return
	}
	var written *big.Rat
	if writer != nil {
		written = big.NewRat(int64(*writer), 1)
	}
	k.bound(rule, s, big.NewRat(int64(*reader), 1), nil, written)
}

func (k *keywords) number() {
	r, w := k.r, k.w
	k.bound("MINIMUM", lower, r.Minimum, nil, w.Minimum, w.ExclusiveMinimum)
	k.bound("MAXIMUM", upper, r.Maximum, nil, w.Maximum, w.ExclusiveMaximum)
	k.bound("EXCLUSIVE_MINIMUM", lower, r.ExclusiveMinimum, w.Minimum, w.ExclusiveMinimum)
	k.bound("EXCLUSIVE_MAXIMUM", upper, r.ExclusiveMaximum, w.Maximum, w.ExclusiveMaximum)
	switch {
	case r.MultipleOf == nil || r.MultipleOf.Sign() == 0:
	case w.MultipleOf == nil:
		k.reportf("MULTIPLE_OF_ADDED", "only the reader requires multiples of %s", decimal(r.MultipleOf))
	case !new(big.Rat).Quo(w.MultipleOf, r.MultipleOf).IsInt():
		k.reportf("MULTIPLE_OF_CHANGED", "the reader's factor %s does not divide the writer's %s", decimal(r.MultipleOf), decimal(w.MultipleOf))
	}
}

func (k *keywords) text() {
	r, w := k.r, k.w
	k.count("MIN_LENGTH", lower, r.MinLength, w.MinLength)
	k.count("MAX_LENGTH", upper, r.MaxLength, w.MaxLength)
	switch {
	case r.Pattern == nil:
	case w.Pattern == nil:
		k.reportf("PATTERN_ADDED", "only the reader has the pattern %.100s", r.Pattern)
	case r.Pattern.String() != w.Pattern.String():
		k.reportf("PATTERN_CHANGED", "the reader's pattern is %.100s, the writer's %.100s", r.Pattern, w.Pattern)
	}
}
