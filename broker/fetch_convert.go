package broker

import (
	"errors"
	"fmt"

	"github.com/streambus/streambus/internal/concurrency/bufferpool"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// downConvert converts the batches of a read to the message set that a Fetch request of this version expects.
func downConvert(read *log.Read, version int16) ([]byte, error) {
	batches, err := read.Append(bufferpool.Get(read.Bytes)[:0])
	defer bufferpool.Put(batches)
	if err != nil {
		return nil, kafkaproto.ErrKafkaStorageError.With("cannot read records for their conversion: %w", err)
	}
	magic := int8(0)
	if version >= 2 {
		magic = 1
	}
	set, err := kafkaproto.DownConvert(batches, magic)
	if errors.Is(err, kafkaproto.ErrCorruptMessage) {
		for _, span := range read.Spans {
			log.ReportSpan(span, err)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot convert to magic %d: %w", magic, err)
	}
	return set, nil
}
