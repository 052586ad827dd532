package groups

// What bounds a machine beside Options. None of these is Kafka's.
const (
	// longestString is what fits into a string of a record.
	longestString = 1<<15 - 1
	// maxTombstones is how many one step of the expiry writes. The next step follows at once.
	maxTombstones = 5_000
	// defaultBatchBytes stands for Options.MaxBatchBytes if that is not set: a little less than Kafka's message.max.bytes.
	defaultBatchBytes = 1_000_000
)
