package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// Values of the cluster's property import.back.step, in the order in which ImportBack sets them.
const (
	BackHold  = "hold"  // partitions take no writes, and followers catch up
	BackStage = "stage" // brokers write Kafka's new files into their own directories
	BackPlace = "place" // they move them into Kafka's
	BackStop  = "stop"  // all nodes end
)

// Questions in kafkaproto.TagImportBack. The answers are JSON.
const (
	AskPlan  = "plan"
	askState = "state"
)

// BackPlan is what a broker would do on the way back.
type BackPlan struct {
	Step          string   `json:"step"`          // that the cluster is in
	Brokers       []int32  `json:"brokers"`       // that have replicas, here or in Kafka
	Bytes         int64    `json:"bytes"`         // that this broker writes, about
	NewPartitions []string `json:"newPartitions"` // on this broker, with records, and unknown to Kafka
	Commands      []string `json:"commands"`      // that repeat changes of the metadata in Kafka
}

// BackState is how far a broker is with a step.
type BackState struct {
	Step    string            `json:"step"`
	Written int64             `json:"written"`
	Done    bool              `json:"done"`
	Problem string            `json:"problem,omitempty"`
	Ends    map[string]LogEnd `json:"ends,omitempty"` // of its replicas, when it is done
}

// LogEnd is where a replica ends, and the leader epoch of its last record, -1 if it has none. Replicas with the same have the same records.
type LogEnd struct {
	Offset kafkaproto.Offset      `json:"offset"`
	Epoch  kafkaproto.LeaderEpoch `json:"epoch"`
}

// askBrokers puts a question to all brokers. The error names the first one that gives no answer.
func askBrokers[T any](ctx context.Context, g *goingBack, question string) (map[int32]T, error) {
	ctx, cancel := context.WithTimeout(ctx, g.timeout)
	defer cancel()
	answers, failed := askEach(g.Brokers, func(id int32) (answer T, err error) {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.Topics = []kmsg.DescribeLogDirsRequestTopic{}
		req.UnknownTags.Set(kafkaproto.TagImportBack, []byte(question))
		resp, err := req.RequestWith(ctx, g.client.Broker(int(id)))
		if err != nil {
			return answer, fmt.Errorf("%w (%v)", errNodeDown, err)
		}
		if err = kafkaError(resp.ErrorCode, nil); err == nil {
			err = errors.New("not a StreamBus node that supports import back")
		}
		resp.UnknownTags.Each(func(tag uint32, value []byte) {
			switch tag {
			case kafkaproto.TagImportBack:
				err = json.Unmarshal(value, &answer)
			case kafkaproto.TagImportBackRefused:
				err = errors.New(string(value))
			}
		})
		return answer, err
	})
	if len(failed) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(failed)))
		return nil, fmt.Errorf("node %d: %w", first, failed[first])
	}
	return answers, nil
}

var errNodeDown = errors.New("it is down, and Kafka may elect any replica: start it first")
