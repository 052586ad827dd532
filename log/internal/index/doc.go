// Package index is the Pebble index of a data directory, which maps offsets to file positions and stores the state of the logs. It is the
// only part of the engine that uses Pebble or builds keys. It knows neither Engine nor Log, and starts no periodic work.
//
//   - Index reads typed values. Any goroutine may call it.
//   - Batch collects one atomic change. It keeps the live bytes of the files, the summaries and the pending removals consistent with the
//     runs. Only the engine's sealer, or a recovery, applies batches, and it decides what they contain.
//   - Tables writes parity for Pebble's tables, and repairs them.
//
// Read index.go first, then batch.go and batch_keys.go. log/docs/format/index.md describes the keys, and package log defines the terms.
package index

import "github.com/streambus/streambus/kafkaproto"

// The same short names as in package log.
type (
	tp     = kafkaproto.TopicPartition
	offset = kafkaproto.Offset
)
