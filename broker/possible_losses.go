package broker

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/losses"
	"github.com/streambus/streambus/kafkaproto"
)

// maxDismissedLosses limits one command.
const maxDismissedLosses = 5000

// servePossibleLosses serves extension.PossibleLosses. It dismisses exactly the records that it returns.
func servePossibleLosses(s *Server, r *request, body []byte, authorize func(kmsg.ACLOperation) error) ([]byte, error) {
	var req losses.Request
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("malformed request for possible losses: %w", err)
	}
	operation := kmsg.ACLOperationDescribe
	if req.Dismiss {
		operation = kmsg.ACLOperationAlter
	}
	if err := authorize(operation); err != nil {
		return nil, err
	}
	image := s.quorum.Image()
	selected, err := selectedPartitions(r, image, req.Topics)
	if err != nil {
		return nil, err
	}
	var resp losses.Response
	var listed []controller.DismissedLoss
	for t := range image.Topics() {
		records := controller.UnprovenReplicas{Image: image}.PossibleLosses(t.ID)
		if len(records) == 0 || !r.may(describeTopic, t.Name) {
			continue
		}
		for _, partition := range slices.Sorted(maps.Keys(records)) {
			id, l := kafkaproto.TopicPartition{Topic: t.ID, Partition: partition}, records[partition]
			if len(req.Topics) > 0 && !selected[id] && !selected[kafkaproto.TopicPartition{Topic: t.ID, Partition: wholeTopic}] {
				continue
			}
			resp.Losses = append(resp.Losses, losses.Loss{Topic: t.Name, Partition: int32(partition), At: l.At, From: int64(l.From), Cause: string(l.Cause)})
			listed = append(listed, controller.DismissedLoss{ID: id, At: l.At})
		}
	}
	if !req.Dismiss {
		return json.Marshal(resp)
	}
	for chunk := range slices.Chunk(listed, maxDismissedLosses) {
		if _, err := submit[any](s, controller.DismissLosses{Losses: chunk}, 0); err != nil {
			return nil, err
		}
	}
	return json.Marshal(resp)
}

// wholeTopic stands for all partitions in the result of selectedPartitions.
const wholeTopic kafkaproto.PartitionID = -1

func selectedPartitions(r *request, image *controller.Image, topics []losses.Topic) (map[kafkaproto.TopicPartition]bool, error) {
	selected := map[kafkaproto.TopicPartition]bool{}
	for _, named := range topics {
		if r.authorize(describeTopic, named.Name) != nil {
			return nil, kafkaproto.ErrTopicAuthorizationFailed.With("DESCRIBE permission on topic %s is required", named.Name)
		}
		t, ok := image.Topic(named.Name)
		if !ok {
			return nil, kafkaproto.ErrUnknownTopicOrPartition.With("topic %s does not exist", named.Name)
		}
		if len(named.Partitions) == 0 {
			selected[kafkaproto.TopicPartition{Topic: t.ID, Partition: wholeTopic}] = true
		}
		for _, n := range named.Partitions {
			if n < 0 || int(n) >= len(t.Partitions) {
				return nil, kafkaproto.ErrUnknownTopicOrPartition.With("topic %s has no partition %d", named.Name, n)
			}
			selected[kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(n)}] = true
		}
	}
	return selected, nil
}
