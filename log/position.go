package log

import (
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
)

// Short names for the types that nearly every file of this package uses.
type (
	tp       = kafkaproto.TopicPartition
	offset   = kafkaproto.Offset
	position = format.Position
)
