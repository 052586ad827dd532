// Package wire defines the cluster link messages that the command line and brokers exchange as JSON, in a private
// request (internal/extension). Adjacent releases must interoperate, so fields may be added but never renamed. The
// package does no I/O. Package operations exports the same types under the same names. Read request.go first.
package wire

import "errors"

// ErrModeRequired rejects a new link without a mode. After its first line, it has one for each mode.
var ErrModeRequired = errors.New(`a new link needs --mode or --back
--mode readable: clients of this cluster read the mirrors, and cannot change the source
--mode standby: they are redirected to the source until a switch, so their writes and deletions change it
--mode forwarding: they stay here, and their writes and deletions are forwarded to the source until a switch
--back ADDRESS: they are redirected to the active cluster of a pair, which can switch in both directions`)

// LinkRequest is a request from `streambus link` to a broker. It contains passwords and keys, and must not be printed.
type LinkRequest struct {
	Op     string `json:"op"` // the name of the command
	Name   string `json:"name,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"`
	// Force overrides a safety check. create and users replace existing entries, promote proceeds although the source
	// is reachable, switch proceeds although the source has clients or other users, delete removes the mirrors,
	// and back skips the deleted records of all topics.
	Force bool `json:"force,omitempty"`

	// Mode is standby, forwarding, readable or paired. If it is empty, an existing link keeps its mode. A new one needs it,
	// unless Back or Settings.Readable selects the mode.
	Mode string `json:"mode,omitempty"`
	// Changed lists the Settings that alter applies, by the names of their flags, such as exclude-topics.
	Changed          []string `json:"changed,omitempty"`
	DeleteMirrors    bool     `json:"delete_mirrors,omitempty"`     // for alter: delete the mirrors of excluded topics
	IgnoreLateWrites bool     `json:"ignore_late_writes,omitempty"` // for delete
	Cancel           bool     `json:"cancel,omitempty"`             // for back: accept writes again
	Continue         bool     `json:"continue,omitempty"`           // for back: not the command's first request, so it fails after a cancellation
	SkipDeletedIn    []string `json:"skip_deleted_in,omitempty"`    // for back: the topics that may return without their deleted records

	Settings LinkSettings `json:"settings,omitzero"`
	Source   *LinkAccess  `json:"source,omitempty"`
	Back     *LinkAccess  `json:"back,omitempty"` // how the source connects to this cluster

	Partitions bool  `json:"partitions,omitempty"` // for describe: list every partition
	MaxLag     int64 `json:"max_lag,omitempty"`    // for switch: max lag in records
	HoldMillis int64 `json:"hold_ms,omitempty"`    // for switch: max time that clients wait
	IdleMillis int64 `json:"idle_ms,omitempty"`    // for switch: min time without writes at an unpaired source; at least a second

	Users []LinkUser `json:"users,omitempty"`
	// UsersAsOf is when Users were the source's current credentials, in Unix milliseconds, or 0 if that is unknown.
	UsersAsOf int64 `json:"users_as_of,omitempty"`
}

// LinkUser is a user's stored SCRAM credential (RFC 5802).
type LinkUser struct {
	Name       string `json:"name"`
	Mechanism  int8   `json:"mechanism"`
	Iterations int32  `json:"iterations"`
	Salt       []byte `json:"salt"`
	StoredKey  []byte `json:"stored_key"`
	ServerKey  []byte `json:"server_key"`
}

// LinkSettings specify what a link copies. Filters are regular expressions that match whole names. An empty filter
// selects everything, or excludes nothing.
type LinkSettings struct {
	From          []string `json:"from"` // LinkAccess.Bootstrap, for describe
	Topics        string   `json:"topics,omitempty"`
	ExcludeTopics string   `json:"exclude_topics,omitempty"`
	Groups        string   `json:"groups,omitempty"`
	ExcludeGroups string   `json:"exclude_groups,omitempty"`
	Rename        string   `json:"rename,omitempty"`       // prefix for the names of mirror topics
	Skip          []string `json:"skip,omitempty"`         // elements of LinkParts
	Bandwidth     int64    `json:"bandwidth,omitempty"`    // bytes per second and broker; 0 means no limit
	Replicas      int16    `json:"replicas,omitempty"`     // 0 means the source's, limited to the number of brokers
	ApplyAccess   bool     `json:"apply_access,omitempty"` // while copying back, repeat changes of ACLs and quotas, and removals of users
	Readable      bool     `json:"readable,omitempty"`
	Forwarding    bool     `json:"forwarding,omitempty"` // set by the broker, from LinkRequest.Mode
}

// LinkParts are the kinds of metadata that a link copies besides topics.
var LinkParts = []string{"acls", "groups", "group-configs", "quotas"}
