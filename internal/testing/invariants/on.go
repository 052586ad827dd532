//go:build race || invariants

package invariants

// Instrumented reports whether this build has the race detector or the tag "invariants". Both also enable Pebble's randomized
// assertions, so such a build allocates more and is not deterministic.
const Instrumented = true
