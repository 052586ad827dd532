package log

import (
	"encoding/binary"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// The control records whose bodies hold types of the engine. Package format has the others.

// appendStart appends a record with the new log start offset. If that is inside a segment, prefix describes the part of
// the segment below it. Older releases read only the offset.
func appendStart(dst []byte, id tp, to offset, prefix *stored.Segment) []byte {
	body := binary.BigEndian.AppendUint64(make([]byte, 0, 8+stored.SegmentLen), uint64(to))
	if prefix != nil {
		body = prefix.Encode(body)
	}
	return format.AppendControl(dst, format.CtlStart, id, body)
}

// appendTruncate appends a record with the log's new end, and the transactions to reopen. Releases before 0.4.0 read only the offset.
func appendTruncate(dst []byte, id tp, to offset, reopen []AbortedTxn) []byte {
	body := binary.BigEndian.AppendUint64(nil, uint64(to))
	for _, txn := range reopen {
		body = binary.BigEndian.AppendUint64(body, uint64(txn.Producer))
		body = binary.BigEndian.AppendUint64(body, uint64(txn.First))
	}
	return format.AppendControl(dst, format.CtlTruncate, id, body)
}

func decodeReopened(b []byte) (txns []AbortedTxn) {
	for ; len(b) >= 16; b = b[16:] {
		txns = append(txns, AbortedTxn{Producer: kafkaproto.ProducerID(binary.BigEndian.Uint64(b)), First: offset(binary.BigEndian.Uint64(b[8:]))})
	}
	return txns
}
