// Package copyback copies the records of a switched cluster to the former source of its link, exactly once. Every broker runs a Copier for
// the partitions that it leads, with a sender for each broker of the source. A partition's progress is its Mark, in a Store.
//
// The package sends only records. Package link decides when they may go, prepares the source's topics, sets the groups' offsets, and
// serves `link back`. Read mark.go first, then copier.go.
package copyback
