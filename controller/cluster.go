package controller

import (
	"encoding/base64"
	"encoding/hex"

	"github.com/streambus/streambus/kafkaproto"
)

// createCluster emits a cluster's initial metadata, or that of a restored image. It returns the cluster ID.
func (d *decision) createCluster(c CreateCluster) (string, error) {
	if id := d.img.ClusterID(); id != "" {
		return id, nil
	}
	id := c.Given
	if id == "" {
		id = base64.RawURLEncoding.EncodeToString(c.ID[:])
	}
	if c.Restored != nil {
		for _, e := range c.Restored.Events() {
			d.emit(e)
		}
		mintTimeline(d, c)
		if c.Restored.Timeline().Pending() {
			d.emit(restoreIDField.set("", hex.EncodeToString(c.ID[:8])))
		} else if !c.Imported {
			d.emit(recoveredAtField.set("", kafkaproto.Timestamp(d.now.UnixMilli())))
		}
		return c.Restored.ClusterID(), nil
	}
	d.emit(&ClusterCreated{ClusterID: id})
	d.prepareEligibleReplicas(newestLevel)
	epoch := d.img.featuresEpoch
	for _, f := range supportedFeatures {
		if f.initial > 0 {
			epoch++
			d.emit(&FeatureChanged{Name: f.Name, Level: f.initial, Epoch: epoch})
		}
	}
	for _, u := range c.Users {
		d.emit(&u)
	}
	mintTimeline(d, c)
	return id, nil
}

// Randomize fills in the ID.
func (c CreateCluster) Randomize(read func([]byte)) Command {
	if c.ID == [16]byte{} {
		read(c.ID[:])
	}
	c.ID = toUUID(c.ID)
	return c
}
