package spec

import (
	"encoding/json"
	"errors"
	"fmt"
)

// FormatVersion is the only supported version of the table format.
const FormatVersion = 2

// MainBranch is the reference to the current snapshot.
const MainBranch = "main"

// Metadata is a table metadata file. It omits statistics files: only tables in external catalogs have them, and those receive differences.
type Metadata struct {
	FormatVersion      int                `json:"format-version"`
	UUID               string             `json:"table-uuid"`
	Location           string             `json:"location"`
	LastSequence       int64              `json:"last-sequence-number"`
	LastUpdatedMs      int64              `json:"last-updated-ms"`
	LastColumnID       int                `json:"last-column-id"`
	CurrentSchemaID    int                `json:"current-schema-id"`
	Schemas            []Schema           `json:"schemas"`
	DefaultSpecID      int                `json:"default-spec-id"`
	Specs              []PartitionSpec    `json:"partition-specs"`
	LastPartitionID    int                `json:"last-partition-id"`
	DefaultSortOrderID int                `json:"default-sort-order-id"`
	SortOrders         json.RawMessage    `json:"sort-orders"`
	Properties         map[string]string  `json:"properties"`
	CurrentSnapshotID  *int64             `json:"current-snapshot-id,omitempty"`
	Refs               map[string]Ref     `json:"refs"`
	Snapshots          []Snapshot         `json:"snapshots"`
	SnapshotLog        []SnapshotLogEntry `json:"snapshot-log"`
	MetadataLog        []MetadataLogEntry `json:"metadata-log"`
}

// PartitionSpec is one version of a table's partitioning.
type PartitionSpec struct {
	ID     int              `json:"spec-id"`
	Fields []PartitionField `json:"fields"`
}

// PartitionField derives a partition value from a column.
type PartitionField struct {
	SourceID  int    `json:"source-id"`
	ID        int    `json:"field-id"`
	Name      string `json:"name"`
	Transform string `json:"transform"`
}

// Snapshot is the set of a table's files after one commit.
type Snapshot struct {
	ID           int64  `json:"snapshot-id"`
	ParentID     *int64 `json:"parent-snapshot-id,omitempty"`
	Sequence     int64  `json:"sequence-number"`
	TimestampMs  int64  `json:"timestamp-ms"`
	ManifestList string `json:"manifest-list"`
	SchemaID     int    `json:"schema-id"`
	// Summary is an object of strings. It stays encoded because a map takes several times the memory.
	Summary json.RawMessage `json:"summary"`
}

// Ref is a branch or a tag.
type Ref struct {
	SnapshotID       int64  `json:"snapshot-id"`
	Type             string `json:"type"`
	MinSnapshots     int    `json:"min-snapshots-to-keep,omitempty"`
	MaxSnapshotAgeMs int64  `json:"max-snapshot-age-ms,omitempty"`
	MaxRefAgeMs      int64  `json:"max-ref-age-ms,omitempty"`
}

// SnapshotLogEntry records when a snapshot became current.
type SnapshotLogEntry struct {
	SnapshotID  int64 `json:"snapshot-id"`
	TimestampMs int64 `json:"timestamp-ms"`
}

// MetadataLogEntry names an earlier metadata file.
type MetadataLogEntry struct {
	File        string `json:"metadata-file"`
	TimestampMs int64  `json:"timestamp-ms"`
}

// ParseMetadata decodes table metadata, and checks that its current schema and referenced snapshots exist.
func ParseMetadata(data []byte) (*Metadata, error) {
	m := new(Metadata)
	if err := json.Unmarshal(data, m); err != nil {
		return nil, fmt.Errorf("invalid table metadata: %w", err)
	}
	if m.FormatVersion != FormatVersion {
		return nil, fmt.Errorf("the table has format version %d; only version %d is supported", m.FormatVersion, FormatVersion)
	}
	if m.UUID == "" || len(m.Schema().Fields) == 0 {
		return nil, errors.New("invalid table metadata: the UUID or the current schema is missing")
	}
	if m.Refs == nil {
		m.Refs = map[string]Ref{}
	}
	if id := m.CurrentSnapshotID; id != nil && *id != -1 { // Java writes -1 for none
		m.setCurrent(*id)
	}
	for name, ref := range m.Refs {
		if m.Snapshot(ref.SnapshotID) == nil {
			return nil, fmt.Errorf("invalid table metadata: snapshot %d of %q is missing", ref.SnapshotID, name)
		}
	}
	return m, nil
}

// Schema returns the current schema.
func (m *Metadata) Schema() Schema {
	for _, s := range m.Schemas {
		if s.ID == m.CurrentSchemaID {
			return s
		}
	}
	return Schema{}
}

// Snapshot returns nil if the table has no such snapshot.
func (m *Metadata) Snapshot(id int64) *Snapshot {
	for i := range m.Snapshots {
		if m.Snapshots[i].ID == id {
			return &m.Snapshots[i]
		}
	}
	return nil
}

// Current returns the current snapshot, or nil before the first commit.
func (m *Metadata) Current() *Snapshot {
	if ref, ok := m.Refs[MainBranch]; ok {
		return m.Snapshot(ref.SnapshotID)
	}
	return nil
}

// Ancestry returns a snapshot and its unexpired ancestors, newest first.
func (m *Metadata) Ancestry(id int64) []*Snapshot {
	byID := make(map[int64]*Snapshot, len(m.Snapshots))
	for i := range m.Snapshots {
		byID[m.Snapshots[i].ID] = &m.Snapshots[i]
	}
	var line []*Snapshot
	for s := byID[id]; s != nil && len(line) < len(m.Snapshots); s = byID[*s.ParentID] {
		line = append(line, s)
		if s.ParentID == nil {
			break
		}
	}
	return line
}
