package controller

import (
	"maps"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// DisklessLevel is the first level of streambus.version with diskless topics. An earlier release would send their
// references to consumers.
const DisklessLevel = 6

// DisklessState drives the deletion of WAL objects. Package objstore/diskless/gc describes the protocol.
type DisklessState struct {
	// Epoch is the upload epoch in the names of new WAL objects. It is 0 until the first diskless topic is created.
	Epoch uint32
	// No replica has referenced an epoch below Unreferenced since the time UnreferencedAt.
	Unreferenced   uint32
	UnreferencedAt kafkaproto.Timestamp
	// Deletable is an earlier value of Unreferenced, whose delete delay has passed.
	Deletable uint32
}

// Diskless returns the state of the cluster's WAL objects.
func (img *Image) Diskless() DisklessState {
	records := img.Config(disklessConfig, "")
	return DisklessState{
		Epoch:          img.UploadEpoch(),
		Unreferenced:   uint32(unreferencedField.in(records)),
		UnreferencedAt: unreferencedAtField.in(records),
		Deletable:      uint32(deletableField.in(records)),
	}
}

// UploadEpoch returns DisklessState.Epoch.
func (img *Image) UploadEpoch() uint32 { return uint32(uploadEpochField.get(img, "")) }

// AdvanceUploadEpoch replaces the DisklessState if its Epoch is the successor of the current one, and otherwise does
// nothing. The result is nil.
type AdvanceUploadEpoch DisklessState

func (AdvanceUploadEpoch) command() {}

func (c AdvanceUploadEpoch) decide(d *decision) {
	if c.Epoch != d.img.UploadEpoch()+1 {
		return
	}
	d.emit(
		uploadEpochField.set("", uint64(c.Epoch)),
		unreferencedField.set("", uint64(c.Unreferenced)),
		unreferencedAtField.set("", c.UnreferencedAt),
		deletableField.set("", uint64(c.Deletable)),
	)
	d.finishDisablingDiskless(c.Unreferenced)
}

func (c *AdvanceUploadEpoch) code(to *coder) {
	for _, epoch := range []*uint32{&c.Epoch, &c.Unreferenced, &c.Deletable} {
		wide := uint64(*epoch)
		to.uvarint(&wide)
		*epoch = uint32(wide)
	}
	to.int64((*int64)(&c.UnreferencedAt))
}

// startDiskless begins the first upload epoch if configs are those of the cluster's first diskless topic.
func (d *decision) startDiskless(configs map[string]string) {
	if config.IsDiskless(configs) && d.img.UploadEpoch() == 0 {
		d.emit(uploadEpochField.set("", 1))
	}
}

// checkDiskless checks the configs that a topic is to have.
func checkDiskless(configs map[string]string) error {
	if err := config.CheckDiskless(configs); err != nil {
		return kafkaproto.ErrInvalidConfig.With("%w", err)
	}
	return nil
}

// WithDisklessDefault applies log.diskless.enable to a new topic. The result is stored with the topic, so that a change
// of the default cannot affect it. Topics that cannot be diskless, such as compacted ones, are returned unchanged.
func (t CreateTopic) WithDisklessDefault(broker *config.Config) CreateTopic {
	_, explicit := t.Configs[config.DisklessKey]
	if explicit || !broker.Bool("log.diskless.enable") || kafkaproto.InternalTopic(t.Name) || t.Name == topicconfig.Topic {
		return t
	}
	set := map[string]string{config.DisklessKey: "true"}
	set["cleanup.policy"], _ = broker.TopicDefault("cleanup.policy")
	for key, value := range t.Configs {
		if value != nil {
			set[key] = *value
		}
	}
	if config.CheckDiskless(set) != nil {
		return t
	}
	configs := map[string]*string{config.DisklessKey: new("true")}
	maps.Copy(configs, t.Configs)
	t.Configs = configs
	return t
}
