// Package minisr computes a partition's effective minimum ISR: the number of in-sync replicas below which its leader commits no record
// and rejects writes with acks=all. Leaders, the controller and all reports use Setting.Effective, because the eligible leader replicas
// (KIP-966) have all committed records only if the leader and the controller agree on that number.
//
// The package reads no configuration or metadata. controller/min_isr.go resolves a topic's Setting, and maintains each partition's History.
package minisr

// Key is the name of the topic config and of the broker property.
const Key = "min.insync.replicas"

// Setting is the value of min.insync.replicas that applies to a topic.
type Setting int

// Unset leaves the minimum to the partition's History.
const Unset Setting = 0

// Replicated is the default minimum of a partition that has had FullISR replicas in sync. Such a partition stays writable without one
// of them, and keeps every acknowledged record when one disk is lost.
const (
	Replicated = 2
	FullISR    = 3
)

// History is what the minimum needs to know about a partition's earlier ISRs. The zero value gives Kafka's rule.
type History struct {
	// Learners is the number of replicas that were added to the partition, and have never been in sync.
	Learners int
	// HadFullISR is set once FullISR replicas have been in sync, for as long as the partition has that many replicas.
	HadFullISR bool
}

// Value returns the setting, or its default for a partition.
func (s Setting) Value(h History) int {
	switch {
	case s > Unset:
		return int(s)
	case h.HadFullISR:
		return Replicated
	}
	return 1
}

// Effective returns the minimum of a partition with this many replicas. As in Kafka, a value above their number requires all of them.
// Learners do not count, because the partition would otherwise reject writes until they have copied it.
func (s Setting) Effective(replicas int, h History) int {
	return max(1, min(s.Value(h), replicas-h.Learners))
}
