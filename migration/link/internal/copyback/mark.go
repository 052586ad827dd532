package copyback

// How each record reaches the source exactly once.
//
// All brokers write with one idempotent producer ID, and a partition's sequence numbers count its copied records. So the source accepts
// one batch at each sequence number, whichever leader sends it. No transaction is needed, whose aborted attempts would be duplicates for
// read_uncommitted consumers.
//
// A sequence number does not identify an offset in this cluster, because replicas compact and delete independently. So a partition has a
// mark, and its leader repeats these steps:
//
//  1. Read the source's new batches. If one of them is pending, verify it, and advance the mark (verify.go).
//  2. Build the next batch, and add its range of offsets to the pending ones (records.go).
//  3. Store the mark, on the condition that no other leader has changed it (store.go).
//  4. Produce the batch (sender.go).
//
// A former leader that is delayed after step 3 can only write a batch that is pending, or one whose sequence number is used. If the source
// has expired the producer's state just then, it accepts the latter, and step 1 reports the duplicate.

import (
	"cmp"
	"encoding/binary"
	"hash/crc64"
	"math"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/migration/link/internal/offsetmap"
)

// Mark is the progress of a partition. Fields may be added but never renamed.
type Mark struct {
	Next    int64  `json:"next"`              // the source has the committed records below this offset of this cluster
	At      int64  `json:"at"`                // they end at this offset of the source
	Records int64  `json:"records,omitempty"` // their number
	First   *int64 `json:"first,omitempty"`   // the source's offset of the first of them; release 0.8.0 omits it
	// Carried lists the transactions that spanned the switch, whose first parts the source has aborted.
	Carried []copying.OpenTransaction `json:"carried,omitempty"`
	Pending []pendingBatch            `json:"pending,omitempty"` // the source may receive one of them next
	Offsets map[int64]int64           `json:"offsets,omitempty"` // earlier values of Next and At; only release 0.8.0 adds to them

	// Release 0.8.0 omits the other fields.
	Topic string                 `json:"topic,omitempty"` // this cluster's topic ID
	Epoch kafkaproto.LeaderEpoch `json:"epoch,omitempty"` // of the last leader whose log is known to have the records below Next
	Map   offsetmap.Map          `json:"map,omitempty"`
	Own   Ranges                 `json:"own,omitempty"`
	// Skipped counts the offsets that this cluster had deleted before their turn. All are below SkippedTo.
	Skipped   int64 `json:"skipped,omitempty"`
	SkippedTo int64 `json:"skipped_to,omitempty"`
	Restamped int64 `json:"restamped,omitempty"` // the number of records whose timestamps the source has replaced

	// Release 0.9.0 omits these.
	Lost     bool  `json:"lost,omitempty"`      // the source has stored a copy below At, so it lacks earlier records
	MaxBytes int64 `json:"max_bytes,omitempty"` // the max.message.bytes that the source needs for a pending batch, which it has rejected
}

type pendingBatch struct {
	Next    int64                  `json:"next"`
	Records int32                  `json:"records"`
	Digest  uint64                 `json:"digest"`
	Epoch   kafkaproto.LeaderEpoch `json:"epoch,omitempty"` // of the leader that has read it
}

func (m *Mark) sequence() int32 { return int32(m.Records & math.MaxInt32) }

// FirstCopy returns the source's offset of the first copied record. Without First, it assumes that no late write lies between the copies.
func (m *Mark) FirstCopy() int64 {
	if m.First != nil {
		return *m.First
	}
	return m.At - m.Records
}

// Position returns an offset of the source, below which it has no copy of a record that is at or above an offset of this cluster.
func (m *Mark) Position(local int64) (at int64) {
	for next, there := range m.Offsets {
		if next <= local {
			at = max(at, there)
		}
	}
	if len(m.Map) == 0 {
		return at
	}
	point, _, _ := m.Map.Locate(local)
	return max(at, point.Copy)
}

// adopted returns a copy of a new mark, or of one that release 0.8.0 has stored, with the fields that those lack.
func (m Mark) adopted(topic kafkaproto.TopicID, epoch kafkaproto.LeaderEpoch) *Mark {
	m.Topic = topic.String()
	m.Epoch = epoch
	m.Map = offsetmap.Map{{Local: m.Next}}
	if m.Records > 0 {
		m.Map[0].Copy = m.At
	}
	m.Pending = slices.Clone(m.Pending)
	for i := range m.Pending {
		m.Pending[i].Epoch = epoch
	}
	return &m
}

