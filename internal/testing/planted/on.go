//go:build plantedbugs

package planted

// Enabled reports whether bugs can be planted in this build.
const Enabled = true

var chosen Bug

// Is reports whether a bug is planted.
func Is(b Bug) bool { return chosen == b || linked == names[b] }

// Choose plants a bug, and takes the one before out. It must not be called while anything runs.
func Choose(b Bug) { chosen = b }

// linked is the name of a bug that is planted in a whole binary, with the linker's flag -X.
var linked string
