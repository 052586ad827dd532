// Package invariants holds costly assertions. They are on under the race detector, with the build tag "invariants", and in the
// simulator and the tests of whole clusters. A failed assertion is a bug, never bad input, so it panics. Every package may use it.
package invariants

import "fmt"

// Enabled reports whether assertions run. A test binary may set it in TestMain, which needs no second build of the product.
var Enabled = Instrumented

// Check panics with the message if the condition does not hold and assertions are on. Guard calls whose arguments are
// costly with Enabled.
func Check(holds bool, format string, args ...any) {
	if Enabled && !holds {
		panic("invariant broken: " + fmt.Sprintf(format, args...))
	}
}
