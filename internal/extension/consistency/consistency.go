// Package consistency defines the messages of the replica consistency check that the command line and brokers share. They travel as JSON in
// extension.Verify: add fields, but never rename one. node/internal/replicacheck performs the check.
package consistency

import (
	"fmt"
	"strings"
)

// Operations of a Request.
const (
	OpPlan  = "plan"  // returns a Plan
	OpCheck = "check" // returns a Result
)

// Request is a request of `streambus cluster verify`.
type Request struct {
	Op        string `json:"op"`
	Topic     string `json:"topic,omitempty"` // for OpPlan, empty selects all topics
	Partition int32  `json:"partition,omitempty"`
	// ID identifies one run of the command. It repeats an OpCheck request with the same ID while the result is Running.
	ID     string `json:"id,omitempty"`
	Repair bool   `json:"repair,omitempty"`
	// DiscardExtra allows a repair to delete records at offsets where the majority has none.
	DiscardExtra bool `json:"discardExtra,omitempty"`
}

// Plan lists the partitions to check.
type Plan struct {
	Topics []Topic `json:"topics"`
	Hidden bool    `json:"hidden,omitempty"` // ACLs hide other topics
}

// Topic has the leader of each partition of a topic, or -1.
type Topic struct {
	Name    string  `json:"name"`
	Leaders []int32 `json:"leaders"`
}

// Status is the outcome for one partition.
type Status string

// The values of Status.
const (
	Running       Status = "running"
	Consistent    Status = "consistent"
	Repaired      Status = "repaired" // and consistent since
	SingleReplica Status = "single-replica"
	Incomplete    Status = "incomplete" // no difference was found, but not all replicas were compared
	Different     Status = "different"
)

// Result is the result for one partition.
type Result struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Status    Status `json:"status"`
	// The offsets from StartOffset up to, but not including, EndOffset were compared.
	StartOffset int64 `json:"startOffset"`
	EndOffset   int64 `json:"endOffset"`
	// Compacted is set if the topic is or was compacted, so that only its logical content was compared.
	Compacted bool  `json:"compacted"`
	Bytes     int64 `json:"bytes"` // read by all replicas together
	// Differences are those that remain or, with the status Repaired, those that were removed.
	Differences []Difference `json:"differences,omitempty"`
	Repaired    []int32      `json:"repaired,omitempty"` // brokers whose replica was replicated again
	// Problems say why a replica was not compared or not repaired.
	Problems []string `json:"problems,omitempty"`
}

// Difference sums up the offsets at which the replicas disagree in the same way.
type Difference struct {
	FirstOffset int64 `json:"firstOffset"`
	LastOffset  int64 `json:"lastOffset"`
	Records     int64 `json:"records"`
	// Versions has, for each version of the records, the brokers that hold it. Missing are the brokers that hold none.
	Versions [][]int32 `json:"versions"`
	Missing  []int32   `json:"missing,omitempty"`
}

func (d Difference) String() string {
	var parts []string
	for i, brokers := range d.Versions {
		if i == 0 {
			parts = append(parts, "present on "+Brokers(brokers))
		} else {
			parts = append(parts, "different on "+Brokers(brokers))
		}
	}
	if len(d.Missing) > 0 {
		parts = append(parts, "missing on "+Brokers(d.Missing))
	}
	where := fmt.Sprintf("%d records at offsets %d-%d", d.Records, d.FirstOffset, d.LastOffset)
	if d.Records == 1 {
		where = fmt.Sprintf("the record at offset %d", d.FirstOffset)
	}
	return where + ": " + strings.Join(parts, ", ")
}

// Brokers formats broker ids as "broker 1" or "brokers 1 and 2".
func Brokers(ids []int32) string {
	if len(ids) == 1 {
		return fmt.Sprint("broker ", ids[0])
	}
	return "brokers " + strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", " and ")
}
