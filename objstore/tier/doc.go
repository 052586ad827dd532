// Package tier decides which parts of a log are stored in an object store (tiered storage, KIP-405), and defines the
// stored formats.
//
// An object is an immutable offset range of one log, like a remote log segment in Kafka, with its indexes in a footer.
// Each log has a manifest in the store that lists its objects. The manifest takes the place of Kafka's
// __remote_log_metadata topic, and changes only by conditional writes. Readers, new leaders and restores all start from
// it.
//
// The package is pure: it has no clock, no I/O and no goroutines. Package remotelog, the counterpart of Kafka's
// RemoteLogManager, drives a Machine for each log that the node leads. It feeds the machine inputs and executes its
// actions with package objstore. It writes objects with a Builder, and reads them with the help of their Footer.
//
// # What may be deleted
//
// Absence from the metadata or from a leader's log does not prove that an object is obsolete, because both can go back in time
// (controller.Rewinds). These invariants hold for tiered objects and for the WAL objects of diskless topics:
//
//  1. A log on a running broker's disk keeps its objects, whatever the metadata says about it (partition/stray_references.go,
//     remotelog.Carrier.Protect).
//  2. Uncommitted records do not displace tiered ones: a leader that is elected alone commits nothing until it has compared its log
//     with the manifest. After an unclean election, only remote.log.copy.disable ends that wait (Machine.compare, partition/store_wait.go).
//  3. An object that a rewind leaves unreferenced stays for log.quarantine.ms (Config.Quarantine, remotelog.Options.KeepUntil, package
//     objstore/diskless/gc). remotelog.Salvage and diskless.Salvage read them.
//  4. Each holder compares the objects that it needs with a listing, uploads again what it still has, and reports the rest (audit.go
//     in remotelog, diskless and backup). An audit never deletes.
//
// Read machine.go first, then manifest.go. docs/format describes the bytes.
//
// Package timeline gives each history of a cluster its own prefix in the store.
package tier
