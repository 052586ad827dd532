// Package delivery is the state of one share partition as a pure state machine: acquisition locks and delivery states. Package leader drives
// it and reads the log, and package persister stores its state.
//
// Records between the start and end offsets are in flight. Earlier ones are complete, and later ones were never acquired. In-flight records
// are kept as spans of equal state, so the cost depends on the number of spans, not of records.
//
// An acknowledgement takes effect once it is persisted. Until then, and if the write fails, the member keeps the record. One write is in
// flight at a time, and later changes are batched into the next.
//
// Read delivery.go for the state, then take.go, acknowledge.go and store.go.
package delivery
