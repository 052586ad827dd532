// Package spec has the types of the Iceberg table specification, format version 2, and their encodings. It does no I/O:
// package table reads and writes the files. Start with schema.go, then metadata.go and manifest.go.
package spec

// Kind is an Iceberg type without its parameters.
type Kind uint8

// The kinds of format version 2. Times and timestamps are in microseconds.
const (
	Boolean Kind = iota + 1
	Int
	Long
	Float
	Double
	Decimal
	Date
	Time
	Timestamp
	TimestampTZ
	String
	UUID
	Fixed
	Binary
	Struct
	List
	Map
)

// Type is a primitive or nested type.
type Type struct {
	Kind      Kind
	Precision int // of Decimal
	Scale     int // of Decimal
	Length    int // of Fixed
	// Fields are the fields of a Struct, the "element" of a List, or the "key" and "value" of a Map.
	Fields []Field
}

// MetadataColumn is the required struct with a record's partition, offset and timestamp, in a table whose other columns are the value's fields.
const MetadataColumn = "_kafka"

// Field is a column. Its id is unique in the table, and never reused.
type Field struct {
	ID       int    `json:"id"`
	Name     string `json:"name"`
	Required bool   `json:"required"`
	Type     Type   `json:"type"`
	Doc      string `json:"doc,omitempty"`
}

// Schema is one version of a table's columns.
type Schema struct {
	ID     int
	Fields []Field
	// IdentifierFieldIDs are set only by other engines.
	IdentifierFieldIDs []int
}
