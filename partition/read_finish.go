package partition

import "github.com/streambus/streambus/log"

// ResponseLimits apply to all results of one response.
type ResponseLimits struct {
	MaxBytes    int
	MinOneBatch bool // the first batch is kept even if it is larger than MaxBytes
	// MaxHeld limits the memory for unpacked batches.
	MaxHeld int
	// Charge, unless nil, is called with the memory that a result has taken. It returns the new MaxHeld, which other responses may have lowered.
	Charge func(bytes int) (maxHeld int)
}

// Finish makes the results of one response ready to be sent, and may wait for the disk. Partition.Read only locates records, because a
// waiting fetch repeats it. Finish verifies them, and gives consumers the batches that the producers have sent. Sizes were estimates so far,
// so it applies the limits again. A result with corrupt or unreadable records becomes a FailedRead.
//
// It returns the memory that the results hold.
func Finish(limits ResponseLimits, results ...*ReadResult) (held int) {
	readFromDisk(results)
	bytes, unpacked := 0, false
	for _, r := range results {
		var err error
		switch {
		case r.NeedsUnpack():
			var n int
			n, err = r.unpack(min(r.maxBytes, limits.MaxBytes-bytes), limits.MaxHeld-held, limits.MinOneBatch && bytes == 0)
			held += n
			unpacked = true
			if limits.Charge != nil {
				limits.MaxHeld = limits.Charge(n)
			}
		case r.Read != nil:
			_, err = r.Read.Spans()
		}
		if err != nil {
			r.Read.Release()
			*r = FailedRead(storageError(err))
		}
		if r.Read == nil || r.Read.Bytes == 0 {
			continue
		}
		if unpacked && bytes > 0 && bytes+r.RecordBytes() > limits.MaxBytes {
			r.discard()
		}
		bytes += r.RecordBytes()
	}
	return held
}

// WaitsForDisk reports whether Finish may have to read the result from the disk.
func (r *ReadResult) WaitsForDisk() bool { return r.Read != nil && r.Read.NeedsVerification() }

// readFromDisk handles the results together, because they may share files. Those that will be unpacked are verified as they are copied.
func readFromDisk(results []*ReadResult) {
	var toSend, toCopy []*log.Read
	for _, r := range results {
		switch {
		case !r.WaitsForDisk():
		case r.NeedsUnpack():
			toCopy = append(toCopy, r.Read)
		default:
			toSend = append(toSend, r.Read)
		}
	}
	log.LoadReads(toCopy...)
	log.VerifyReads(toSend...)
}
