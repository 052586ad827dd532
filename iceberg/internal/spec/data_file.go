package spec

// DataFile describes a Parquet file. Brokers exchange it as JSON, and tables store it so while dead letters are pending.
type DataFile struct {
	Path      string         `json:"path"` // an absolute URI
	Transform Transform      `json:"transform"`
	Partition PartitionValue `json:"partition"`
	Records   int64          `json:"records"`
	Bytes     int64          `json:"bytes"`
	Splits    []int64        `json:"splits,omitempty"` // offsets of the row groups
	Columns   []ColumnStats  `json:"columns,omitempty"`
}

// ColumnStats are the statistics of one primitive column in a data file.
type ColumnStats struct {
	ID     int    `json:"id"`
	Bytes  int64  `json:"bytes"`
	Values int64  `json:"values"` // including nulls and NaNs
	Nulls  int64  `json:"nulls"`
	NaNs   *int64 `json:"nans,omitempty"` // of Float and Double
	// Lower and Upper are in the binary single-value serialization. Nil means unknown; empty is a value.
	Lower []byte `json:"lower"`
	Upper []byte `json:"upper"`
}
