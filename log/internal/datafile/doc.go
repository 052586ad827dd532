// Package datafile reads one WAL file or sorted file: its frames, its erasure list, and the table and the trailer of a sorted file. It also
// encodes those last three. It reports corruption, but decides no reaction. It has no locks, and writes no file.
//
// Recovery, the scrubber, Verify and the dumps drive it. Reads for consumers do not, because the index has the positions of their frames.
//
// Read scanner.go first. log/docs/format describes the bytes, and package log defines the terms.
package datafile

import "github.com/streambus/streambus/kafkaproto"

// The same short names as in package log.
type (
	tp     = kafkaproto.TopicPartition
	offset = kafkaproto.Offset
)
