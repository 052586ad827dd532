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
