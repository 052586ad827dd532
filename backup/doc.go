// Package backup backs a cluster up to an object store, and restores it.
//
// At each multiple of the backup interval, every node uploads one round: the records that its partitions have committed since the previous round,
// in chunks. The active controller adds the metadata. Tiered records are not copied again; the round pins the manifest that lists them. A time for
// which every live broker has a complete round is a restore point. Rounds are ordered by their numbers, which steps.go keeps ascending when
// a clock is set back.
//
// A restore only reads the store and needs no running cluster. It plans where every record of the point is, fails if any is missing, and writes
// data directories. The cluster that starts from them gets a new timeline, so it never modifies the original's objects.
//
// Read chunk.go and kinds.go first, then round.go for writing, and plan.go and history.go for reading. docs/format describes the bytes.
//
// Package internal/gc deletes the objects of retired timelines.
package backup
