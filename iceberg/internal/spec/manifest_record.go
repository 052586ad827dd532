package spec

func manifestSchema(partition partitionRecord) string {
	return avroRecord("manifest_entry",
		avroRequired(0, "status", `"int"`),
		avroOptional(1, "snapshot_id", `"long"`),
		avroOptional(3, "sequence_number", `"long"`),
		avroOptional(4, "file_sequence_number", `"long"`),
		avroRequired(2, "data_file", avroRecord("r2",
			avroRequired(134, "content", `"int"`),
			avroRequired(100, "file_path", `"string"`),
			avroRequired(101, "file_format", `"string"`),
			avroRequired(102, "partition", partition.avroSchema()),
			avroRequired(103, "record_count", `"long"`),
			avroRequired(104, "file_size_in_bytes", `"long"`),
			avroOptional(108, "column_sizes", avroColumnMap(117, 118, `"long"`)),
			avroOptional(109, "value_counts", avroColumnMap(119, 120, `"long"`)),
			avroOptional(110, "null_value_counts", avroColumnMap(121, 122, `"long"`)),
			avroOptional(137, "nan_value_counts", avroColumnMap(138, 139, `"long"`)),
			avroOptional(125, "lower_bounds", avroColumnMap(126, 127, `"bytes"`)),
			avroOptional(128, "upper_bounds", avroColumnMap(129, 130, `"bytes"`)),
			avroOptional(132, "split_offsets", avroList(133, `"long"`)))))
}

// entryRecord is the Avro form of a ManifestEntry.
type entryRecord struct {
	Status       Status     `avro:"status"`
	SnapshotID   *int64     `avro:"snapshot_id"`
	Sequence     *int64     `avro:"sequence_number"`
	FileSequence *int64     `avro:"file_sequence_number"`
	File         fileRecord `avro:"data_file"`
}

type fileRecord struct {
	Content   int32                 `avro:"content"`
	Path      string                `avro:"file_path"`
	Format    string                `avro:"file_format"`
	Partition map[string]any        `avro:"partition"`
	Records   int64                 `avro:"record_count"`
	Bytes     int64                 `avro:"file_size_in_bytes"`
	Sizes     []columnValue[int64]  `avro:"column_sizes"`
	Values    []columnValue[int64]  `avro:"value_counts"`
	Nulls     []columnValue[int64]  `avro:"null_value_counts"`
	NaNs      []columnValue[int64]  `avro:"nan_value_counts"`
	Lower     []columnValue[[]byte] `avro:"lower_bounds"`
	Upper     []columnValue[[]byte] `avro:"upper_bounds"`
	Splits    []int64               `avro:"split_offsets"`
}

type columnValue[T any] struct {
	ID    int `avro:"key"`
	Value T   `avro:"value"`
}

func newFileRecord(f DataFile, partition map[string]any) fileRecord {
	r := fileRecord{Path: f.Path, Format: "PARQUET", Partition: partition, Records: f.Records, Bytes: f.Bytes, Splits: f.Splits}
	for _, c := range f.Columns {
		r.Sizes = append(r.Sizes, columnValue[int64]{c.ID, c.Bytes})
		r.Values = append(r.Values, columnValue[int64]{c.ID, c.Values})
		r.Nulls = append(r.Nulls, columnValue[int64]{c.ID, c.Nulls})
		if c.NaNs != nil {
			r.NaNs = append(r.NaNs, columnValue[int64]{c.ID, *c.NaNs})
		}
		if c.Lower != nil {
			r.Lower = append(r.Lower, columnValue[[]byte]{c.ID, c.Lower})
		}
		if c.Upper != nil {
			r.Upper = append(r.Upper, columnValue[[]byte]{c.ID, c.Upper})
		}
	}
	return r
}

func (r fileRecord) dataFile(transform Transform, partition PartitionValue) DataFile {
	f := DataFile{Path: r.Path, Transform: transform, Partition: partition, Records: r.Records, Bytes: r.Bytes, Splits: r.Splits}
	for _, size := range r.Sizes {
		c := ColumnStats{ID: size.ID, Bytes: size.Value}
		c.Values, _ = take(&r.Values, c.ID)
		c.Nulls, _ = take(&r.Nulls, c.ID)
		if nans, ok := take(&r.NaNs, c.ID); ok {
			c.NaNs = &nans
		}
		c.Lower, _ = take(&r.Lower, c.ID)
		c.Upper, _ = take(&r.Upper, c.ID)
		f.Columns = append(f.Columns, c)
	}
	return f
}

// take removes the first value if it is the column's. newFileRecord writes all maps in the same order.
func take[T any](values *[]columnValue[T], id int) (value T, ok bool) {
	if len(*values) == 0 || (*values)[0].ID != id {
		return value, false
	}
	value = (*values)[0].Value
	*values = (*values)[1:]
	return value, true
}
