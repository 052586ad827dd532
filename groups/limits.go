package groups

// Fixed limits of a machine, in addition to Options. They do not correspond to Kafka properties.
const (
	// maxStringBytes is the maximum length of a string in a record.
	maxStringBytes = 1<<15 - 1
	// maxTombstones is the maximum number of tombstones that one step of offset expiration writes. The next step
	// follows immediately.
	maxTombstones = 5_000
	// defaultBatchBytes applies if Options.MaxBatchBytes is not set. It is slightly less than Kafka's default
	// message.max.bytes.
	defaultBatchBytes = 1_000_000
)
