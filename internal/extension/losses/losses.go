// Package losses defines the messages of `streambus partition losses`. They travel as JSON in extension.PossibleLosses, from
// admin/operations/partition_losses.go to broker/possible_losses.go. The package has no logic, so that both may import it.
package losses

import "time"

// Request lists the elections that may have lost records.
type Request struct {
	Topics  []Topic `json:"topics,omitempty"` // none selects all
	Dismiss bool    `json:"dismiss,omitempty"`
}

// Topic selects partitions, or with none the whole topic.
type Topic struct {
	Name       string  `json:"name"`
	Partitions []int32 `json:"partitions,omitempty"`
}

// Response is sorted by topic and partition.
type Response struct {
	Losses []Loss `json:"losses"`
}

// Loss is a controller.PossibleLoss.
type Loss struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	At        time.Time `json:"at"`
	From      int64     `json:"from"`
	Cause     string    `json:"cause"`
}
