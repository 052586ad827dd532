package controller

import (
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/kafkaproto"
)

// icebergTableKey holds the binding in a topic's timelineConfig resource.
const icebergTableKey = "iceberg"

// BindIcebergTable records that a topic's table exists. A warehouse without it is then the wrong one, rather than an empty one. The binding
// ends when iceberg.mode changes. Answered with nil.
type BindIcebergTable struct {
	Topic kafkaproto.TopicID
	Mode  config.IcebergMode // the command has no effect unless the topic still has this mode
	Table string             // its id; "" removes the binding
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
	return img.Config(timelineConfig, c.Topic.String())[icebergTableKey] == c.Table
}

func (c BindIcebergTable) emit(d *decision) {
	if c.Applied(d.img) {
		return
	}
	e := &ConfigChanged{Resource: ConfigResource{timelineConfig, c.Topic.String()}, Key: icebergTableKey}
	if c.Table != "" {
		e.Value = &c.Table
	}
	d.emit(e)
}

// warehousesResource is the timelineConfig resource whose keys are the markers of BindWarehouse.
const warehousesResource = "warehouses"

// BindWarehouse is BindStore for an Iceberg warehouse. Answered with nil.
type BindWarehouse struct {
	Marker string // the URL of the object
}

func (BindWarehouse) command() {}

// Applied reports whether the command has been committed.
func (c BindWarehouse) Applied(img *Image) bool {
	return img.Config(timelineConfig, warehousesResource)[c.Marker] != ""
}

func (c BindWarehouse) decide(d *decision) {
	if !c.Applied(d.img) {
		d.emit(timelineRecord(warehousesResource, c.Marker, "bound"))
	}
}
