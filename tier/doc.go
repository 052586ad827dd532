// Package tier decides which parts of a log are stored in an object store (tiered storage, KIP-405), and defines the
// stored formats.
//
// An object is an immutable offset range of one log, like a remote log segment in Kafka, with its indexes in a footer.
// Each log has a manifest in the store that lists its objects. The manifest takes the place of Kafka's
// __remote_log_metadata topic, and changes only by conditional writes. Readers, new leaders and restores all start from
// it.
//
// The package is pure: it has no clock, no I/O and no goroutines. Package carrier, the counterpart of Kafka's
// RemoteLogManager, drives a Machine for each log that the node leads. It feeds the machine inputs and executes its
// actions with package objstore. It writes objects with a Builder, and reads them with the help of their Footer.
//
// Read machine.go first, then manifest.go. docs/format describes the bytes.
//
// Package timeline gives each history of a cluster its own prefix in the store.
package tier
