package spec

import (
	"encoding/json"
	"fmt"
	"strconv"
)

// MaxSchemaBytes limits the JSON of a schema. Each manifest has it in a header entry, whose size package ocf limits.
const MaxSchemaBytes = 1 << 20

// Status says what the snapshot that wrote a manifest did to a file.
type Status int32

// The statuses of manifest entries.
const (
	Existing Status = iota
	Added
	Deleted
)

// ManifestEntry is a data file in a manifest.
type ManifestEntry struct {
	Status     Status
	SnapshotID int64 // that added the file, or deleted it
	Sequence   int64 // of the snapshot that added the file: both its data and its file sequence number
	File       DataFile
}

// EncodeManifest encodes a data manifest of snapshot s. The ManifestFile lacks Path. marker is Avro's random sync marker.
func EncodeManifest(s Snapshot, schema Schema, partitioning PartitionSpec, entries []ManifestEntry, marker [16]byte) ([]byte, ManifestFile, error) {
	schemaJSON, err := json.Marshal(schema)
	if err != nil {
		return nil, ManifestFile{}, err
	}
	specJSON, err := json.Marshal(partitioning.Fields)
	if err != nil {
		return nil, ManifestFile{}, err
	}
	header := map[string]string{
		"schema":            string(schemaJSON),
		"schema-id":         strconv.Itoa(schema.ID),
		"partition-spec":    string(specJSON),
		"partition-spec-id": strconv.Itoa(partitioning.ID),
		"content":           "data",
	}
	f := ManifestFile{SpecID: partitioning.ID, Sequence: s.Sequence, MinSequence: s.Sequence, SnapshotID: s.ID, Partitions: &[]FieldSummary{}}
	partition, err := newPartitionRecord(schema, partitioning)
	if err != nil {
		return nil, ManifestFile{}, err
	}
	ranges := make([]fieldRange, len(partition.fields))
	records := make([]entryRecord, len(entries))
	for i, e := range entries {
		values, err := partition.encode(e.File.Partition, ranges)
		if err != nil {
			return nil, ManifestFile{}, err
		}
		records[i] = entryRecord{Status: e.Status, SnapshotID: &e.SnapshotID, Sequence: &e.Sequence, FileSequence: &e.Sequence, File: newFileRecord(e.File, values)}
		switch e.Status {
		case Added:
			f.AddedFiles++
			f.AddedRows += e.File.Records
		case Existing:
			f.ExistingFiles++
			f.ExistingRows += e.File.Records
			f.MinSequence = min(f.MinSequence, e.Sequence)
		case Deleted:
			f.DeletedFiles++
			f.DeletedRows += e.File.Records
		}
	}
	for i, r := range ranges {
		*f.Partitions = append(*f.Partitions, r.summary(partition.fields[i].result.Kind))
	}
	data, err := encodeAvro(manifestSchema(partition), header, marker, records)
	f.Length = int64(len(data))
	return data, f, err
}

// LiveEntries decodes a manifest from EncodeManifest, without its deleted entries.
func (f ManifestFile) LiveEntries(data []byte, schema Schema, partitioning PartitionSpec) ([]ManifestEntry, error) {
	partition, err := newPartitionRecord(schema, partitioning)
	if err != nil {
		return nil, err
	}
	var entries []ManifestEntry
	err = decodeAvro(data, func(r entryRecord) error {
		if r.SnapshotID == nil || r.Sequence == nil {
			return fmt.Errorf("the entry of %s lacks its snapshot id or sequence number", r.File.Path)
		}
		value, err := partition.decode(r.File.Partition)
		if r.Status != Deleted {
			entries = append(entries, ManifestEntry{Status: r.Status, SnapshotID: *r.SnapshotID, Sequence: *r.Sequence, File: r.File.dataFile(partition.transform, value)})
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return entries, f.checkLiveFiles(len(entries))
}

// LivePaths returns the paths of the live files in a data or delete manifest of any engine.
func (f ManifestFile) LivePaths(data []byte) ([]string, error) {
	var paths []string
	err := decodeAvro(data, func(entry map[string]any) error {
		var err error
		if Status(required[int32](&err, entry, "status")) != Deleted {
			file := required[map[string]any](&err, entry, "data_file")
			paths = append(paths, required[string](&err, file, "file_path"))
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return paths, f.checkLiveFiles(len(paths))
}

// checkLiveFiles detects truncation at the end of a block, which leaves a valid Avro file.
func (f ManifestFile) checkLiveFiles(found int) error {
	if found != f.LiveFiles() {
		return fmt.Errorf("the manifest has %d live files, but its manifest list counts %d", found, f.LiveFiles())
	}
	return nil
}
