// Package diagnosis decides why a group is behind. It is pure: a History maps a group's assignments, commits and log ends over time to a
// Diagnosis. Package admin/telemetry/lag collects that input on the group's coordinator, and the commands, health, the metrics and the console
// all show the result.
//
// All waits are measured between observations, on the monotonic clock. Record timestamps only say when retention can remove a record.
//
// Read observation.go for the input, history.go and trend.go for what is remembered, and verdict.go for the decision. fetches.go excuses
// consumers that read without committing, and hang.go follows those that hang until they leave. churn.go runs inside the group
// coordinator, and counts departures of members. memo.go carries a diagnosis to the next coordinator.
//
// Nodes and commands of different releases exchange the types with JSON tags, so their fields may only be added.
package diagnosis

import (
	"fmt"
	"slices"
	"strings"
)

// State classifies a group.
type State string

// The states of a group.
const (
	Current       State = "current"
	CatchingUp    State = "catching_up"
	Behind        State = "behind" // with a steady lag, or without a trend yet
	FallingBehind State = "falling_behind"
	Stuck         State = "stuck"
	Rebalancing   State = "rebalancing"
	NoMembers     State = "no_members"
	UnusedOffsets State = "unused_offsets" // current, apart from offsets of topics that the group no longer reads
	Unknown       State = "unknown"
)

// Label returns the state as words.
func (s State) Label() string { return strings.ReplaceAll(string(s), "_", " ") }

// MaxListed limits the partitions and the topics that a Diagnosis lists.
const MaxListed = 10

// Diagnosis is the condition of one group. It is immutable.
type Diagnosis struct {
	State State `json:"state"`
	// Warning is set if the group needs action.
	Warning bool `json:"warning"`
	// Summary has the evidence. It names no topic, so every caller that may describe the group may see it. Texts of clients are quoted.
	Summary string `json:"summary,omitempty"`
	// CatchUpSeconds estimates how long a group that is catching up still needs.
	CatchUpSeconds int64 `json:"catchUpSeconds,omitempty"`
	// RetentionNear is set if retention is about to remove unread records.
	RetentionNear bool `json:"retentionNear,omitempty"`
	// Partitions are those that make no progress, or else the one that is furthest behind.
	Partitions []Position `json:"partitions,omitempty"`
	// UnusedTopics have committed offsets, but no member subscribes to them.
	UnusedTopics []string `json:"unusedTopics,omitempty"`
}

// Position is the first unread record of a partition, and the member that should read it.
type Position struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Records   int64  `json:"records"`
	ClientID  string `json:"clientId,omitempty"`
	Host      string `json:"host,omitempty"` // empty if the partition has no member
}

func (p Position) String() string {
	text := fmt.Sprintf("%s:%d at offset %d", p.Topic, p.Partition, p.Offset)
	if p.Host != "" {
		text += ", " + describeClient(p.ClientID, p.Host)
	}
	return text
}

func describeClient(id, host string) string { return fmt.Sprintf("client %q on %s", id, host) }

// Unavailable returns the Diagnosis of a group that could not be examined.
func Unavailable(reason string) *Diagnosis { return &Diagnosis{State: Unknown, Summary: reason} }

// Blocked reports whether the records at Partitions keep the group from advancing.
func (s State) Blocked() bool { return s == Stuck || s == Rebalancing }

// Headline returns the state and the summary.
func (d *Diagnosis) Headline() string {
	if d.Summary == "" {
		return d.State.Label()
	}
	return d.State.Label() + ": " + d.Summary
}

// Visible returns a copy without the topics that a caller may not describe.
func (d *Diagnosis) Visible(mayDescribe func(topic string) bool) *Diagnosis {
	c := *d
	c.Partitions = slices.DeleteFunc(slices.Clone(d.Partitions), func(p Position) bool { return !mayDescribe(p.Topic) })
	c.UnusedTopics = slices.DeleteFunc(slices.Clone(d.UnusedTopics), func(topic string) bool { return !mayDescribe(topic) })
	return &c
}

// MaxGroups limits the groups of a Request.
const MaxGroups = 1000

// Request is the message of extension.GroupDiagnosis, which any broker serves, and of extension.CoordinatorDiagnosis, which covers only
// the groups that the broker coordinates.
type Request struct {
	Groups []string `json:"groups,omitempty"`
	// Memos are for a broker that may become the coordinator of their groups.
	Memos []Memo `json:"memos,omitempty"`
}

// Response has a Diagnosis for each group of the request, in the same order.
type Response struct {
	Diagnoses []*Diagnosis `json:"diagnoses"`
}
