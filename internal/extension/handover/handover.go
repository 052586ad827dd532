// Package handover has the messages of extension.LeaderHandover, with which the active controller has a broker choose the successors of
// its leaderships, and the controller's side of the exchange. The controller sends one Request as JSON, and the broker one Response after
// another until it has chosen for every partition. controller/handover.go describes the procedure.
package handover

import "time"

// MaxRequestBytes suffices for more partitions than a broker can lead. It also limits all responses together.
const MaxRequestBytes = 64 << 20

// NoSuccessor is the choice of a leader that stays.
const NoSuccessor int32 = -1

// Request names the partitions that are about to get another leader.
type Request struct {
	ID     uint64 `json:"-"`
	Leader int32  `json:"-"`
	// Repetitions counts the earlier requests for the same change. Each doubles the time for its commit.
	Repetitions int `json:"-"`

	// WaitMillis is how long the broker may wait for its followers.
	WaitMillis int64 `json:"wait_ms"`
	// PauseMillis is the time after which it accepts writes again if it has waited that long, and still leads. An earlier choice
	// shortens the pause by as much.
	PauseMillis int64       `json:"pause_ms"`
	Partitions  []Partition `json:"partitions"`
}

// Partition is a partition with the leader epoch that is about to end.
type Partition struct {
	Topic       []byte `json:"topic"` // the 16 bytes of its ID
	Partition   int32  `json:"partition"`
	LeaderEpoch int32  `json:"epoch"`
	// Successors are the replicas to choose from, the best first. Without any, the broker waits for the whole ISR.
	Successors []int32 `json:"successors,omitempty"`
	// Optional is set if the leader should rather stay than choose a successor that lacks records.
	Optional bool `json:"optional,omitempty"`
}

// TopicID returns Topic as an array.
func (p Partition) TopicID() (id [16]byte) {
	copy(id[:], p.Topic)
	return id
}

// Response has the choices for some partitions.
type Response struct {
	Choices      []Choice `json:"choices,omitempty"`
	WaitedMillis int64    `json:"waited_ms,omitempty"`
}

// Choice is the end of one partition's handover.
type Choice struct {
	Index     int   `json:"index"` // in Request.Partitions
	Successor int32 `json:"successor"`
	End       int64 `json:"end"` // of the successor's log, or -1 if the broker no longer knows it
	// LosesRecords is set if the leader has acknowledged records from End on.
	LosesRecords bool `json:"loses_records,omitempty"`

	// Exchange sets these from the request.
	Topic     [16]byte `json:"-"`
	Partition int32    `json:"-"`
	// Unknown is set, with NoSuccessor, if the leader has made no choice.
	Unknown bool `json:"-"`
}

// Result passes choices to the controller's state machine.
type Result struct {
	Request uint64
	Choices []Choice
	// Expires is the latest time for the election, so that the leader still holds its writes when it learns of it.
	Expires time.Time
}
