package iceberg

import "context"

const (
	// maxRounds bounds the connections to each other broker, and the table metadata that is in use at once.
	maxRounds = 8
	// maxStatusCalls keeps clients from using up the connections between nodes.
	maxStatusCalls = 32

	maxWorkers = 8
	// A broker has a second worker only if both get minWorkerBytes.
	minWorkerBytes = 128 << 20
	maxWorkerBytes = 256 << 20
)

// limits keep a broker's tables within their share of memory, and within half of the processors.
type limits struct {
	rounds      semaphore
	statusCalls semaphore
	workers     semaphore // held to translate records or to merge files
	workerBytes int64
}

func newLimits(memoryBytes int64, processors int) limits {
	workers := max(min(int64(processors/2), memoryBytes/minWorkerBytes, maxWorkers), 1)
	return limits{
		rounds: make(semaphore, maxRounds), statusCalls: make(semaphore, maxStatusCalls),
		workers: make(semaphore, workers), workerBytes: min(memoryBytes/workers, maxWorkerBytes),
	}
}

func (l limits) translatorBytes() int64 { return l.workerBytes / 2 }
func (l limits) decompressedBytes() int { return int(l.workerBytes / 8) }
func (l limits) mergedFileBytes() int64 { return l.workerBytes / 4 }

// semaphore admits its waiters in order.
type semaphore chan struct{}

func (s semaphore) acquire(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s semaphore) release() { <-s }
