package broker

// What clients learn about a topic's minimum ISR and growth (controller/min_isr.go, controller/default_replicas.go).

import (
	"encoding/json"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension/topicreplicas"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
)

// serveDescribeReplication serves extension.DescribeReplication.
func serveDescribeReplication(s *Server, r *request, _ []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
	image := s.quorum.Image()
	var d topicreplicas.Description
	for t := range image.Topics() {
		if !r.may(describeTopic, t.Name) {
			continue
		}
		topic := topicreplicas.Topic{Name: t.Name, Growing: image.Growing(t)}
		if r.may(describeTopicConfigs, t.Name) {
			setting := image.MinISR(t.Name, s.config)
			for _, p := range t.Partitions {
				topic.MinISR = append(topic.MinISR, p.MinISR(setting))
			}
		}
		d.Topics = append(d.Topics, topic)
	}
	return json.Marshal(d)
}

// serveEndGrowth serves extension.EndGrowth.
func serveEndGrowth(s *Server, _ *request, body []byte, _ func(kmsg.ACLOperation) error) ([]byte, error) {
	var req topicreplicas.EndGrowth
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("malformed request to end a topic's growth: %w", err)
	}
	// Fallback for release 0.10.0: its controller lacks the command, so only the topics that may need it get it.
	image := s.quorum.Image()
	if t, ok := image.Topic(req.Topic); !ok || image.Growing(t) {
		if _, err := submit[any](s, controller.EndGrowth{Topic: req.Topic}, 0); err != nil {
			return nil, err
		}
	}
	return []byte("{}"), nil
}

// defaultMinISR returns the value to report as min.insync.replicas, or false if the topic has a setting. Kafka's protocol has one value
// for all partitions, so it is the lowest.
func (s *Server) defaultMinISR(image *controller.Image, topic string) (value string, applies bool) {
	t, ok := image.Topic(topic)
	if !ok || image.MinISR(topic, s.config) != minisr.Unset {
		return "", false
	}
	return strconv.Itoa(t.MinISR(minisr.Unset)), true
}

// describeTopicConfigs lists a topic's configs, or the named ones.
func (s *Server) describeTopicConfigs(image *controller.Image, topic string, names []string) []config.Described {
	configs := s.config.DescribeTopic(image.Config(controller.TopicConfig, topic), names...)
	i := slices.IndexFunc(configs, func(d config.Described) bool { return d.Name == minisr.Key })
	if value, applies := s.defaultMinISR(image, topic); applies && i >= 0 {
		configs[i].Value = &value
		configs[i].Source = config.SourceDefault
		configs[i].Synonyms = []config.Synonym{{Name: minisr.Key, Value: &value, Source: config.SourceDefault}}
	}
	return configs
}
