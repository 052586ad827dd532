package health

import "encoding/json"

// SchemaRegistry is the state of a broker's schema registry.
type SchemaRegistry struct {
	// SkippedRecords counts the records of _schemas that the registry could not apply.
	SkippedRecords int    `json:"skippedSchemaRecords,omitempty"`
	ConfigIssue    string `json:"schemaRegistryIssue,omitempty"`
	// InvalidSchemas lists the first stored schemas that the registry cannot parse.
	InvalidSchemas []Object `json:"invalidSchemas,omitempty"`
}

func (fs *findings) checkSchemaRegistry(node Object, r SchemaRegistry) {
	if r.ConfigIssue != "" {
		fs.add(schemaRegistryConfig, node, "%s", r.ConfigIssue)
	}
	if r.SkippedRecords > 0 {
		fs.add(schemaRecordsSkipped, node, "records skipped: %d", r.SkippedRecords)
	}
	if fs.byCheck[schemaInvalid] == nil { // all brokers have the same schemas
		for _, o := range r.InvalidSchemas {
			fs.add(schemaInvalid, o, "%s", o.Detail)
		}
	}
}

// wireForm has the grouped fields at the top level, where older nodes send and expect them.
func (n *NodeStatus) wireForm() any {
	type Plain NodeStatus // without the JSON methods
	return &struct {
		*Plain
		*SchemaRegistry
		*ObjectStores
	}{(*Plain)(n), &n.SchemaRegistry, &n.ObjectStores}
}

// MarshalJSON implements json.Marshaler.
func (n NodeStatus) MarshalJSON() ([]byte, error) { return json.Marshal(n.wireForm()) }

// UnmarshalJSON implements json.Unmarshaler.
func (n *NodeStatus) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, n.wireForm()) }
