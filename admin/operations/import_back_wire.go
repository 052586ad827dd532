package operations

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/kafkaproto"
)

// Values of the cluster's property import.back.step, in the order in which ImportBack sets them.
const (
	BackHold  = "hold"  // partitions reject writes, and followers catch up
	BackStage = "stage" // brokers write Kafka's new files into their own directories
	BackPlace = "place" // brokers move those files into Kafka's directories
	BackStop  = "stop"  // all nodes stop
)

// The requests of extension.ImportBack.
const (
	AskPlan    = "plan"
	queryState = "state"
)

// BackPlan is what a broker would do in a rollback to Kafka.
type BackPlan struct {
	Step          string   `json:"step"`          // the cluster's current step
	Brokers       []int32  `json:"brokers"`       // that have replicas, here or in Kafka
	Bytes         int64    `json:"bytes"`         // estimate of the bytes that this broker writes
	NewPartitions []string `json:"newPartitions"` // on this broker, with records, and unknown to Kafka
	Commands      []string `json:"commands"`      // that replay metadata changes in Kafka
}

// BackState is a broker's progress in a step.
type BackState struct {
	Step    string            `json:"step"`
	Written int64             `json:"written"`
	Done    bool              `json:"done"`
	Problem string            `json:"problem,omitempty"`
	Ends    map[string]LogEnd `json:"ends,omitempty"` // of its replicas, when it is done
}

// LogEnd is a replica's log end offset and the leader epoch of its last record, or -1 if it has none. Replicas with equal LogEnds have the
// same records.
type LogEnd struct {
	Offset kafkaproto.Offset      `json:"offset"`
	Epoch  kafkaproto.LeaderEpoch `json:"epoch"`
}

// queryBrokers sends a query to all brokers. The error names the first one that fails.
func queryBrokers[T any](ctx context.Context, g *rollback, query string) (map[int32]T, error) {
	ctx, cancel := context.WithTimeout(ctx, g.timeout)
	defer cancel()
	results, failed := queryEachBroker(g.Brokers, func(id int32) (result T, err error) {
		req, err := extension.ImportBack.Encode(extension.Raw(query))
		if err != nil {
			return result, err
		}
		resp, err := g.client.Broker(int(id)).Request(ctx, req)
		if err != nil {
			return result, fmt.Errorf("%w (%v)", errNodeDown, err)
		}
		err = extension.ImportBack.Decode(resp, &result)
		return result, err
	})
	if len(failed) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(failed)))
		return nil, fmt.Errorf("node %d: %w", first, failed[first])
	}
	return results, nil
}

var errNodeDown = errors.New("it is down, and Kafka may elect any replica: start it first")
