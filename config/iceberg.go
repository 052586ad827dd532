package config

import (
	"strings"
	"time"
)

// IcebergModeKey is the config that gives a topic an Iceberg table.
const IcebergModeKey = "iceberg.mode"

// IcebergMode is a value of iceberg.mode. It is empty for a topic without a table.
type IcebergMode string

// The modes of a topic with a table.
const (
	IcebergKeyValue IcebergMode = "key_value"
	IcebergSchema   IcebergMode = "schema"
)

// TopicIceberg is a topic's effective iceberg.* configs.
type TopicIceberg struct {
	Mode              IcebergMode
	PartitionBy       string
	CommitInterval    time.Duration
	SnapshotRetention time.Duration
	RetentionBytes    int64
}

// IsIcebergKey reports whether a config belongs to Iceberg topics.
func IsIcebergKey(name string) bool { return strings.HasPrefix(name, "iceberg.") }

// IcebergModeOf returns the mode among a topic's own configs. It has no broker default.
func IcebergModeOf(set map[string]string) IcebergMode {
	switch mode := IcebergMode(strings.TrimSpace(set[IcebergModeKey])); mode {
	case IcebergKeyValue, IcebergSchema:
		return mode
	}
	return ""
}

// IcebergOf returns the zero value for a topic without a table. The result holds even if the topic's other configs are invalid on this broker.
func IcebergOf(broker *Config, set map[string]string) TopicIceberg {
	mode := IcebergModeOf(set)
	if mode == "" {
		return TopicIceberg{}
	}
	value := func(name string) any {
		k, _ := LookupTopic(name)
		if own, err := k.checkSet(set[name]); err == nil { // no key accepts an empty value
			return own
		}
		return topicDefaultsOf(broker).values[name]
	}
	return TopicIceberg{
		Mode:              mode,
		PartitionBy:       value("iceberg.partition.by").(string),
		CommitInterval:    duration(value("iceberg.commit.interval.ms").(int64), time.Millisecond),
		SnapshotRetention: duration(value("iceberg.snapshot.retention.ms").(int64), time.Millisecond),
		RetentionBytes:    value("iceberg.retention.bytes").(int64),
	}
}

// CheckIceberg checks that a broker can serve a mode.
func CheckIceberg(broker *Config, mode IcebergMode) error {
	switch {
	case mode == "":
	case broker.String("iceberg.warehouse.url") == "":
		return &Error{Key: IcebergModeKey, Text: "iceberg.mode requires iceberg.warehouse.url on every broker."}
	case mode == IcebergSchema && broker.String("schema.registry.listener") == "" && len(broker.List("schema.registry.url")) == 0:
		return &Error{Key: IcebergModeKey, Text: "iceberg.mode=schema requires schema.registry.listener or schema.registry.url on every broker."}
	}
	return nil
}
