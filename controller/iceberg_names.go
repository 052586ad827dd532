package controller

import (
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/config/icebergconfig"
	"github.com/streambus/streambus/kafkaproto"
)

// icebergNameOf returns the name that a topic's configs give its Iceberg table, or false if it has none.
func icebergNameOf(topic string, configs map[string]string) (icebergconfig.Name, bool) {
	c := config.IcebergOf(configs)
	name := icebergconfig.NameOf(topic, icebergconfig.Name{Namespace: c.Namespace, Table: c.TableName}, c.Mode.TopLevel())
	return name.In(icebergconfig.DefaultNamespace), c.Mode != ""
}

// claimIcebergName rejects configs that would give a topic's table the name of another topic's table. It must be the last check of a
// change, because it reserves the name for the rest of the request. The error hides the other topic, which ACLs may protect.
//
// Trino cannot distinguish names that differ only in case. Earlier releases accepted them, so active tables keep them.
func (d *decision) claimIcebergName(topic string, current, next map[string]string) error {
	name, wanted := icebergNameOf(topic, next)
	before, had := icebergNameOf(topic, current)
	if !wanted || had && before == name {
		return nil
	}
	if d.icebergNames == nil {
		d.icebergNames = map[icebergconfig.Name][]icebergconfig.Name{}
		for t := range d.img.Topics() {
			if name, ok := icebergNameOf(t.Name, d.img.Config(TopicConfig, t.Name)); ok {
				d.icebergNames[name.Lower()] = append(d.icebergNames[name.Lower()], name)
			}
		}
	}
	for _, other := range d.icebergNames[name.Lower()] {
		if !had || other != before {
			return kafkaproto.ErrInvalidConfig.With("Another topic's Iceberg table is named %s, ignoring case. Choose another iceberg.table.name or iceberg.table.namespace.", name)
		}
	}
	d.icebergNames[name.Lower()] = append(d.icebergNames[name.Lower()], name)
	return nil
}
