package spec

import "time"

// TimestampColumn is the column by which tables are partitioned.
const TimestampColumn = "timestamp"

// Transform is the partition transform of TimestampColumn.
type Transform string

// The supported transforms.
const (
	Unpartitioned Transform = "none"
	Hour          Transform = "hour"
	Day           Transform = "day"
	Month         Transform = "month"
	Year          Transform = "year"
)

// PartitionValue is the result of a Transform. The zero value is null, and is also used in unpartitioned tables.
type PartitionValue struct {
	Valid bool  `json:"valid,omitempty"`
	Units int32 `json:"units,omitempty"` // since 1970
}

// Apply returns the partition of a timestamp in microseconds, which must lie in the years 1970 to 9999.
func (t Transform) Apply(micros int64) PartitionValue {
	var units int64
	switch t {
	case Hour:
		units = micros / time.Hour.Microseconds()
	case Day:
		units = micros / (24 * time.Hour).Microseconds()
	case Month:
		year, month, _ := time.UnixMicro(micros).UTC().Date()
		units = int64(year-1970)*12 + int64(month-time.January)
	case Year:
		units = int64(time.UnixMicro(micros).UTC().Year() - 1970)
	default:
		return PartitionValue{}
	}
	return PartitionValue{Valid: true, Units: int32(units)}
}
