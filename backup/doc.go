// Package backup keeps a cluster in an object store, and makes it anew from there.
//
// At each full interval of the wall clock (10 s) every node puts one round: what the logs that it leads have committed since the round before, cut
// into chunks. The active controller adds the metadata. A restore takes the newest moment for which all living nodes have a whole round, and writes
// data directories that start as the cluster was then. It needs no running cluster.
//
// What tiered topics have in the store already is not copied: their pieces begin where it ends.
//
// Read chunk.go first, then writer.go and plan.go. docs/format.md shows the bytes. Package node runs a Writer; the command line restores.
package backup
