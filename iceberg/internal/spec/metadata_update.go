package spec

import (
	"encoding/json"
	"maps"
	"slices"
)

// NewMetadata returns the metadata of an empty, unsorted table.
func NewMetadata(uuid, location string, schema Schema, transform Transform) (*Metadata, error) {
	m := &Metadata{
		FormatVersion:   FormatVersion,
		UUID:            uuid,
		Location:        location,
		LastPartitionID: firstPartitionFieldID - 1,
		SortOrders:      json.RawMessage(`[{"order-id":0,"fields":[]}]`),
		Properties:      map[string]string{},
		Refs:            map[string]Ref{},
		Snapshots:       []Snapshot{},
		SnapshotLog:     []SnapshotLogEntry{},
		MetadataLog:     []MetadataLogEntry{},
	}
	m.SetSchema(schema, 0)
	_, err := m.EnsureSpec(transform)
	return m, err
}

// Clone returns a copy that can be updated without affecting m.
func (m *Metadata) Clone() *Metadata {
	c := *m
	c.Schemas = slices.Clone(m.Schemas)
	c.Specs = slices.Clone(m.Specs)
	c.Properties = maps.Clone(m.Properties)
	c.Refs = maps.Clone(m.Refs)
	c.Snapshots = slices.Clone(m.Snapshots)
	c.SnapshotLog = slices.Clone(m.SnapshotLog)
	c.MetadataLog = slices.Clone(m.MetadataLog)
	return &c
}

// SetSchema makes a schema current. It assigns the id as catalogs do: that of an equal schema, or else the next one.
func (m *Metadata) SetSchema(schema Schema, lastColumnID int) {
	m.LastColumnID = max(m.LastColumnID, lastColumnID, highestID(schema.Fields))
	schema.ID = 0
	schema.IdentifierFieldIDs = m.Schema().IdentifierFieldIDs
	for _, s := range m.Schemas {
		if slices.EqualFunc(s.Fields, schema.Fields, equalFields) && slices.Equal(s.IdentifierFieldIDs, schema.IdentifierFieldIDs) {
			m.CurrentSchemaID = s.ID
			return
		}
		schema.ID = max(schema.ID, s.ID+1)
	}
	m.Schemas = append(m.Schemas, schema)
	m.CurrentSchemaID = schema.ID
}

func highestID(fields []Field) int {
	id := 0
	for _, f := range fields {
		id = max(id, f.ID, highestID(f.Type.Fields))
	}
	return id
}

func equalFields(a, b Field) bool {
	return a.ID == b.ID && a.Name == b.Name && a.Required == b.Required && a.Doc == b.Doc &&
		a.Type.String() == b.Type.String() && slices.EqualFunc(a.Type.Fields, b.Type.Fields, equalFields)
}

// AddSnapshot adds a snapshot and makes it current.
func (m *Metadata) AddSnapshot(s Snapshot) {
	m.Snapshots = append(m.Snapshots, s)
	m.SnapshotLog = append(m.SnapshotLog, SnapshotLogEntry{SnapshotID: s.ID, TimestampMs: s.TimestampMs})
	m.LastSequence = s.Sequence
	m.setCurrent(s.ID)
}

func (m *Metadata) setCurrent(id int64) {
	ref := m.Refs[MainBranch]
	ref.SnapshotID = id
	ref.Type = "branch"
	m.Refs[MainBranch] = ref
	m.CurrentSnapshotID = &id
}

// RemoveSnapshots also truncates the snapshot log, in which a gap would send time travel to the wrong snapshot.
func (m *Metadata) RemoveSnapshots(ids []int64) {
	removed := m.removeSnapshots(ids)
	for i, entry := range slices.Backward(m.SnapshotLog) {
		if removed[entry.SnapshotID] {
			m.SnapshotLog = m.SnapshotLog[i+1:]
			break
		}
	}
}

// ThinSnapshots removes snapshots, and leaves gaps in the snapshot log. Time travel to a gap yields the last snapshot before it.
func (m *Metadata) ThinSnapshots(ids []int64) {
	removed := m.removeSnapshots(ids)
	m.SnapshotLog = slices.DeleteFunc(m.SnapshotLog, func(entry SnapshotLogEntry) bool { return removed[entry.SnapshotID] })
}

func (m *Metadata) removeSnapshots(ids []int64) map[int64]bool {
	removed := make(map[int64]bool, len(ids))
	for _, id := range ids {
		removed[id] = true
	}
	if len(ids) > 0 {
		m.Snapshots = slices.Clone(slices.DeleteFunc(m.Snapshots, func(s Snapshot) bool { return removed[s.ID] }))
	}
	return removed
}

// RemoveUnusedSchemas keeps the current schema, those of snapshots, and the newest one, whose id must not be assigned again.
func (m *Metadata) RemoveUnusedSchemas() {
	used := map[int]bool{m.CurrentSchemaID: true, m.Schemas[len(m.Schemas)-1].ID: true}
	for _, s := range m.Snapshots {
		used[s.SchemaID] = true
	}
	m.Schemas = slices.DeleteFunc(m.Schemas, func(s Schema) bool { return !used[s.ID] })
}
