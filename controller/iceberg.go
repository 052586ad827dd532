package controller

import (
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// BindIcebergTable records that a topic's Iceberg table exists. A warehouse without the table is then known to be the
// wrong one, rather than an empty one. The binding is removed when iceberg.mode changes. The result is nil.
type BindIcebergTable struct {
	Topic kafkaproto.TopicID
	Mode  config.IcebergMode // the command has no effect unless the topic still has this mode
	Table string             // the table's ID; "" removes the binding
}

func (BindIcebergTable) command() {}

func (c BindIcebergTable) decide(d *decision) {
	t, ok := d.img.TopicByID(c.Topic)
	if ok && config.IcebergModeOf(d.img.Config(TopicConfig, t.Name)) == c.Mode {
		c.emit(d)
	}
}

func (c *BindIcebergTable) code(w *coder) {
	w.uuid((*[16]byte)(&c.Topic))
	w.str((*string)(&c.Mode))
	w.str(&c.Table)
}

// Applied reports whether the topic is bound to the table.
func (c BindIcebergTable) Applied(img *Image) bool {
	return icebergTableField.get(img, c.Topic.String()) == c.Table
}

func (c BindIcebergTable) emit(d *decision) {
	if c.Applied(d.img) {
		return
	}
	if c.Table == "" {
		d.emit(icebergTableField.remove(c.Topic.String()))
	} else {
		d.emit(icebergTableField.set(c.Topic.String(), c.Table))
	}
}

// warehousesResource is the timelineConfig resource whose keys are the markers of BindWarehouse.
const warehousesResource = "warehouses"

// BindWarehouse is BindStore for an Iceberg warehouse. The result is nil.
type BindWarehouse struct {
	Marker string // the URL of the marker object
}

func (BindWarehouse) command() {}

// Applied reports whether the command has been committed.
func (c BindWarehouse) Applied(img *Image) bool {
	return warehouseBoundField.withKey(c.Marker).get(img, warehousesResource)
}

func (c BindWarehouse) decide(d *decision) {
	if !c.Applied(d.img) {
		d.emit(warehouseBoundField.withKey(c.Marker).set(warehousesResource, true))
	}
}
