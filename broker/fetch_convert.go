package broker

import (
	"errors"
	"fmt"

	"github.com/streambus/streambus/internal/concurrency/bufferpool"
	"github.com/streambus/streambus/internal/disk/pagecache"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// downConvert reads the n bytes of spans and converts them to the message set that a Fetch request of this version expects.
func downConvert(spans []env.Span, n int, version int16) ([]byte, error) {
	buf := bufferpool.Get(n)
	defer bufferpool.Put(buf)
	pagecache.Load(spans...)
	at := 0
	for _, span := range spans {
		if m, err := span.File.ReadAt(buf[at:at+span.Len], span.Pos); m < span.Len {
			return nil, kafkaproto.ErrKafkaStorageError.With("cannot read %s: %w", span.File.Name(), err)
		}
		at += span.Len
	}
	magic := int8(0)
	if version >= 2 {
		magic = 1
	}
	set, err := kafkaproto.DownConvert(buf[:at], magic)
	if errors.Is(err, kafkaproto.ErrCorruptMessage) {
		for _, span := range spans {
			log.ReportSpan(span, err)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot convert to magic %d: %w", magic, err)
	}
	return set, nil
}
