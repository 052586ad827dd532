package controller

// A topic becomes diskless at once, because a diskless log may hold ordinary batches. The way back takes two steps. Its leaders first
// stop writing references, and the metadata notes the upload epoch. When package objstore/diskless/gc has found that no replica references
// that epoch or an earlier one, the note is removed. Until then, the topic is read and tiered like a diskless one.

import (
	"maps"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// disklessSwitchLevel is the first level of streambus.version at which diskless.enable can change.
const disklessSwitchLevel = 7

const remoteStorageKey = "remote.storage.enable"

// DisklessDisabledIn returns the upload epoch in which diskless.enable was turned off for a topic whose logs may still have references.
// It returns 0 for any other topic.
func (img *Image) DisklessDisabledIn(id kafkaproto.TopicID) uint32 {
	if img.UploadEpoch() == 0 {
		return 0
	}
	return uint32(disabledInField.get(img, id.String()))
}

// HasReferences reports whether a topic is diskless, or its logs may still have references from that time.
func (img *Image) HasReferences(t *Topic) bool {
	return config.IsDiskless(img.Config(TopicConfig, t.Name)) || img.DisklessDisabledIn(t.ID) > 0
}

// keepImpliedByDiskless sets the configs that diskless.enable has implied, because the topic's records are in tiered storage.
func keepImpliedByDiskless(configs map[string]string) {
	for key, value := range map[string]string{remoteStorageKey: "true", "cleanup.policy": "delete"} {
		if _, set := configs[key]; !set {
			configs[key] = value
		}
	}
}

// checkDisklessChange checks a change of an existing topic's configs.
func (d *decision) checkDisklessChange(name string, current, next map[string]string) error {
	t, _ := d.img.Topic(name) // checkResource has found it
	if switches := config.IsDiskless(current) != config.IsDiskless(next); switches && d.img.level() < disklessSwitchLevel {
		return kafkaproto.ErrInvalidConfig.With("A change of %[1]s requires %[2]s %[3]d. When all nodes run a release that supports it, "+
			"raise the level: streambus feature upgrade %[2]s=%[3]d", config.DisklessKey, StreambusVersion, disklessSwitchLevel)
	} else if switches && t.MirroredBy() != "" {
		return kafkaproto.ErrInvalidConfig.With("%s cannot be changed while the topic is a mirror.", config.DisklessKey)
	}
	if config.IsDiskless(next) || !d.img.HasReferences(t) {
		return checkDiskless(next)
	}
	asDiskless := maps.Clone(next)
	asDiskless[config.DisklessKey] = "true"
	if _, set := next[remoteStorageKey]; !set {
		asDiskless[remoteStorageKey] = "false"
	}
	if err := config.CheckDiskless(asDiskless); err != nil {
		return kafkaproto.ErrInvalidConfig.With("%w That also holds after %s is turned off, until the topic's WAL objects are no longer needed, "+
			"which takes up to about three hours.", err, config.DisklessKey)
	}
	return nil
}

// switchDiskless emits what a change of diskless.enable needs beside the config.
func (d *decision) switchDiskless(id kafkaproto.TopicID, current, next map[string]string) {
	switch was, is := config.IsDiskless(current), config.IsDiskless(next); {
	case was && !is:
		d.emit(disabledInField.set(id.String(), uint64(max(d.img.UploadEpoch(), 1))))
	case is && d.img.DisklessDisabledIn(id) > 0:
		d.emit(disabledInField.remove(id.String()))
	case is:
		d.startDiskless(next)
	}
}

// finishDisablingDiskless makes topics ordinary if they stopped writing references before an epoch.
func (d *decision) finishDisablingDiskless(unreferenced uint32) {
	for resource := range d.img.ConfigNames(disklessConfig) {
		id, _ := topicIDCodec.parse(resource)
		if t, ok := d.img.TopicByID(id); ok && d.img.DisklessDisabledIn(id) < unreferenced {
			// Repeating a config makes the brokers derive the topic's settings again.
			d.emit(disabledInField.remove(resource), &ConfigChanged{Resource: ConfigResource{TopicConfig, t.Name}, Key: remoteStorageKey, Value: new("true")})
		}
	}
}
