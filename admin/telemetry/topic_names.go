package telemetry

import (
	"log/slog"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// ResolveTopicNames makes log lines about a partition include its topic name; storage events carry only the id. image must not block.
func (m *Metrics) ResolveTopicNames(image func() *controller.Image) { m.quorum.image.Store(&image) }

// topicAttr returns the topic name of a partition. If the name is unknown, it returns an empty attribute, which slog omits.
func (m *Metrics) topicAttr(id kafkaproto.TopicPartition) slog.Attr {
	image := m.quorum.image.Load()
	if image == nil {
		return slog.Attr{}
	}
	topic, ok := (*image)().TopicByID(id.Topic)
	if !ok {
		return slog.Attr{}
	}
	return slog.String("topic", topic.Name)
}
