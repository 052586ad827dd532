// Package catalog is the in-memory view of the files in the index, and the pickers that choose the next step of background work from it.
// It is pure: it takes no lock, does no I/O, and receives the time. The engine's sealer owns the Catalog and guards it with its lock, and
// the rewriter fills in a Picker and performs the Step.
//
// Read file.go first (the record of one file), then catalog.go (the queues of candidates) and picker.go. The designs of the jobs are in
// package log: rewrite.go, sort.go, erase.go and expiry.go.
package catalog

import "github.com/streambus/streambus/kafkaproto"

type tp = kafkaproto.TopicPartition
