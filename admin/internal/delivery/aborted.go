package delivery

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Aborted finds the batches of aborted transactions without reading their records, which may be unreadable. By producer id, it has the first
// offsets of the transactions whose markers are still to come, in ascending order.
type Aborted map[int64][]int64

// AbortedIn returns the aborted transactions of a response. A broker lists them only under read_committed.
func AbortedIn(part *kmsg.FetchResponseTopicPartition) Aborted {
	a := Aborted{}
	for _, txn := range part.AbortedTransactions {
		a[txn.ProducerID] = append(a[txn.ProducerID], txn.FirstOffset)
	}
	for _, offsets := range a {
		slices.Sort(offsets)
	}
	return a
}

// Next reports whether a batch belongs to an aborted transaction. It must get all batches of the response, in order.
func (a Aborted) Next(batch []byte) bool {
	if len(a) == 0 {
		return false
	}
	header, ok := readHeader(batch)
	starts := a[header.ProducerID]
	if !ok || header.Attributes&transactionalBit == 0 || len(starts) == 0 || header.FirstOffset < starts[0] {
		return false
	}
	if header.Attributes&controlBit != 0 && isAbortMarker(header.Records) {
		a[header.ProducerID] = starts[1:]
	}
	return true
}

// isAbortMarker reads the record of a control batch, which is never compressed. Its key is a version and a type.
func isAbortMarker(records []byte) bool {
	var marker kmsg.Record
	err := marker.ReadFrom(records)
	return err == nil && len(marker.Key) >= 4 && binary.BigEndian.Uint16(marker.Key[2:]) == uint16(kmsg.ControlRecordKeyTypeAbort)
}
