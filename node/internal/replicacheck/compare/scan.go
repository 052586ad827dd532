package compare

import (
	"encoding/binary"
	"errors"

	"github.com/zeebo/xxh3"

	"github.com/streambus/streambus/kafkaproto"
)

// Limits of a Page. It ends with the batch that reaches maxPageBytes.
const (
	maxPageBytes   = 4 << 20
	maxPageRecords = 32 << 10
)

// Query requests a summary of a replica's offsets from From up to, but not including, To.
type Query struct {
	From kafkaproto.Offset `json:"from"`
	To   kafkaproto.Offset `json:"to"`
	// Records selects fingerprints instead of a checksum.
	Records bool `json:"records,omitempty"`
	// Logical leaves out the records that compaction may always remove: markers, aborted records and records without a key.
	Logical bool `json:"logical,omitempty"`
	// Seed is random, so that no producer can construct records with equal hashes.
	Seed uint64 `json:"seed"`
}

// Page is a replica's response to a Query.
type Page struct {
	// Start is the local log start offset after the read. The page does not cover lower offsets.
	Start kafkaproto.Offset `json:"start"`
	// Next is where the page ends: Query.To, or lower if the page is full.
	Next     kafkaproto.Offset `json:"next"`
	Checksum uint64            `json:"checksum"`
	Bytes    int64             `json:"bytes"`
	// Compacted is set if there is evidence that the partition is or was compacted.
	Compacted bool `json:"compacted,omitempty"`
	// Fingerprints has fingerprintBytes for each record, in offset order.
	Fingerprints []byte `json:"-"`
}

// fingerprint identifies a record. It is encoded as three little-endian words.
type fingerprint struct {
	offset  kafkaproto.Offset
	key     uint64
	content uint64 // bit 0 is set for a tombstone, bit 1 for a transaction marker
}

const fingerprintBytes = 24

func (f fingerprint) isTombstone() bool { return f.content&1 != 0 }

func (f fingerprint) appendTo(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(f.offset))
	dst = binary.LittleEndian.AppendUint64(dst, f.key)
	return binary.LittleEndian.AppendUint64(dst, f.content)
}

func decodeFingerprint(b []byte) fingerprint {
	return fingerprint{kafkaproto.Offset(binary.LittleEndian.Uint64(b)), binary.LittleEndian.Uint64(b[8:]), binary.LittleEndian.Uint64(b[16:])}
}

// Scanner builds the Page for a Query from a replica's batches.
type Scanner struct {
	query Query
	page  Page
}

// NewScanner returns a Scanner that stores the fingerprints in the memory of buffer, which may be nil.
func NewScanner(q Query, buffer []byte) *Scanner {
	return &Scanner{q, Page{Next: q.To, Checksum: q.Seed, Fingerprints: buffer[:0]}}
}

// Page returns the result. The caller sets Start.
func (s *Scanner) Page() Page { return s.page }

var errPageFull = errors.New("page is full")

// Add adds the next batch, whose CRC the caller has verified. aborted matters only for a logical query. Add returns false once the page
// is complete.
func (s *Scanner) Add(b kafkaproto.Batch, aborted bool) (more bool, err error) {
	if b.BaseOffset() >= s.query.To {
		return false, nil
	}
	s.page.Bytes += int64(len(b))
	if b.HasDeleteHorizon() || b.NumRecords() <= b.LastOffsetDelta() {
		s.page.Compacted = true
	}
	switch {
	case s.query.Logical && (aborted || b.IsControl() || b.NumRecords() == 0):
	case s.query.Records:
		err = s.addRecords(b)
	default:
		s.page.Checksum = xxh3.HashSeed(b[:kafkaproto.BatchHeaderLen], s.page.Checksum) // the header has the CRC of the records
	}
	switch {
	case err == errPageFull:
		return false, nil
	case err != nil:
		return false, err
	case s.page.Bytes >= maxPageBytes:
		s.page.Next = min(b.NextOffset(), s.query.To)
	}
	return b.NextOffset() < s.page.Next, nil
}

// addRecords hashes the fields of each record that a consumer can see, and its producer. Compaction changes the rest of
// the encoding.
func (s *Scanner) addRecords(b kafkaproto.Batch) error {
	q := &s.query
	producer := mix(uint64(b.ProducerID()), uint64(b.ProducerEpoch())<<2|bit(b.IsControl())<<1|bit(b.IsTransactional()))
	return recordsOf(b, func(r kafkaproto.Record) error {
		if r.Offset < q.From || r.Offset >= q.To || q.Logical && r.Key == nil {
			return nil
		}
		if len(s.page.Fingerprints) == maxPageRecords*fingerprintBytes {
			s.page.Next = r.Offset
			return errPageFull
		}
		key := s.hash(r.Key)
		content := mix(mix(mix(producer, key), uint64(r.Timestamp)), s.hash(r.Value))
		for _, h := range r.Headers {
			content = mix(mix(content, xxh3.HashStringSeed(h.Key, q.Seed)), s.hash(h.Value))
		}
		s.page.Fingerprints = fingerprint{r.Offset, key, content<<2 | bit(b.IsControl())<<1 | bit(r.Value == nil)}.appendTo(s.page.Fingerprints)
		return nil
	})
}

// recordsOf is kafkaproto.Records, except that a diskless reference yields its checksum as the value at each of its offsets. Replicas
// with equal references serve equal records, so the comparison does not read the object store. The same goes for an unreadable batch,
// after the records that can be read.
func recordsOf(b kafkaproto.Batch, visit func(kafkaproto.Record) error) error {
	next := b.BaseOffset()
	if !b.IsReference() {
		err := kafkaproto.Records(b, func(r kafkaproto.Record) error {
			next = r.Offset + 1
			return visit(r)
		})
		if !errors.Is(err, kafkaproto.ErrInvalidRecord) || !b.Unreadable() {
			return err
		}
	}
	checksum := binary.BigEndian.AppendUint32(nil, b.CRC())
	for offset := next; offset < b.NextOffset(); offset++ {
		key := binary.BigEndian.AppendUint64(nil, uint64(offset)) // unique, so that a logical query omits none
		if err := visit(kafkaproto.Record{Offset: offset, Key: key, Value: checksum}); err != nil {
			return err
		}
	}
	return nil
}

// hash distinguishes null from empty.
func (s *Scanner) hash(b []byte) uint64 {
	if b == nil {
		return 0
	}
	return xxh3.HashSeed(b, s.query.Seed)
}

// mix is a bijection in each argument, so a change of one input always changes the result.
func mix(a, b uint64) uint64 {
	a *= 0x9e3779b97f4a7c15
	return (a ^ a>>32) + b
}

func bit(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}
