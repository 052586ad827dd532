// Package badbatch builds record batches for tests of readers. They have a plausible header and a valid CRC, so sampled validation may
// store them, but their gzip-compressed records are wrong. It has its own encoder, because that of kafkaproto cannot make these mistakes.
package badbatch

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"hash/crc32"
	"slices"
)

// Offsets is the record count in the header of each batch. All records have the key "k".
const Offsets = 3

// Good returns a valid batch whose records have a timestamp and the value "good".
func Good(timestamp int64) []byte { return batch(timestamp, timestamp, zip(records("good", 0, 1, 2))) }

// Unreadable returns batches whose records cannot be read, by name. Their records have the value "bad".
func Unreadable(timestamp int64) map[string][]byte {
	whole := zip(records("bad", 0, 1, 2))
	all := map[string][]byte{
		"garbage":          bytes.Repeat([]byte{0xa5}, 40),
		"truncated":        whole[:len(whole)/2],
		"malformed record": zip(append(records("bad", 0), bytes.Repeat([]byte{0xff}, 20)...)),
		"too few records":  zip(records("bad", 0, 1)),
		"too many records": zip(records("bad", 0, 1, 2, 3)),
		"equal offsets":    zip(records("bad", 0, 0, 0)),
		"negative offset":  zip(records("bad", -2, 1, 2)),
		"distant offset":   zip(records("bad", 0, 1, 1000)),
	}
	for name, payload := range all {
		all[name] = batch(timestamp, timestamp, payload)
	}
	return all
}

// Shifted returns an unreadable batch whose last record claims the first offset of the next batch.
func Shifted(timestamp int64) []byte {
	return batch(timestamp, timestamp, zip(records("bad", 1, 2, 3)))
}

// Padded returns an unreadable batch with valid records, whose compressed stream is followed by other bytes.
func Padded(timestamp int64) []byte {
	return batch(timestamp, timestamp, append(zip(records("bad", 0, 1, 2)), "bytes after the stream"...))
}

// Bomb returns an unreadable batch of 300 KB whose first record has 300 MiB.
func Bomb(timestamp int64) []byte {
	const mebibytes = 300
	head := binary.AppendVarint([]byte{0, 0, 0, 2, 'k'}, mebibytes<<20)
	head = append(binary.AppendVarint(nil, int64(len(head))+mebibytes<<20+1), head...)
	return batch(timestamp, timestamp, slices.Concat(zip(head), bytes.Repeat(zip(make([]byte, 1<<20)), mebibytes), zip([]byte{0})))
}

// Overstated returns a readable batch whose header claims a later max timestamp than its records have.
func Overstated(timestamp, claimed int64) []byte {
	return batch(timestamp, claimed, zip(records("bad", 0, 1, 2)))
}

func records(value string, offsetDeltas ...int64) (all []byte) {
	for _, delta := range offsetDeltas {
		record := append(binary.AppendVarint([]byte{0, 0}, delta), 2, 'k')
		record = append(append(binary.AppendVarint(record, int64(len(value))), value...), 0)
		all = append(binary.AppendVarint(all, int64(len(record))), record...)
	}
	return all
}

func zip(data []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write(data) // a Buffer does not fail
	_ = w.Close()
	return out.Bytes()
}

func batch(baseTimestamp, maxTimestamp int64, payload []byte) []byte {
	const headerLen, lengthEnd, crcEnd = 61, 12, 21
	b := append(make([]byte, headerLen), payload...)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-lengthEnd))
	b[16] = 2 // magic
	b[22] = 1 // gzip
	binary.BigEndian.PutUint32(b[23:], Offsets-1)
	binary.BigEndian.PutUint64(b[27:], uint64(baseTimestamp))
	binary.BigEndian.PutUint64(b[35:], uint64(maxTimestamp))
	copy(b[43:57], bytes.Repeat([]byte{0xff}, 14)) // no producer id, epoch or sequence
	binary.BigEndian.PutUint32(b[57:], Offsets)
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[crcEnd:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}
