// Package icebergstatus has the messages of the `streambus iceberg` commands, which the CLI and brokers share. Health findings and metrics derive
// from them too. They are JSON: add fields, but never rename one. Start with status.go; request.go has the requests.
package icebergstatus

import (
	"fmt"
	"time"
)

// State summarizes a topic's table.
type State string

// The states of a table.
const (
	Starting State = "starting" // the committer has not finished its first round
	Running  State = "running"
	Failing  State = "failing" // the last round failed, for some or all partitions
	Unknown  State = "unknown" // the topic has no committer, or it did not respond
)

// Topic is the status of one topic's table, as its committer reports it.
type Topic struct {
	Topic     string `json:"topic"`
	Mode      string `json:"mode"`
	State     State  `json:"state"`
	Committer int32  `json:"committer"` // a broker id, or -1

	Table           string `json:"table,omitempty"`           // namespace.name
	DeadLetterTable string `json:"deadLetterTable,omitempty"` // once it exists
	Location        string `json:"location,omitempty"`

	Records     int64 `json:"records"`
	DeadLetters int64 `json:"deadLetters"`
	Files       int64 `json:"files"`
	Bytes       int64 `json:"bytes"`

	CommitIntervalMs int64     `json:"commitIntervalMs"`
	LastCommit       time.Time `json:"lastCommit,omitzero"`
	// Lag counts the offsets that consumers could read at the last round, and that the table still lacks.
	Lag int64 `json:"lag"`
	// BehindSince is when the committer last saw a lag of 0, or started. It is zero while the lag is 0 and no round fails.
	BehindSince time.Time `json:"behindSince,omitzero"`

	Error            string    `json:"error,omitempty"` // explains Failing and Unknown
	FailingSince     time.Time `json:"failingSince,omitzero"`
	MaintenanceError string    `json:"maintenanceError,omitempty"`

	Gaps           []Gap `json:"gaps,omitempty"` // the latest ones, oldest first
	MissingOffsets int64 `json:"missingOffsets"` // in all Deleted gaps

	// RecentDeadLetters is set while a rising share of the latest records are dead letters.
	RecentDeadLetters *RecentDeadLetters `json:"recentDeadLetters,omitempty"`
	// Replay is the last replay of dead letters that the committer has begun.
	Replay *Replay `json:"replay,omitempty"`
	// ParentLocation is the table of the cluster that this one was restored from, until it is taken over or the topic gets a new table.
	ParentLocation string `json:"parentLocation,omitempty"`

	Partitions []Partition `json:"partitions,omitempty"` // only if requested
}

// RecentDeadLetters describes the dead letters among a table's latest records.
type RecentDeadLetters struct {
	Percent int32  `json:"percent"`
	Reason  string `json:"reason"` // the most frequent one, without the content of records
	Remedy  string `json:"remedy"`
}

func (r RecentDeadLetters) String() string {
	return fmt.Sprintf("%d%% of the latest records are dead letters; most frequent reason: %s; remedy: %s", r.Percent, r.Reason, r.Remedy)
}

// Replay is the progress of a replay of dead letters.
type Replay struct {
	ID       int64 `json:"id"` // higher for a later request
	Done     bool  `json:"done"`
	Rows     int64 `json:"rows"`     // dead letters that have become rows
	Rejected int64 `json:"rejected"` // dead letters that still cannot be converted
	Skipped  int64 `json:"skipped"`  // dead letters in files that are unreadable, or that another engine has changed
}

// Partition is the progress of one partition.
type Partition struct {
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"` // the next one to translate; -1 before the first commit
	Lag       int64  `json:"lag"`
	Error     string `json:"error,omitempty"`
}

// GapKind says how a table differs from its topic.
type GapKind string

// The kinds of gaps.
const (
	// Deleted offsets left the log before they were translated.
	Deleted GapKind = "deleted"
	// Compacted offsets had lost some of their records to compaction before they were translated.
	Compacted GapKind = "compacted"
	// Truncated offsets were translated, and then removed from the log, as by an unclean election. The table has them twice once the log reuses them.
	Truncated GapKind = "truncated"
	// Unverified offsets were deleted before a truncation was detected, which may have begun among them.
	Unverified GapKind = "unverified"
)

// Gap is a range of offsets in which a table differs from its topic.
type Gap struct {
	Kind      GapKind   `json:"kind"`
	Partition int32     `json:"partition"`
	From      int64     `json:"from"`
	To        int64     `json:"to"` // exclusive
	At        time.Time `json:"at"`
}

// Round reports one round of a committer, for metrics.
type Round struct {
	Topic       string
	Records     int64 // committed to the table
	DeadLetters int64
	Bytes       int64 // of the committed data files
	Committed   bool
	Took        time.Duration
	Err         error
}
