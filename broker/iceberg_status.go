package broker

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/kafkaproto"
)

// icebergStatus queries the Iceberg committers of the given topics, within a bounded time. The result is sorted, and
// omits topics without a table.
type icebergStatus func(ctx context.Context, topics []string, partitions bool) []icebergstatus.Topic

// serve is the callHandler of extension.IcebergStatus.
func (status icebergStatus) serve(s *Server, r *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
	var req icebergstatus.Request
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("malformed Iceberg status request: %w", err)
	}
	if s.node.catchUp != nil {
		s.node.catchUp(r.ctx) // iceberg.mode may just have been set through another node
	}
	slices.Sort(req.Topics)
	named := slices.Compact(req.Topics)
	topics, err := selectIcebergTopics(s.quorum.Image(), r, named)
	if err != nil {
		return nil, err
	}
	found := status(r.ctx, topics, req.Partitions)
	for i, topic := range named {
		if i >= len(found) || found[i].Topic != topic {
			return nil, kafkaproto.ErrResourceNotFound.With("topic %s has no Iceberg table: set its iceberg.mode to columns or another mode", topic)
		}
	}
	return json.Marshal(icebergstatus.Response{Topics: found})
}

// selectIcebergTopics validates and authorizes the named topics. If none are named, it returns all topics that have a
// table and that the client may describe.
func selectIcebergTopics(image *controller.Image, r *request, named []string) ([]string, error) {
	for _, topic := range named {
		if err := controller.ValidateTopicName(topic); err != nil {
			return nil, err
		}
		if r.authorize(describeTopic, topic) != nil {
			return nil, kafkaproto.ErrTopicAuthorizationFailed.With("DESCRIBE permission on topic %s is required", topic)
		}
		if _, ok := image.Topic(topic); !ok {
			return nil, kafkaproto.ErrUnknownTopicOrPartition.With("topic %s does not exist", topic)
		}
	}
	if len(named) > 0 {
		return named, nil
	}
	var visible []string
	for topic := range image.ConfigNames(controller.TopicConfig) {
		if config.IcebergModeOf(image.Config(controller.TopicConfig, topic)) != "" && r.may(describeTopic, topic) {
			visible = append(visible, topic)
		}
	}
	return visible, nil
}
