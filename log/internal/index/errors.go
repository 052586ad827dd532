package index

import (
	"errors"
	"fmt"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// ErrLost means that the index is unusable and must be rebuilt.
var ErrLost = errors.New("the index is corrupt")

func readError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("read the index: %w", err)
}

// IsCorruption reports whether an error shows that the index has wrong bytes, and not merely that the disk is unavailable.
func IsCorruption(err error) bool {
	return (errors.Is(err, pebbledb.ErrCorrupt) && !diskio.IsDisk(err)) || errors.Is(err, indexkey.ErrMalformed) || errors.Is(err, stored.ErrMalformedState)
}

// ErrRetry means that a call has met corruption which is now repaired. The next call succeeds.
var ErrRetry = pebbledb.ErrRetry

// IsBadSector reports whether a read of the index has failed on an unreadable part of the disk.
func IsBadSector(err error) bool { return pebbledb.IsBadSector(err) }

const maxRepairRetries = 10

// RetryRepaired repeats an operation that has met corruption which is now repaired. It is for callers whose errors fail the engine.
func RetryRepaired(operation func() error) error {
	for retries := 0; ; retries++ {
		err := operation()
		if retries == maxRepairRetries || !errors.Is(err, pebbledb.ErrRetry) {
			return err
		}
	}
}
