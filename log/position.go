package log

import (
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
)

// Short names for the types that nearly every file of this package uses.
type (
	tp     = kafkaproto.TopicPartition
	offset = kafkaproto.Offset
)

// position identifies a byte in the WAL: the file number is in the upper 32 bits, and the byte offset within the file
// in the lower 32. A larger position was written later.
type position uint64

func at(file uint32, off int64) position { return position(uint64(file)<<32 | uint64(uint32(off))) }

func (p position) file() uint32 { return uint32(p >> 32) }
func (p position) off() int64   { return int64(uint32(p)) }

func (p position) String() string { return fmt.Sprintf("%d:%d", p.file(), p.off()) }
