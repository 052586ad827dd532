package health

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestSchemaRegistryStatusKeepsItsWireForm(t *testing.T) {
	const fields = `"metadataIndex":7,"skippedSchemaRecords":2,"schemaRegistryIssue":"x"}`
	var n NodeStatus
	if err := json.Unmarshal([]byte("{"+fields), &n); err != nil || n.MetadataIndex != 7 || n.SchemaRegistry.SkippedRecords != 2 {
		t.Fatalf("decoded %+v, %v", n, err)
	}
	if text, err := json.Marshal(n); !strings.HasSuffix(string(text), fields) {
		t.Errorf("encoded %s, %v", text, err)
	}
}
