package config

import (
	"net/url"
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
	IcebergColumns  IcebergMode = "columns"
	IcebergJSON     IcebergMode = "json"
	IcebergText     IcebergMode = "text"
)

const (
	icebergJSONSubjectKey    = "iceberg.json.subject"
	icebergJSONMaxColumnsKey = "iceberg.json.max.columns"
)

// TopLevel reports whether the mode's tables have a value's fields as top-level columns, and the record's metadata in one struct.
func (mode IcebergMode) TopLevel() bool {
	return mode == IcebergColumns || mode == IcebergJSON || mode == IcebergText
}

// TopicIceberg is a topic's iceberg.* configs.
type TopicIceberg struct {
	Mode              IcebergMode
	TableName         string // empty: derived from the topic's name
	Namespace         string // empty: the catalog's default
	PartitionBy       string
	CommitInterval    time.Duration // 0: the broker's
	SnapshotRetention time.Duration
	RetentionBytes    int64
	JSONSubject       string // empty: values need a schema id
	JSONMaxColumns    int
}

// IsIcebergKey reports whether a config belongs to Iceberg topics.
func IsIcebergKey(name string) bool { return strings.HasPrefix(name, "iceberg.") }

// IcebergModeOf returns the mode among a topic's own configs. It has no broker default.
func IcebergModeOf(set map[string]string) IcebergMode {
	switch mode := IcebergMode(Canonical(set, IcebergModeKey)); mode {
	case IcebergKeyValue, IcebergSchema, IcebergColumns, IcebergJSON, IcebergText:
		return mode
	}
	return ""
}

// IcebergOf reads a topic's own configs, so the result holds even if others are invalid on this broker. It is zero for a topic without a table.
func IcebergOf(set map[string]string) TopicIceberg {
	c := TopicIceberg{Mode: IcebergModeOf(set)}
	if c.Mode == "" {
		return c
	}
	c.TableName, _ = ownValue(TopicScope, set, "iceberg.table.name").(string)
	c.Namespace, _ = ownValue(TopicScope, set, "iceberg.table.namespace").(string)
	c.PartitionBy, _ = ownValue(TopicScope, set, "iceberg.partition.by").(string)
	c.RetentionBytes, _ = ownValue(TopicScope, set, "iceberg.retention.bytes").(int64)
	c.SnapshotRetention = ownMillis(TopicScope, set, "iceberg.snapshot.retention.ms")
	c.JSONSubject = Canonical(set, icebergJSONSubjectKey)
	maxColumns, _ := ownValue(TopicScope, set, icebergJSONMaxColumnsKey).(int64)
	c.JSONMaxColumns = int(maxColumns)
	if _, ok := set["iceberg.commit.interval.ms"]; ok {
		c.CommitInterval = ownMillis(TopicScope, set, "iceberg.commit.interval.ms")
	}
	return c
}

// Check returns an error unless a broker can serve the mode.
func (mode IcebergMode) Check(broker *Config) error {
	switch {
	case mode == "":
	case broker.String("iceberg.warehouse.url") == "":
		return &Error{Key: IcebergModeKey, Text: "iceberg.mode requires iceberg.warehouse.url on every broker."}
	case (mode == IcebergSchema || mode == IcebergColumns) && broker.String("schema.registry.listener") == "" && len(broker.List("schema.registry.url")) == 0:
		return &Error{Key: IcebergModeKey, Text: "iceberg.mode=" + string(mode) + " requires schema.registry.listener or schema.registry.url on every broker."}
	}
	return nil
}

// checkIcebergJSON rejects a config that the topic's mode would ignore. A topic without a table may have any, for later.
func checkIcebergJSON(set map[string]string) error {
	mode := IcebergModeOf(set)
	_, hasSubject := set[icebergJSONSubjectKey]
	_, hasMaxColumns := set[icebergJSONMaxColumnsKey]
	switch {
	case mode == "":
	case hasSubject && mode != IcebergColumns && mode != IcebergSchema:
		return &Error{Key: icebergJSONSubjectKey, Text: icebergJSONSubjectKey + " requires iceberg.mode=columns or schema: change the mode, or remove the config."}
	case hasMaxColumns && mode != IcebergJSON:
		return &Error{Key: icebergJSONMaxColumnsKey, Text: icebergJSONMaxColumnsKey + " requires iceberg.mode=json: change the mode, or remove the config."}
	}
	return nil
}

// checkCatalogURL rejects a secret in a URL, which would be printed with it.
func checkCatalogURL(key, text, source string) error {
	if u, err := url.Parse(text); err == nil && u.User == nil && u.RawQuery == "" {
		return nil
	}
	const reason = "expected a URL without a user, password or query; set secrets in iceberg.catalog.credential or iceberg.catalog.token"
	return &Error{Key: key, Value: hidden, Reason: reason, Source: source}
}
