package compaction

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/producer"
)

// Map maps each key in the dirty part of a log to the offset of its last record (Kafka's SkimpyOffsetMap). The
// package comment describes its use.
//
// It stores a 128-bit hash instead of the key, so a collision would lose a record. The hash depends on a secret salt,
// which prevents clients from constructing collisions.
type Map struct {
	slots []cleanSlot
	used  int
	limit int // maximum of used

	mac   cipher.AEAD
	nonce [12]byte
	hash  [16]byte

	from   kafkaproto.Offset // first offset of the dirty part
	latest kafkaproto.Offset // last offset that is in the map
	order  cleanOrder
	txns   cleanTxns

	// OmitUnreadable makes add check each batch beforehand, which decompresses it twice. A key from the readable beginning of an
	// unreadable batch would remove the last value that consumers can read.
	OmitUnreadable bool
}

// cleanSlot holds a key's hash and the offset after its last record, which is 0 in an empty slot.
type cleanSlot struct {
	high, low uint64
	next      kafkaproto.Offset
}

const (
	SlotBytes = 24
	// cleanMapLoad is the maximum load factor, like log.cleaner.io.buffer.load.factor.
	cleanMapLoad = 0.9
)

// NewMap returns a map of the given size. It can be reused for successive passes.
func NewMap(bytes int) *Map {
	n := max(bytes/SlotBytes, 2)
	return &Map{slots: make([]cleanSlot, n), limit: int(float64(n) * cleanMapLoad)}
}

// Begin resets the map for the dirty part that starts at from. The salt must be random and secret. aborted must be
// sorted by First, and must include the aborted transactions that end at or above from and start below the first
// uncleanable offset, unless ExpectAborted adds them later.
func (m *Map) Begin(from kafkaproto.Offset, salt [16]byte, aborted []producer.AbortedTxn) error {
	block, err := aes.NewCipher(salt[:])
	if err != nil {
		return err
	}
	// GCM computes a tag for data that it authenticates but does not encrypt. This tag is a keyed universal hash: two different keys of
	// n blocks of 16 bytes have the same tag with a probability of n in 2^128, however they were chosen. It is faster than MD5.
	if m.mac, err = cipher.NewGCM(block); err != nil {
		return err
	}
	if m.used > 0 {
		clear(m.slots)
	}
	m.used, m.from, m.latest, m.order = 0, from, from-1, cleanOrder{}
	m.txns.start(aborted)
	return nil
}

// ExpectAborted adds aborted transactions, before their first batch. They are sorted by First, and begin after the earlier ones.
func (m *Map) ExpectAborted(txns []producer.AbortedTxn) {
	m.txns.upcoming = append(m.txns.upcoming, txns...)
}

// Add adds the next batch of the dirty part. full reports that one of its records did not fit. The pass then ends
// before that record, which may be in the middle of the batch, and the next pass starts there. After an error the map
// must not be used.
func (m *Map) Add(b kafkaproto.Batch) (full bool, err error) {
	if err := m.order.check(b); err != nil {
		return false, err
	}
	switch {
	case b.IsControl():
		_, err = m.txns.addMarker(b)
	case m.txns.addData(b) || b.LastOffset() < m.from:
	case m.OmitUnreadable && b.Unreadable():
	default:
		full, err = m.addRecords(b)
	}
	if err != nil {
		return false, brokenBatch(b, err)
	}
	if !full {
		m.SkipTo(b.NextOffset())
	}
	return full, nil
}

// addRecords adds the records of a batch, up to the first that does not fit.
func (m *Map) addRecords(b kafkaproto.Batch) (full bool, err error) {
	deltas := deltaOrder{last: b.LastOffsetDelta(), prev: -1}
	err = kafkaproto.RecordsWithoutHeaders(b, func(r kafkaproto.Record) error {
		if err := deltas.check(r.OffsetDelta); err != nil {
			return err
		}
		if !full && r.Key != nil && r.Offset >= m.from && !m.put(r.Key, r.Offset) {
			full = true
			m.SkipTo(r.Offset)
		}
		return nil
	})
	return full, err
}

