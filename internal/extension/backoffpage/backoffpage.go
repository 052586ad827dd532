// Package backoffpage defines the messages that list a share partition's records in redelivery backoff. They are JSON in a tagged field of
// ListOffsets (kafkaproto.TagBackoffs), so clients and gateways route them to the partition's leader.
package backoffpage

const (
	// MaxRanges limits the ranges of a ListOffsets response, except that each partition may have one.
	MaxRanges = 1000
	// MaxRequestBytes limits an encoded Request.
	MaxRequestBytes = 64 << 10
)

// Request needs DESCRIBE on the group and READ on the topic.
type Request struct {
	Group string `json:"group"`
	From  int64  `json:"from"`  // the first offset
	Limit int    `json:"limit"` // of ranges; the broker may lower it
}

// Response has ranges in offset order. Only a response without ranges marks the end of the list.
type Response struct {
	Ranges []Range `json:"ranges,omitempty"`
	// Disabled is set if the group has no backoff.
	Disabled bool `json:"disabled,omitempty"`
	// Unknown is set if the leader has not loaded the share partition.
	Unknown bool `json:"unknown,omitempty"`
}

// Range is a run of offsets with the same delivery count and due time.
type Range struct {
	First      int64 `json:"first"`
	Last       int64 `json:"last"`
	Deliveries int16 `json:"deliveries"`
	Due        int64 `json:"due"` // epoch milliseconds
}
