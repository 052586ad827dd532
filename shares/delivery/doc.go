// Package delivery gives the records of one partition to the members of a share group, as a pure state machine: who has which record, for how long, and what
// became of it. The leader of the partition drives it (package leader), reads the log for it, and has its state stored (package persister).
//
// The records from start to end are in flight: before, all are done; from end on, nobody has had any. What is in flight is a list of spans, which are runs of
// records of which the same is true. So the work depends on how many runs there are, not on how many records.
//
// An acknowledgement counts when it is stored. Until then nobody else gets the record, and if it can't be stored, the member still has it. One write is under way
// at a time; what comes up meanwhile goes with the next.
//
// Read delivery.go for what there is, then take.go, acknowledge.go and store.go for a record's way.
package delivery
