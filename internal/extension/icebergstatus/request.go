package icebergstatus

// Request asks a broker for the status of tables. It fails as a whole if a named topic is not authorized, does not exist or has no table.
type Request struct {
	Topics     []string `json:"topics,omitempty"` // none: all topics with a table that the caller may describe
	Partitions bool     `json:"partitions,omitempty"`
}

// Response is the result of a Request.
type Response struct {
	Topics []Topic `json:"topics"` // sorted
}

// Action is what an AlterRequest does.
type Action string

// The actions.
const (
	NewTable      Action = "new-table"
	ReplayLetters Action = "replay"
)

// AlterRequest changes the table of one topic.
type AlterRequest struct {
	Topic  string          `json:"topic"`
	Action Action          `json:"action"`
	Start  map[int32]int64 `json:"start,omitempty"` // of NewTable, by partition; absent: the log start offset
}

// AlterResponse is the result of an AlterRequest.
type AlterResponse struct {
	Location string `json:"location,omitempty"` // of the table; empty while iceberg.mode is disabled
	Replay   int64  `json:"replay,omitempty"`   // the Replay.ID to wait for
}

// TakeOverRequest makes a restored cluster continue the table that a topic had in the original cluster.
type TakeOverRequest struct {
	Topic string `json:"topic"`
}

// TakenOver is the result of a TakeOverRequest.
type TakenOver struct {
	Topic    string `json:"topic"`
	Location string `json:"location"`
	Records  int64  `json:"records"`
}