// SkipTo records that there are no further records below next.
func (m *Map) SkipTo(next kafkaproto.Offset) { m.latest = max(m.latest, next-1) }

// upTo returns the end of the pass. The map has all keys from the first dirty offset up to, but not including, this
// offset.
func (m *Map) upTo() kafkaproto.Offset { return m.latest + 1 }

// load returns how full the map is, from 0 to 1.
func (m *Map) load() float64 { return float64(m.used) / float64(m.limit) }

// put stores the offset of a key. It returns false if the key is new and the map is full.
func (m *Map) put(key []byte, o kafkaproto.Offset) bool {
	s, high, low := m.find(key)
	if s.next == 0 {
		if m.used == m.limit {
			return false
		}
		m.used++
		s.high, s.low = high, low
	}
	s.next = o + 1
	return true
}

// last returns the last offset of a key, -1 if the dirty part does not have the key.
func (m *Map) last(key []byte) kafkaproto.Offset {
	s, _, _ := m.find(key)
	return s.next - 1
}

// find returns the key's slot, or the empty slot where it belongs. Some slots are always empty, so the loop ends.
func (m *Map) find(key []byte) (s *cleanSlot, high, low uint64) {
	hash := m.mac.Seal(m.hash[:0], m.nonce[:], nil, key)
	high, low = binary.LittleEndian.Uint64(hash), binary.LittleEndian.Uint64(hash[8:])
	at, _ := bits.Mul64(high, uint64(len(m.slots)))
	for i := int(at); ; {
		s = &m.slots[i]
		if s.next == 0 || s.high == high && s.low == low {
			return s, high, low
		}
		if i++; i == len(m.slots) {
			i = 0
		}
	}
}

var (
	errBatchLength = errors.New("trailing bytes after the batch")
	errBatchOrder  = errors.New("the batch does not follow the one before")
	errBatchRange  = errors.New("invalid batch offsets")
	errBatchCount  = errors.New("invalid record count in batch")
	errRecordOrder = errors.New("the offsets of the records are not in order")
)

// cleanOrder checks that batches are intact and that their offsets rise.
type cleanOrder struct{ next kafkaproto.Offset }

// check checks everything but the records.
func (o *cleanOrder) check(b kafkaproto.Batch) error {
	one, rest, err := kafkaproto.NextBatch(b)
	if err != nil {
		return fmt.Errorf("%w: cannot compact the batch after offset %d: %w", format.ErrCorrupt, o.next-1, err)
	}
	if len(rest) > 0 {
		return brokenBatch(one, errBatchLength)
	}
	if err := b.CheckCRC(); err != nil {
		return brokenBatch(b, err)
	}
	base, delta, count := b.BaseOffset(), b.LastOffsetDelta(), b.NumRecords()
	switch {
	case base < 0 || delta < 0 || base >= math.MaxInt64-kafkaproto.Offset(delta):
		return brokenBatch(b, errBatchRange)
	case count < 0 || int64(count) > int64(delta)+1 || b.IsControl() && count > 1 || count == 0 && len(b) > kafkaproto.BatchHeaderLen:
		return brokenBatch(b, errBatchCount)
	case base < o.next:
		return brokenBatch(b, errBatchOrder)
	}
	o.next = b.NextOffset()
	return nil
}

// deltaOrder checks that the offsets of a batch's records rise and lie within the batch.
type deltaOrder struct{ prev, last int32 }

func (d *deltaOrder) check(delta int32) error {
	if delta <= d.prev || delta > d.last {
		return errRecordOrder
	}
	d.prev = delta
	return nil
}

// brokenBatch returns the error for a corrupt batch that cannot be cleaned.
func brokenBatch(b kafkaproto.Batch, err error) error {
	return fmt.Errorf("%w: the batch at offset %d can't be cleaned: %w", format.ErrCorrupt, b.BaseOffset(), err)
}
