// Package stored has the values that the engine stores in its index, with their encodings: entries, runs, holes, segments, extents, the
// state of a log and that of the engine. It is pure. The engine, the catalog and the index all use these values, and
// docs/format/index.md describes their bytes. Read entry.go first.
package stored

import (
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
)

// The same short names as in package log.
type (
	tp       = kafkaproto.TopicPartition
	offset   = kafkaproto.Offset
	position = format.Position
)
