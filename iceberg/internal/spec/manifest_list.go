package spec

import "strconv"

// ManifestFile is an entry of a manifest list, with all fields of format version 2.
type ManifestFile struct {
	Path          string          `avro:"manifest_path"`
	Length        int64           `avro:"manifest_length"`
	SpecID        int             `avro:"partition_spec_id"`
	Content       int32           `avro:"content"`
	Sequence      int64           `avro:"sequence_number"`
	MinSequence   int64           `avro:"min_sequence_number"`
	SnapshotID    int64           `avro:"added_snapshot_id"`
	AddedFiles    int             `avro:"added_files_count"`
	ExistingFiles int             `avro:"existing_files_count"`
	DeletedFiles  int             `avro:"deleted_files_count"`
	AddedRows     int64           `avro:"added_rows_count"`
	ExistingRows  int64           `avro:"existing_rows_count"`
	DeletedRows   int64           `avro:"deleted_rows_count"`
	Partitions    *[]FieldSummary `avro:"partitions"`
	KeyMetadata   *[]byte         `avro:"key_metadata"`
}

// FieldSummary is the range of one partition field in a manifest.
type FieldSummary struct {
	ContainsNull bool    `avro:"contains_null"`
	ContainsNaN  *bool   `avro:"contains_nan"`
	Lower        *[]byte `avro:"lower_bound"`
	Upper        *[]byte `avro:"upper_bound"`
}

// HasDeletes reports whether the manifest lists delete files instead of data files.
func (f ManifestFile) HasDeletes() bool { return f.Content != 0 }

// LiveFiles is the number of the manifest's files that are part of the snapshot.
func (f ManifestFile) LiveFiles() int { return f.AddedFiles + f.ExistingFiles }

func manifestListSchema() string {
	return avroRecord("manifest_file",
		avroRequired(500, "manifest_path", `"string"`),
		avroRequired(501, "manifest_length", `"long"`),
		avroRequired(502, "partition_spec_id", `"int"`),
		avroRequired(517, "content", `"int"`),
		avroRequired(515, "sequence_number", `"long"`),
		avroRequired(516, "min_sequence_number", `"long"`),
		avroRequired(503, "added_snapshot_id", `"long"`),
		avroRequired(504, "added_files_count", `"int"`),
		avroRequired(505, "existing_files_count", `"int"`),
		avroRequired(506, "deleted_files_count", `"int"`),
		avroRequired(512, "added_rows_count", `"long"`),
		avroRequired(513, "existing_rows_count", `"long"`),
		avroRequired(514, "deleted_rows_count", `"long"`),
		avroOptional(507, "partitions", avroList(508, avroRecord("r508",
			avroRequired(509, "contains_null", `"boolean"`),
			avroOptional(518, "contains_nan", `"boolean"`),
			avroOptional(510, "lower_bound", `"bytes"`),
			avroOptional(511, "upper_bound", `"bytes"`)))),
		avroOptional(519, "key_metadata", `"bytes"`))
}

// EncodeManifestList encodes a snapshot's manifest list. marker is Avro's random sync marker.
func EncodeManifestList(s Snapshot, manifests []ManifestFile, marker [16]byte) ([]byte, error) {
	header := map[string]string{"snapshot-id": strconv.FormatInt(s.ID, 10), "sequence-number": strconv.FormatInt(s.Sequence, 10)}
	if s.ParentID != nil {
		header["parent-snapshot-id"] = strconv.FormatInt(*s.ParentID, 10)
	}
	return encodeAvro(manifestListSchema(), header, marker, manifests)
}

// DecodeManifestList decodes a manifest list of any engine.
func DecodeManifestList(data []byte) ([]ManifestFile, error) {
	var manifests []ManifestFile
	err := decodeAvro(data, func(fields map[string]any) error {
		var err error
		f := ManifestFile{
			Path:        required[string](&err, fields, "manifest_path"),
			Length:      required[int64](&err, fields, "manifest_length"),
			SpecID:      int(required[int32](&err, fields, "partition_spec_id")),
			Content:     required[int32](&err, fields, "content"),
			Sequence:    required[int64](&err, fields, "sequence_number"),
			MinSequence: required[int64](&err, fields, "min_sequence_number"),
			SnapshotID:  required[int64](&err, fields, "added_snapshot_id"),
			// Older releases of the Java library use the second names.
			AddedFiles:    int(required[int32](&err, fields, "added_files_count", "added_data_files_count")),
			ExistingFiles: int(required[int32](&err, fields, "existing_files_count", "existing_data_files_count")),
			DeletedFiles:  int(required[int32](&err, fields, "deleted_files_count", "deleted_data_files_count")),
			AddedRows:     required[int64](&err, fields, "added_rows_count"),
			ExistingRows:  required[int64](&err, fields, "existing_rows_count"),
			DeletedRows:   required[int64](&err, fields, "deleted_rows_count"),
			KeyMetadata:   optional[[]byte](fields, "key_metadata"),
		}
		if partitions, ok := fields["partitions"].([]any); ok {
			f.Partitions = &[]FieldSummary{}
			for _, p := range partitions {
				summary, _ := p.(map[string]any)
				*f.Partitions = append(*f.Partitions, FieldSummary{
					ContainsNull: required[bool](&err, summary, "contains_null"),
					ContainsNaN:  optional[bool](summary, "contains_nan"),
					Lower:        optional[[]byte](summary, "lower_bound"),
					Upper:        optional[[]byte](summary, "upper_bound"),
				})
			}
		}
		manifests = append(manifests, f)
		return err
	})
	return manifests, err
}
