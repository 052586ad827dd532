package disk

import "time"

// The cloud disk is like a gp3 volume. It has no volatile cache, so a completed write is durable and a flush is free.
const (
	// CloudBytesPerSecond is the bandwidth that its reads and writes share.
	CloudBytesPerSecond = 125_000_000
	cloudIOPS           = 3000
	cloudLatency        = time.Millisecond
	// maxOperationBytes is the size above which a request counts as several operations.
	maxOperationBytes = 256 << 10
)

// queue is the timing of the cloud disk. Reads and writes start in arrival order, as fast as both limits allow and without burst credit.
// Their latencies overlap, so they also complete in that order.
type queue struct {
	free time.Time // when the next operation may start
}

// admit returns when an operation completes.
func (q *queue) admit(now time.Time, bytes int) time.Time {
	start := now
	if q.free.After(now) {
		start = q.free
	}
	transfer := time.Duration(bytes) * time.Second / CloudBytesPerSecond
	q.free = start.Add(max(transfer, time.Second/cloudIOPS))
	return start.Add(transfer + cloudLatency)
}
