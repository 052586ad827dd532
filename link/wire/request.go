// Package wire has the messages about cluster links that the command line and brokers exchange as JSON, in a private call
// (internal/extension). Neighbouring releases must understand each other, so fields may be added but never renamed. The package does no I/O.
// Package cli exports the same types under the same names. Read request.go first.
package wire

// LinkRequest is a request of `streambus link` to a broker. It has passwords and keys, and must not be printed.
type LinkRequest struct {
	Op     string `json:"op"` // the name of the command
	Name   string `json:"name,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"`
	// Force has create and users replace what is there, promote continue although the source answers, switch although a schema
	// registry writes there, and delete remove the mirrors.
	Force bool `json:"force,omitempty"`

	Settings LinkSettings `json:"settings,omitzero"`
	Source   *LinkAccess  `json:"source,omitempty"`
	Back     *LinkAccess  `json:"back,omitempty"` // how the source reaches this cluster

	Partitions bool  `json:"partitions,omitempty"` // describe tells of each partition
	MaxLag     int64 `json:"max_lag,omitempty"`    // of switch, in records
	HoldMillis int64 `json:"hold_ms,omitempty"`    // of switch: how long clients may wait

	Users []LinkUser `json:"users,omitempty"`
}

// LinkUser is what a broker keeps of a password for SCRAM (RFC 5802).
type LinkUser struct {
	Name       string `json:"name"`
	Mechanism  int8   `json:"mechanism"`
	Iterations int32  `json:"iterations"`
	Salt       []byte `json:"salt"`
	StoredKey  []byte `json:"stored_key"`
	ServerKey  []byte `json:"server_key"`
}

// LinkSettings say what a link copies. Filters are regular expressions for whole names; empty ones select all, and exclude none.
type LinkSettings struct {
	From          []string `json:"from"` // LinkAccess.Bootstrap, for describe
	Topics        string   `json:"topics,omitempty"`
	ExcludeTopics string   `json:"exclude_topics,omitempty"`
	Groups        string   `json:"groups,omitempty"`
	ExcludeGroups string   `json:"exclude_groups,omitempty"`
	Rename        string   `json:"rename,omitempty"`    // put before the names of topics
	Skip          []string `json:"skip,omitempty"`      // of LinkParts
	Bandwidth     int64    `json:"bandwidth,omitempty"` // bytes per second and broker; 0: no limit
	Replicas      int16    `json:"replicas,omitempty"`  // 0: as many as at the source, or as there are brokers
	Readable      bool     `json:"readable,omitempty"`
}

// LinkParts are what a link copies beside topics.
var LinkParts = []string{"acls", "groups", "group-configs", "quotas"}
