// Package tier decides which parts of a log are in an object store, and defines the stored formats. An object is an immutable range of one log.
// Each log has a manifest that lists its objects and changes only by conditional writes. Readers, new leaders and restores all start from it.
//
// The package is pure: it has no clock, no I/O and no goroutine. Package carrier drives a Machine for each log that it leads: it gives it inputs
// and carries out its actions with package objstore. It writes objects with a Builder and reads them by their Footer.
//
// Read machine.go first, then manifest.go. docs/format shows the bytes.
//
// Package timeline gives each history of a cluster its own prefix in the store.
package tier
