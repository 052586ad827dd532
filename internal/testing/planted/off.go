//go:build !plantedbugs

package planted

// Enabled reports whether bugs can be planted in this build.
const Enabled = false

// Is reports whether a bug is planted.
func Is(Bug) bool { return false }

// Choose does nothing in this build.
func Choose(Bug) {}
