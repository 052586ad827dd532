// Package keyqueues defines the messages that describe the look-ahead of share groups that are ordered by key. They are JSON in a tagged
// field of a partition in ListOffsets, so clients and gateways route them to its leader. They have no keys: a client reads those from the log.
package keyqueues

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// Tag has a Request or a Response, for a partition whose latest offset is requested.
	Tag = 10153
	// MaxListed is the number of queues that the description of a group lists.
	MaxListed = 10
	// MaxQueues limits the queues of a ListOffsets response, except that each LookAhead may have one.
	MaxQueues = MaxListed * MaxListed
	// MaxRequestBytes limits a client's encoded Request.
	MaxRequestBytes = 256 << 10
)

// Request needs DESCRIBE on the groups and on the topic.
type Request struct {
	Groups []string `json:"groups"`
	Limit  int      `json:"limit,omitempty"` // of the queues of each group; the broker may lower it
}

// Response omits the groups that are not ordered.
type Response struct {
	Groups  map[string]LookAhead `json:"groups,omitempty"`
	MayRead bool                 `json:"mayRead,omitempty"` // the client has READ on the topic, so a fetch of the keys is not denied
}

// LookAhead describes the records whose keys the leader has read for a group.
type LookAhead struct {
	State  State   `json:"state"`
	Queues []Queue `json:"queues,omitempty"` // the longest first
}

// Queue describes a record that blocks later ones with its key. See delivery.KeyQueue.
type Queue struct {
	Offset     int64  `json:"offset"`
	Blocked    int    `json:"blocked"`
	Deliveries int16  `json:"deliveries"`
	State      string `json:"state"`
	Member     string `json:"member,omitempty"`
	Until      int64  `json:"until,omitempty"` // epoch milliseconds
}

// State says whether a look-ahead withholds the records after it.
type State string

// The states of a look-ahead.
const (
	Open    State = "open"
	Full    State = "full"    // it has reached its limit
	Barrier State = "barrier" // some keys cannot be read
	Unknown State = "unknown" // the leader has not loaded the share partition, or has not responded
)

// Stopped are the states that cause lag.
var Stopped = [...]State{Full, Barrier}

// Explain returns the cause and the remedy for partitions in one of the Stopped states.
func (s State) Explain(partitions string) string {
	if s == Barrier {
		return "a record's key cannot be read in " + partitions + ", so later records wait for all earlier ones: " +
			"fix or speed up the handler of the unfinished records"
	}
	return "the look-ahead is full in " + partitions + ", so later records of all keys wait: " +
		"fix or speed up the handler of the key with the longest queue, or raise share.partition.max.record.locks or node.memory.bytes"
}

// Set stores a message as Tag.
func Set[M Request | Response](tags *kmsg.Tags, message M) {
	encoded, _ := json.Marshal(message) // strings and numbers always encode
	tags.Set(Tag, encoded)
}

// ResponseIn returns a Response without groups if the broker has ignored the Request.
func ResponseIn(tags *kmsg.Tags) (resp Response) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == Tag && json.Unmarshal(value, &resp) != nil {
			resp = Response{}
		}
	})
	return resp
}
