// Package handover has the messages of extension.LeaderHandover, with which the active controller prepares a broker for the loss of
// leaderships. Each side sends one JSON value. controller/quorum/handover.go describes the procedure.
package handover

// MaxRequestBytes suffices for more partitions than a broker can lead.
const MaxRequestBytes = 64 << 20

// Request names the partitions that are about to get another leader.
type Request struct {
	// WaitMillis is how long the broker may wait for its followers before it responds.
	WaitMillis int64 `json:"wait_ms"`
	// PauseMillis is the time after which it accepts writes again, if it still leads.
	PauseMillis int64       `json:"pause_ms"`
	Partitions  []Partition `json:"partitions"`
}

// Partition is a partition with the leader epoch that is about to end.
type Partition struct {
	Topic       []byte `json:"topic"` // the 16 bytes of its ID
	Partition   int32  `json:"partition"`
	LeaderEpoch int32  `json:"epoch"`
}

// Response is sent when the followers have caught up, or after WaitMillis.
type Response struct {
	// Lagging counts the partitions whose followers still lack records.
	Lagging int `json:"lagging"`
	// CatchingUp means that the followers have made progress during the wait, so that repeating the request is worthwhile.
	CatchingUp bool `json:"catching_up,omitempty"`
}
