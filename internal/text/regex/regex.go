// Package regex is the only compiler of regular expressions that reach a node from clients. It rejects an expression before parsing or
// compiling it would take memory or time out of proportion to its length. A test in test/arch lists the other users of regexp.Compile.
package regex

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
)

// ErrTooLarge marks an expression that exceeds a limit. Other errors are a *syntax.Error.
var ErrTooLarge = errors.New("regular expression is too large")

// Limits bound an expression.
type Limits struct {
	Bytes int
	// Expansion is the number of instructions allowed beyond two per byte. Only counted repetitions and Unicode classes need any.
	Expansion int
}

// Names are the limits for expressions that select topics, groups, clients or transactional ids.
var Names = Limits{Bytes: 32 << 10, Expansion: 5000}

// The parser expands two constructs before their size can be measured.
const (
	maxUnicodeClasses = 256 // \pL takes 5 KB
	maxFoldedRanges   = 16  // a case-insensitive range is folded one code point at a time, which takes up to milliseconds
)

var (
	ignoresCase  = regexp.MustCompile(`\(\?[msU]*i`)
	wideRangeEnd = regexp.MustCompile(`-(\\x\{|[^\x00-\x{7ff}])`)
)

// Pattern is a compiled expression.
type Pattern struct {
	*regexp.Regexp
	instructions int
}

// Cost is the worst-case number of steps to match s. A step takes about 10 ns.
func (p Pattern) Cost(s string) int { return p.instructions * (len(s) + 1) }

// Check validates an expression without compiling it. It returns the estimated size of the program, even if that exceeds the limit.
func (l Limits) Check(text string) (instructions int, err error) {
	switch {
	case len(text) > l.Bytes:
		return 0, fmt.Errorf("%w: more than %d bytes", ErrTooLarge, l.Bytes)
	case strings.Count(text, `\p`)+strings.Count(text, `\P`) > maxUnicodeClasses:
		return 0, fmt.Errorf("%w: more than %d Unicode classes", ErrTooLarge, maxUnicodeClasses)
	case ignoresCase.MatchString(text) && len(wideRangeEnd.FindAllStringIndex(text, maxFoldedRanges+1)) > maxFoldedRanges:
		return 0, fmt.Errorf("%w: more than %d case-insensitive Unicode ranges", ErrTooLarge, maxFoldedRanges)
	}
	tree, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return 0, err
	}
	instructions = programSize(tree)
	if limit := l.Expansion + 2*len(text); instructions > limit {
		return instructions, fmt.Errorf("%w: it expands to more than %d instructions", ErrTooLarge, limit)
	}
	return instructions, nil
}

// Compile compiles an expression that may match any part of a string.
func (l Limits) Compile(text string) (Pattern, error) { return l.compile("", text, "") }

// CompileWhole compiles an expression that must match a whole string.
func (l Limits) CompileWhole(text string) (Pattern, error) { return l.compile("^(?:", text, ")$") }

func (l Limits) compile(prefix, text, suffix string) (Pattern, error) {
	instructions, err := l.Check(text) // without the anchors, whose parentheses would balance a)|(b
	if err != nil {
		return Pattern{}, err
	}
	compiled, err := regexp.Compile(prefix + text + suffix)
	return Pattern{compiled, instructions}, err
}

// programSize estimates the instructions of the compiled program, in which x{1000} has a thousand copies of x.
func programSize(tree *syntax.Regexp) int {
	n := 1 + len(tree.Rune)
	if tree.Op == syntax.OpCharClass {
		n = 1 + len(tree.Rune)/64 // copies share the ranges
	}
	for _, sub := range tree.Sub {
		n += programSize(sub)
	}
	return n * max(1, tree.Min, tree.Max)
}
