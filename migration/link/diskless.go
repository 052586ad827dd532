package link

import (
	"fmt"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// adaptDiskless sets diskless.enable in the configs for a mirror. An existing mirror keeps its value, even if the source switches. A new one takes
// the source topic's value, or else log.diskless.enable. If it cannot be diskless here, it is an ordinary topic, as the mirror of a tiered
// topic is.
func (s *source) adaptDiskless(image *controller.Image, m controller.MirrorTopic, configs map[string]string) error {
	atSource := config.IsDiskless(configs)
	if _, exists := image.TopicByID(m.ID); exists {
		delete(configs, config.DisklessKey)
		if value, ok := image.Config(controller.TopicConfig, m.Name)[config.DisklessKey]; ok {
			configs[config.DisklessKey] = value
		}
		if config.IsDiskless(configs) && topicConfigs(configs).hasPolicy("compact") {
			return fmt.Errorf("topic %s is compacted at the source, but diskless here: %s", s.sourceName(m.Name), copyAgain(m.Name))
		}
		return nil
	}
	value := controller.CreateTopic{Name: m.Name, Configs: configChanges(nil, configs)}.WithDisklessDefault(s.Config).Configs[config.DisklessKey]
	if value == nil {
		return nil
	}
	configs[config.DisklessKey] = *value
	err := s.Config.CheckDisklessStore()
	if image.Features()[controller.StreambusVersion] < controller.DisklessLevel {
		err = fmt.Errorf("diskless topics need %s %d", controller.StreambusVersion, controller.DisklessLevel)
	}
	if err != nil {
		delete(configs, config.DisklessKey)
		if atSource {
			s.Logger.Warn("mirroring a diskless topic to local disks", "topic", m.Name, "reason", err)
		}
	}
	return nil
}

// mayReopenTiered reports whether a truncation would remove all local records, and so may reopen a tiered transaction without Mirror.Cut
// noticing. A diskless log often has no local records but the abandoned ones, so those are searched for a transaction marker.
func (m *mirror) mayReopenTiered(ends partition.MirrorEnds, to kafkaproto.Offset) (bool, error) {
	if to != ends.Local || ends.Start >= to {
		return false, nil
	}
	if !m.P.HasReferences() {
		return true, nil
	}
	for from := to; ; {
		batches, _, err := m.read(from, partitionBytes)
		if err != nil || len(batches) == 0 {
			return false, err
		}
		for len(batches) > 0 {
			var b kafkaproto.Batch
			if b, batches, err = kafkaproto.NextBatch(batches); err != nil || b.IsControl() {
				return true, err
			}
			from = b.NextOffset()
		}
	}
}
