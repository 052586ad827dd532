package kafkaproto

import "runtime"

// Decompression is budgeted here, so that no caller can bypass the limit. An operation that stays within maxScratch bytes never waits.
// A larger one needs a medium slot, and above mediumBytes also the only large slot. Slots are always taken in that order.
const mediumBytes = maxZstdStream

// The slots are global because all nodes of a process share its heap. Produce requests use at most one per processor.
var (
	mediumSlots = make(chan struct{}, runtime.GOMAXPROCS(0)+2)
	largeSlot   = make(chan struct{}, 1)
)

// workspace is the share of the decompression budget that one operation holds. The zero value holds nothing.
type workspace struct {
	medium, large bool
	// maxBuffer limits a zstd frame that cannot be streamed. Zero means no limit besides that of the batch.
	maxBuffer int
	// strict rejects extensions of a codec's format that Kafka's clients cannot read. Stored batches may have them.
	strict bool
}

// reserve waits until the operation may hold a buffer of n bytes.
func (w *workspace) reserve(n int) {
	if n > maxScratch && !w.medium {
		mediumSlots <- struct{}{}
		w.medium = true
	}
	if n > mediumBytes && !w.large {
		largeSlot <- struct{}{}
		w.large = true
	}
}

func (w *workspace) release() {
	if w.large {
		<-largeSlot
	}
	if w.medium {
		<-mediumSlots
	}
	*w = workspace{}
}

// inMemoryLimit is the decompressed size up to which a request may make the broker hold a whole batch in memory.
func inMemoryLimit(compressed int) int { return min(16*max(compressed, 1<<20), MaxDecompressed) }
