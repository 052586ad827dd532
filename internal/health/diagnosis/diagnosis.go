// Package diagnosis defines the diagnosis of a group (docs/consumers.md), which admin/telemetry/lag makes on the group's coordinator. The
// commands, health, the metrics and the console show it. Read diagnosis.go for the result, and membership.go for the coordinator's input.
//
// Nodes and commands of different releases exchange the types with JSON tags, so their fields may only be added.
package diagnosis

import (
	"fmt"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/extension/keyqueues"
)

// State classifies a group or one of its partitions.
type State string

// The states, which docs/consumers.md defines.
const (
	Current       State = "current"
	CatchingUp    State = "catching_up"
	Behind        State = "behind"
	FallingBehind State = "falling_behind"
	NotCommitting State = "not_committing"
	Stuck         State = "stuck"
	Rebalancing   State = "rebalancing"
	NoMembers     State = "no_members"
	UnusedOffsets State = "unused_offsets"
	Unknown       State = "unknown"
)

// Label returns the state as words.
func (s State) Label() string { return strings.ReplaceAll(string(s), "_", " ") }

// MaxListed limits the partitions and the topics that a Diagnosis lists.
const MaxListed = 10

// Diagnosis is the condition of one group. State and Warning cover all its topics, and the other fields only those that the caller may describe.
type Diagnosis struct {
	State State `json:"state"`
	// Warning is set if one of the two rules applies.
	Warning bool `json:"warning"`
	// Summary has the evidence. Texts of clients are quoted.
	Summary string `json:"summary,omitempty"`
	// CatchUpSeconds estimates how long a group that is catching up still needs.
	CatchUpSeconds int64 `json:"catchUpSeconds,omitempty"`
	// RetentionNear is set if retention is about to remove unread records.
	RetentionNear bool `json:"retentionNear,omitempty"`
	// Partitions are those that are not current: first those with a warning, and then by their wait.
	Partitions []Position `json:"partitions,omitempty"`
	// UnusedTopics have committed offsets, but neither a subscriber nor unread records.
	UnusedTopics []string `json:"unusedTopics,omitempty"`
	// MissingTopics have a subscriber, but do not exist.
	MissingTopics []string `json:"missingTopics,omitempty"`
	// ObjectiveMs is nil if no objective applies to the group.
	ObjectiveMs *int64 `json:"objectiveMs,omitempty"`
	// OrderedByKey is set for a share group with share.ordering.mode=key.
	OrderedByKey bool `json:"orderedByKey,omitempty"`
	// Departures are the latest ones, the last first.
	Departures []Departure `json:"departures,omitempty"`
	// AllPartitions is set for Request.AllPartitions.
	AllPartitions []Position `json:"allPartitions,omitempty"`
}

// Position has the facts about one partition of a group. A nil value is unknown, or does not exist.
type Position struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"` // of the first unread record, or -1
	Records   int64  `json:"records"`
	ClientID  string `json:"clientId,omitempty"`
	Host      string `json:"host,omitempty"` // empty if the partition has no member
	// Shared is set in a share group. ClientID and Host are then of any assigned member, which need not hold the record.
	Shared bool `json:"shared,omitempty"`

	State            State  `json:"state"`
	WaitSeconds      *int64 `json:"waitSeconds,omitempty"`
	CommitAgeSeconds *int64 `json:"commitAgeSeconds,omitempty"` // since the committed offset has moved
	FetchOffset      *int64 `json:"fetchOffset,omitempty"`
	DeletedOffsets   int64  `json:"deletedOffsets,omitempty"`
	// ProducerID has the open transaction that withholds the record from read_committed consumers. The caller looks up its TransactionalID.
	ProducerID      *int64 `json:"producerId,omitempty"`
	TransactionalID string `json:"transactionalId,omitempty"`
	// LookAhead is set for a share group that is ordered by key.
	LookAhead keyqueues.State `json:"lookAhead,omitempty"`
}

func (p *Position) String() string {
	text := fmt.Sprintf("%s:%d", p.Topic, p.Partition)
	if p.Offset >= 0 {
		text += fmt.Sprintf(" at offset %d", p.Offset)
	}
	if p.Host == "" {
		text += ", no member"
	} else if !p.Shared {
		text += ", " + DescribeClient(p.ClientID, p.Host)
	}
	switch {
	case p.TransactionalID != "":
		text += fmt.Sprintf(", behind the open transaction %q", p.TransactionalID)
	case p.ProducerID != nil:
		text += fmt.Sprintf(", behind an open transaction of producer %d", *p.ProducerID)
	}
	return text
}

// DescribeClient names a member's client.
func DescribeClient(id, host string) string { return fmt.Sprintf("client %q on %s", id, host) }

// Unavailable returns the Diagnosis of a group that could not be examined.
func Unavailable(reason string) *Diagnosis { return &Diagnosis{State: Unknown, Summary: reason} }

// Headline returns the state and the summary.
func (d *Diagnosis) Headline() string {
	if d.Summary == "" {
		return d.State.Label()
	}
	return d.State.Label() + ": " + d.Summary
}

// Note adds a fact to the summary.
func (d *Diagnosis) Note(format string, args ...any) {
	if d.Summary != "" {
		d.Summary += "; "
	}
	d.Summary += fmt.Sprintf(format, args...)
}

// MaxGroups limits the groups of a Request.
const MaxGroups = 1000

// Request is the message of extension.GroupDiagnosis, which any broker serves, and of extension.CoordinatorDiagnosis, which covers only
// the groups that the broker coordinates.
type Request struct {
	Groups        []string `json:"groups,omitempty"`
	AllPartitions bool     `json:"allPartitions,omitempty"`
	// Hidden are the topics to omit.
	Hidden map[string]bool `json:"hidden,omitempty"`
}

// Report is the result for one group. extension.CoordinatorDiagnosis returns a list of them, in the order of the request.
type Report struct {
	Diagnosis *Diagnosis `json:"diagnosis"`
	Totals    *Totals    `json:"totals,omitempty"`
	Topics    []string   `json:"topics,omitempty"` // all that the other fields name or count
}

// Totals are the columns of `group list`.
type Totals struct {
	Members   int    `json:"members"`
	Lag       *int64 `json:"lag,omitempty"`       // nil if no partition is counted
	Uncounted int    `json:"uncounted,omitempty"` // partitions without a committed offset or a leader
}

// Response is the result of extension.GroupDiagnosis. Its lists are in the order of the request.
type Response struct {
	Diagnoses []*Diagnosis `json:"diagnoses"`
	Totals    []*Totals    `json:"totals,omitempty"` // nil where the caller must compute them
}

// Span formats a duration with at most two units.
func Span(d time.Duration) string {
	seconds := int64(d / time.Second)
	for _, u := range []struct {
		large, small int64
		names        string
	}{{24 * 3600, 3600, "dh"}, {3600, 60, "hm"}, {60, 1, "ms"}} {
		large, small := seconds/u.large, seconds%u.large/u.small
		switch {
		case large > 0 && small > 0:
			return fmt.Sprintf("%d%c%d%c", large, u.names[0], small, u.names[1])
		case large > 0:
			return fmt.Sprintf("%d%c", large, u.names[0])
		}
	}
	return fmt.Sprintf("%ds", seconds)
}
