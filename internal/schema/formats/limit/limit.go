// Package limit holds the bounds that the three schema formats share: the error for input beyond a limit, the longest name, and the
// step budget that ends a comparison whose cost grows faster than its schemas. It has no clock, so results do not depend on load.
package limit

import (
	"errors"
	"fmt"
)

// ErrExceeded marks every error about a limit.
var ErrExceeded = errors.New("schema is too large")

// NameBytes bounds a qualified name. Every nested element repeats its parent's name, so memory would otherwise be quadratic.
const NameBytes = 1024

// maxRecursion bounds the stack of a comparison. Two recursive schemas can nest as deep as the product of their sizes.
const maxRecursion = 5000

// Errorf returns an ErrExceeded with details.
func Errorf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrExceeded, fmt.Sprintf(format, args...))
}

// Budget counts the steps of a comparison. Once it is exhausted, the comparison's result is meaningless and Err is set.
type Budget struct {
	Steps int

	spent, depth int
	err          error
}

// Spend accounts for n steps and reports whether the comparison may continue.
func (b *Budget) Spend(n int) bool {
	b.spent += n
	if b.spent > b.Steps && b.err == nil {
		b.err = Errorf("the compatibility check needs more than %d steps", b.Steps)
	}
	return b.err == nil
}

// Enter spends a step on a recursive call. If it returns true, the caller must call Leave.
func (b *Budget) Enter() bool {
	if b.depth == maxRecursion && b.err == nil {
		b.err = Errorf("the compatibility check nests more than %d levels", maxRecursion)
	}
	if !b.Spend(1) {
		return false
	}
	b.depth++
	return true
}

// Leave ends the call that Enter began.
func (b *Budget) Leave() { b.depth-- }

// Err is non-nil if the budget is exhausted.
func (b *Budget) Err() error { return b.err }