// ForTopic returns the mark for a topic that has replaced its own in this cluster, while the source has kept its topic.
func (m *Mark) ForTopic(topic kafkaproto.TopicID) *Mark {
	if m.Topic == topic.String() {
		return m
	}
	next := &Mark{At: m.At, Records: m.Records, Own: m.Own, Lost: m.Lost, Topic: topic.String(), Map: offsetmap.Map{{Copy: m.At}}}
	for _, batch := range m.Pending { // the source may have used their sequence numbers
		next.Pending = append(next.Pending, pendingBatch{Records: batch.Records, Digest: batch.Digest})
	}
	return next
}

// advance moves the mark past offsets that have no records to copy.
func (m *Mark) advance(next int64) {
	m.Next = max(m.Next, next)
	m.Map = m.Map.Append(m.Next, m.At, 0)
}

// skip moves the mark to the log start offset.
func (m *Mark) skip(start int64) {
	m.Skipped += start - m.Next
	m.SkippedTo = start
	m.advance(start)
}

// rewind moves the mark back to where an unclean election has truncated the log. The source keeps the lost records.
func (m *Mark) rewind(next int64) {
	m.Next = next
	m.Map = m.Map.Truncate(next)
	m.Offsets = nil
}

// expect adds a pending batch.
func (m *Mark) expect(batch pendingBatch) {
	m.Pending = append(slices.DeleteFunc(m.Pending, func(other pendingBatch) bool {
		return other.Next == batch.Next && other.Records == batch.Records && other.Digest == batch.Digest
	}), batch)
}

// pendingOf returns a pending batch with a number of records, and with a digest unless that is nil. Of several it returns the one that ends
// first, so that no record is omitted.
func (m *Mark) pendingOf(records int64, digest *recordDigest) (found pendingBatch, ok bool) {
	for _, batch := range m.Pending {
		matches := int64(batch.Records) == records && (digest == nil || batch.Digest == uint64(*digest))
		if matches && (!ok || batch.Next < found.Next) {
			found, ok = batch, true
		}
	}
	return found, ok
}

// IsPending reports whether a pending batch has a number of records.
func (m *Mark) IsPending(records int64) bool {
	_, ok := m.pendingOf(records, nil)
	return ok
}

// confirm advances the mark past a batch that the source has at an offset.
func (m *Mark) confirm(batch pendingBatch, at int64) {
	if m.Records == 0 {
		m.First = &at
	}
	m.At = at + int64(batch.Records)
	m.Records += int64(batch.Records)
	m.Next = max(m.Next, batch.Next)
	m.Epoch = batch.Epoch
	m.Pending = nil
	m.MaxBytes = 0
	m.Map = m.Map.Append(m.Next, at, int64(batch.Records))
	m.Own = m.Own.add(at, m.At)
}

// Ranges are sorted ranges of the source's offsets that have only copies, and so no late writes. The ends are exclusive.
type Ranges [][2]int64

// maxOwnRanges limits them. The search for late writes reads the others.
const maxOwnRanges = 16

func (r Ranges) add(from, to int64) Ranges {
	if n := len(r); n > 0 && r[n-1][1] >= from {
		r[n-1][1] = max(r[n-1][1], to)
		return r
	}
	if len(r) >= maxOwnRanges {
		shortest := slices.MinFunc(r, func(a, b [2]int64) int { return cmp.Compare(a[1]-a[0], b[1]-b[0]) })
		r = slices.DeleteFunc(r, func(other [2]int64) bool { return other == shortest })
	}
	return append(r, [2]int64{from, to})
}

// Pass returns the first offset from one on that is in no range.
func (r Ranges) Pass(offset int64) int64 {
	for _, own := range r {
		if own[0] <= offset {
			offset = max(offset, own[1])
		}
	}
	return offset
}

// Others returns the number of offsets in [from, to) that are in no range.
func (r Ranges) Others(from, to int64) int64 {
	count := max(0, to-from)
	for _, own := range r {
		count -= max(0, min(to, own[1])-max(from, own[0]))
	}
	return count
}

// recordDigest is a checksum of the timestamps, keys, values and headers of records, in their order.
type recordDigest uint64

var digestTable = crc64.MakeTable(crc64.ECMA)

func (d *recordDigest) add(r kafkaproto.Record) {
	d.addNumber(int64(r.Timestamp))
	d.addBytes(r.Key)
	d.addBytes(r.Value)
	d.addNumber(int64(len(r.Headers)))
	for _, h := range r.Headers {
		d.addBytes([]byte(h.Key))
		d.addBytes(h.Value)
	}
}

func (d *recordDigest) addNumber(n int64) {
	var text [8]byte
	binary.BigEndian.PutUint64(text[:], uint64(n))
	*d = recordDigest(crc64.Update(uint64(*d), digestTable, text[:]))
}

func (d *recordDigest) addBytes(b []byte) {
	if b == nil {
		d.addNumber(-1)
		return
	}
	d.addNumber(int64(len(b)))
	*d = recordDigest(crc64.Update(uint64(*d), digestTable, b))
}
