package txns

import "errors"

var (
	// ErrNeedsID answers an EndTxn that needs a new producer id and has brought none.
	ErrNeedsID = errors.New("txns: producer epoch exhausted, and the request has no new producer id")
	// ErrNoPartition is the outcome of a Marker for a partition that certainly does not exist.
	ErrNoPartition = errors.New("txns: the partition does not exist")
)
