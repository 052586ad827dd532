package txns

import "errors"

var (
	// ErrNeedsID is the reply to an EndTxn that exhausts the producer's epochs when no new producer ID is available.
	// The caller retries with EndTxn.NewID set.
	ErrNeedsID = errors.New("txns: producer epoch exhausted, and the request has no new producer id")
	// ErrNoPartition is the outcome of a Marker whose partition is known not to exist.
	ErrNoPartition = errors.New("txns: the partition does not exist")
)
