package diskless

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/timeline"
)

// objectHeader starts each WAL object. The last byte is the format version.
const objectHeader = "SBUSDWL1"

// objectID identifies a WAL object. The zero value stands for an upload that has failed.
type objectID struct {
	epoch  uint32
	random [6]byte
}

func (id objectID) name() string {
	return fmt.Sprintf("%s-%x", epochPrefix(id.epoch), id.random)
}

func epochPrefix(epoch uint32) string { return fmt.Sprintf("%s%010d", timeline.WALFolder, epoch) }

// EpochOf returns the upload epoch in the name of a WAL object, relative to its timeline's root. It returns false for
// any other name.
func EpochOf(name string) (uint32, bool) {
	digits, random, _ := strings.Cut(strings.TrimPrefix(name, timeline.WALFolder), "-")
	epoch, _ := strconv.ParseUint(digits, 10, 32)
	number, _ := strconv.ParseUint(random, 16, 48)
	id := objectID{epoch: uint32(epoch), random: [6]byte(binary.BigEndian.AppendUint64(nil, number)[2:])}
	return id.epoch, id.name() == name
}

// extent is the unit of downloading and caching: a whole WAL object, a range of a tiered or merged object, or one batch of either.
type extent struct {
	wal        objectID
	tiered     string // the name of the object of a range; empty for a whole WAL object
	from, size uint32
	oneBatch   bool
}

func (e extent) name() string {
	if e.tiered != "" {
		return e.tiered
	}
	return e.wal.name()
}

func (e extent) wholeWAL() bool { return e.tiered == "" && !e.oneBatch }

// reference is the decoded body of a reference.
type reference struct {
	in       extent
	position uint32 // of the batch in the extent
	length   uint32
	crc      uint32 // in the batch's header
}

// The kinds of references. Logs hold only the first. The second exists only in fetch responses to gateways.
const (
	kindWAL    = 1
	kindTiered = 2

	commonBytes  = 21 // the kind and five integers
	walBodyBytes = commonBytes + 6
)

// batchExtent returns the extent that has only the referenced batch.
func (r reference) batchExtent() extent {
	return extent{wal: r.in.wal, tiered: r.in.tiered, from: r.in.from + r.position, size: r.length, oneBatch: true}
}

// matches reports whether b is the referenced batch, and intact.
func (r reference) matches(b []byte) bool {
	batch, rest, err := kafkaproto.NextBatch(b)
	return err == nil && len(rest) == 0 && batch.CRC() == r.crc && batch.CheckCRC() == nil
}

func (r reference) appendTo(body []byte) []byte {
	body = append(body, kindWAL)
	for _, n := range [...]uint32{r.position, r.length, r.crc, r.in.size} {
		body = binary.BigEndian.AppendUint32(body, n)
	}
	if r.in.tiered != "" {
		body[0] = kindTiered
		return append(binary.BigEndian.AppendUint32(body, r.in.from), r.in.tiered...)
	}
	return append(binary.BigEndian.AppendUint32(body, r.in.wal.epoch), r.in.wal.random[:]...)
}

var errReference = kafkaproto.ErrKafkaStorageError.With("a reference to diskless records is corrupt, or from a newer release")

// decode returns the body of a batch that is a reference.
func decode(b kafkaproto.Batch) (reference, error) {
	body := b.RecordBytes()
	if len(body) <= commonBytes {
		return reference{}, errReference
	}
	integer := func(i int) uint32 { return binary.BigEndian.Uint32(body[1+4*i:]) }
	r := reference{position: integer(0), length: integer(1), crc: integer(2), in: extent{size: integer(3)}}
	switch {
	case r.length < kafkaproto.BatchHeaderLen || uint64(r.position)+uint64(r.length) > uint64(r.in.size):
		return reference{}, errReference
	case body[0] == kindWAL && len(body) == walBodyBytes:
		r.in.wal = objectID{epoch: integer(4), random: [6]byte(body[commonBytes:])}
	case body[0] == kindTiered:
		r.in.from = integer(4)
		r.in.tiered = string(body[commonBytes:])
	default:
		return reference{}, errReference
	}
	return r, nil
}

// referencesTo returns references to batches that lie at a position of an extent. Control batches stay inline, because
// the log reads their records.
func referencesTo(batches []byte, in extent, position int) []byte {
	out := make([]byte, 0, kafkaproto.BatchHeaderLen+walBodyBytes)
	var body [walBodyBytes]byte
	for b := range kafkaproto.Batches(batches) {
		if b.IsControl() {
			out = append(out, b...)
		} else {
			r := reference{in: in, position: uint32(position), length: uint32(len(b)), crc: b.CRC()}
			out = kafkaproto.AppendReference(out, b, r.appendTo(body[:0]))
		}
		position += len(b)
	}
	return out
}

// TieredReferences returns references to batches that were read at a position of a tiered object, so that a gateway can
// download them itself. name is relative to the timeline's root.
func TieredReferences(batches []byte, name string, position int64) []byte {
	return referencesTo(batches, extent{tiered: name, from: uint32(position), size: uint32(len(batches))}, 0)
}

// HasReference reports whether one of the batches is a reference.
func HasReference(batches []byte) bool {
	for b := range kafkaproto.Batches(batches) {
		if b.IsReference() {
			return true
		}
	}
	return false
}

// RecordBytes returns the size of the batches once their references are resolved.
func RecordBytes(batches []byte) (n int) {
	for b := range kafkaproto.Batches(batches) {
		n += len(b)
		if !b.IsReference() {
			continue
		}
		if r, err := decode(b); err == nil { // resolving reports the error
			n += int(r.length) - len(b)
		}
	}
	return n
}
