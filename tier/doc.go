// Package tier decides what of a log lies in an object store, and has the formats of what is written there. An object is a closed range of one log.
// A manifest for each log says which objects are the log, and changes only by a conditional put. So a reader, a new leader and a restore do the
// same: read the manifest, take ranges.
//
// The package is pure: it has no clock, no I/O and no goroutine. Package partition drives a Machine for each log that it leads: it gives it inputs
// and carries out its actions with package objstore. It writes objects with a Builder and reads them by their Footer.
//
// Read machine.go first, then manifest.go. docs/format shows the bytes.
package tier
