package tier

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"math"
	"sort"

	"github.com/streambus/streambus/kafkaproto"
)

// Incarnation distinguishes clusters that might write below the same prefix. It is derived from the cluster ID.
type Incarnation [16]byte

func (i Incarnation) String() string { return hex.EncodeToString(i[:]) }

const (
	objectMagic = "SBUSOBJ1"
	footerMagic = "SBUSFTR1"

	// HeaderSize is the size of an object's header, and so the position of its first batch.
	HeaderSize = 72
	// ChunkSize is the unit of an object's checksums, counted from its first byte. A reader can verify any range that
	// consists of whole chunks.
	ChunkSize = 1 << 20
	// indexStep is the min distance in bytes between two entries of a footer's index.
	indexStep = 64 << 10
	// LongestObject is the max size of an object without its footer. It is far above the target size, which a single
	// batch may exceed.
	LongestObject = 1 << 30
	// LongestFooter is the max size of a footer. The footer for 64 MiB of records has about 25 KB, plus 46 bytes for
	// each producer.
	LongestFooter = 64 << 20
)

// ErrTooLarge reports that a size limit of the formats is exceeded.
var ErrTooLarge = errors.New("too large")

// Header is the start of an object. It identifies the object even if the manifest is lost.
type Header struct {
	Log         kafkaproto.TopicPartition
	First, Next kafkaproto.Offset // the offset range [First, Next)
	Incarnation Incarnation
	Epoch       kafkaproto.LeaderEpoch // epoch of the leader that wrote it
}

// Encode returns the encoded header, which has HeaderSize bytes.
func (h *Header) Encode() []byte {
	w := begin(objectMagic, HeaderSize)
	w.u32(uint32(h.Log.Partition))
	w.id(h.Log.Topic)
	putInt(w, h.First)
	putInt(w, h.Next)
	w.id(h.Incarnation)
	w.u32(uint32(h.Epoch))
	w.checksum()
	return w.b
}

// DecodeHeader decodes the first HeaderSize bytes of an object.
func DecodeHeader(b []byte) (Header, error) {
	if len(b) > HeaderSize {
		b = b[:HeaderSize]
	}
	r, err := open(b, objectMagic, "object")
	if err != nil {
		return Header{}, err
	}
	h := Header{Log: kafkaproto.TopicPartition{Partition: kafkaproto.PartitionID(r.u32()), Topic: r.id()}}
	h.First, h.Next, h.Incarnation, h.Epoch = getInt[kafkaproto.Offset](r), getInt[kafkaproto.Offset](r), r.id(), kafkaproto.LeaderEpoch(r.u32())
	return h, r.end("object's header")
}

// EpochStart is the offset at which a leader epoch begins (KIP-101).
type EpochStart struct {
	Epoch kafkaproto.LeaderEpoch
	Start kafkaproto.Offset
}

// IndexEntry is an entry of an object's sparse offset and time index. It points to the start of a batch.
type IndexEntry struct {
	Offset   kafkaproto.Offset    // the batch's base offset
	Position uint32               // byte position in the object
	Latest   kafkaproto.Timestamp // max timestamp up to the next entry, or -1
}

// Aborted is an aborted transaction that has records in an object's range. Its marker may be outside that range. The
// fields are those of log.AbortedTxn.
type Aborted struct {
	Producer                kafkaproto.ProducerID
	First, Last, LastStable kafkaproto.Offset
}

// Producer is the state of a producer at the end of an object, as in Kafka's producer snapshots.
type Producer struct {
	ID               kafkaproto.ProducerID
	Epoch            kafkaproto.ProducerEpoch
	CoordinatorEpoch int32
	LastSequence     int32 // -1 if there is none
	LastOffset       kafkaproto.Offset
	OffsetDelta      int32 // last offset delta of its last batch
	LastTimestamp    kafkaproto.Timestamp
	TxnStart         kafkaproto.Offset // first offset of its open transaction, or -1
}

// Footer is the end of an object. It holds what Kafka stores in separate files beside a remote segment: the offset,
// time and transaction indexes, the leader epochs and the producer snapshot.
type Footer struct {
	First, Next kafkaproto.Offset // as in the header
	End         uint32            // position at which the batches end and the footer starts
	Index       []IndexEntry      // the first entry points to the first batch
	Sums        []uint32          // CRC32C of each chunk up to End; the last chunk may be shorter
	Epochs      []EpochStart      // all leader epochs of the log below Next
	Aborted     []Aborted         // sorted by First
	Producers   []Producer
	Padding     int // number of zero bytes after the tables; see Builder.FinishAs
}

// Encoded sizes of a footer's fixed part and of the entries in its tables.
const (
	footerFixed  = len(footerMagic) + 4 + 20 + 5*4 + 8
	indexSize    = 20
	epochSize    = 12
	abortedSize  = 32
	producerSize = 46
)

func (f *Footer) size() int {
	return footerFixed + len(f.Index)*indexSize + len(f.Sums)*4 + len(f.Epochs)*epochSize + len(f.Aborted)*abortedSize + len(f.Producers)*producerSize + f.Padding
}

// Encode returns the encoded footer. Its last 8 bytes are its length and its checksum.
func (f *Footer) Encode() ([]byte, error) {
	size := f.size()
	if size > LongestFooter {
		return nil, fmt.Errorf("%w: a footer of %d bytes (%d aborted transactions, %d producers) exceeds the maximum of %d bytes", ErrTooLarge, size, len(f.Aborted), len(f.Producers), LongestFooter)
	}
	w := begin(footerMagic, size)
	putInt(w, f.First)
	putInt(w, f.Next)
	w.u32(f.End)
	for _, n := range []int{len(f.Index), len(f.Sums), len(f.Epochs), len(f.Aborted), len(f.Producers)} {
		w.count(n)
	}
	for _, e := range f.Index {
		putInt(w, e.Offset)
		w.u32(e.Position)
		putInt(w, e.Latest)
	}
	for _, s := range f.Sums {
		w.u32(s)
	}
	writeEpochs(w, f.Epochs)
	for _, a := range f.Aborted {
		putInt(w, a.Producer)
		putInt(w, a.First)
		putInt(w, a.Last)
		putInt(w, a.LastStable)
	}
	for _, p := range f.Producers {
		putInt(w, p.ID)
		w.u16(uint16(p.Epoch))
		w.u32(uint32(p.CoordinatorEpoch))
		w.u32(uint32(p.LastSequence))
		putInt(w, p.LastOffset)
		w.u32(uint32(p.OffsetDelta))
		putInt(w, p.LastTimestamp)
		putInt(w, p.TxnStart)
	}
	w.b = append(w.b, make([]byte, f.Padding)...)
	w.u32(uint32(size))
	w.checksum()
	return w.b, nil
}

// FooterEnd is the number of bytes that FooterSize needs from the end of an object.
const FooterEnd = 8

// FooterSize returns the size of an object's footer, given at least its last FooterEnd bytes. It serves callers that
// have no manifest entry.
func FooterSize(last []byte) (int, error) {
	if len(last) < FooterEnd {
		return 0, fmt.Errorf("%w: invalid object size of %d bytes", ErrCorrupt, len(last))
	}
	n := int(binary.BigEndian.Uint32(last[len(last)-FooterEnd:]))
	if n < footerFixed || n > LongestFooter {
		return 0, fmt.Errorf("%w: invalid footer size of %d bytes", ErrCorrupt, n)
	}
	return n, nil
}

// DecodeFooter decodes and validates a complete footer. Its time and memory are proportional to len(b).
func DecodeFooter(b []byte) (*Footer, error) {
	if n, err := FooterSize(b); err != nil || n != len(b) {
		return nil, fmt.Errorf("%w: footer length mismatch", ErrCorrupt)
	}
	r, err := open(b, footerMagic, "footer")
	if err != nil {
		return nil, err
	}
	f := &Footer{First: getInt[kafkaproto.Offset](r), Next: getInt[kafkaproto.Offset](r), End: r.u32()}
	counts := [5]int{}
	for i, size := range []int{indexSize, 4, epochSize, abortedSize, producerSize} {
		counts[i] = r.count(size)
	}
	tables := counts[0]*indexSize + counts[1]*4 + counts[2]*epochSize + counts[3]*abortedSize + counts[4]*producerSize
	if f.Padding = len(r.b) - tables - 4; r.short || f.Padding < 0 || bytes.Count(r.b[tables:len(r.b)-4], []byte{0}) != f.Padding {
		return nil, fmt.Errorf("%w: the footer's tables do not match its length", ErrCorrupt)
	}
	f.Index = make([]IndexEntry, counts[0])
	for i := range f.Index {
		f.Index[i] = IndexEntry{getInt[kafkaproto.Offset](r), r.u32(), getInt[kafkaproto.Timestamp](r)}
	}
	f.Sums = make([]uint32, counts[1])
	for i := range f.Sums {
		f.Sums[i] = r.u32()
	}
	f.Epochs = readEpochs(r, counts[2])
	f.Aborted = make([]Aborted, counts[3])
	for i := range f.Aborted {
		f.Aborted[i] = Aborted{getInt[kafkaproto.ProducerID](r), getInt[kafkaproto.Offset](r), getInt[kafkaproto.Offset](r), getInt[kafkaproto.Offset](r)}
	}
	f.Producers = make([]Producer, counts[4])
	for i := range f.Producers {
		f.Producers[i] = Producer{
			ID: getInt[kafkaproto.ProducerID](r), Epoch: kafkaproto.ProducerEpoch(binary.BigEndian.Uint16(r.take(2))), CoordinatorEpoch: int32(r.u32()),
			LastSequence: int32(r.u32()), LastOffset: getInt[kafkaproto.Offset](r), OffsetDelta: int32(r.u32()),
			LastTimestamp: getInt[kafkaproto.Timestamp](r), TxnStart: getInt[kafkaproto.Offset](r),
		}
	}
	return f, f.validate()
}

// validate rejects a footer that no Builder would write, so that readers can use its tables without further checks.
func (f *Footer) validate() error {
	ok := f.First >= 0 && f.First < f.Next && f.End > HeaderSize && len(f.Index) > 0 && len(f.Sums) == chunks(int64(f.End)) && risingEpochs(f.Epochs)
	for i, e := range f.Index {
		if i == 0 {
			ok = ok && e.Position == HeaderSize
		} else {
			ok = ok && e.Offset > f.Index[i-1].Offset && e.Position > f.Index[i-1].Position
		}
		ok = ok && e.Offset < f.Next && e.Position < f.End
	}
	if !ok {
		return fmt.Errorf("%w: the footer is inconsistent", ErrCorrupt)
	}
	return nil
}

func chunks(bytes int64) int { return int((bytes + ChunkSize - 1) / ChunkSize) }

func writeEpochs(w *writer, epochs []EpochStart) {
	for _, e := range epochs {
		w.u32(uint32(e.Epoch))
		putInt(w, e.Start)
	}
}

func readEpochs(r *reader, n int) []EpochStart {
	out := make([]EpochStart, n)
	for i := range out {
		out[i] = EpochStart{kafkaproto.LeaderEpoch(r.u32()), getInt[kafkaproto.Offset](r)}
	}
	return out
}

func risingEpochs(epochs []EpochStart) bool {
	for i := 1; i < len(epochs); i++ {
		if epochs[i].Epoch <= epochs[i-1].Epoch || epochs[i].Start <= epochs[i-1].Start {
			return false
		}
	}
	return true
}

// Position returns the position from which to scan the object for an offset in its range. The batch with that offset
// starts there, or up to 64 KiB later.
func (f *Footer) Position(o kafkaproto.Offset) uint32 {
	i := sort.Search(len(f.Index), func(i int) bool { return f.Index[i].Offset > o })
	return f.Index[max(i-1, 0)].Position
}

// PartsOfTime yields the start and end positions of each index interval that has a timestamp of at least t. It skips
// intervals that are entirely outside the offsets [from, below).
func (f *Footer) PartsOfTime(t kafkaproto.Timestamp, from, below kafkaproto.Offset) iter.Seq2[uint32, uint32] {
	return func(yield func(uint32, uint32) bool) {
		for i, e := range f.Index {
			end, next := f.End, f.Next
			if i+1 < len(f.Index) {
				end, next = f.Index[i+1].Position, f.Index[i+1].Offset
			}
			if e.Latest >= t && next > from && e.Offset < below && !yield(e.Position, end) {
				return
			}
		}
	}
}

// Check verifies a part of the object against the footer's checksums. The part starts at position from, which must be a
// multiple of ChunkSize, and must end at such a multiple or at End.
func (f *Footer) Check(from uint32, part []byte) error {
	if end := int64(from) + int64(len(part)); from%ChunkSize != 0 || end > int64(f.End) || end%ChunkSize != 0 && end != int64(f.End) {
		return fmt.Errorf("bytes %d to %d of an object are not aligned to chunks", from, end)
	}
	for i := int(from / ChunkSize); len(part) > 0; i++ {
		n := min(len(part), ChunkSize)
		if crc32.Checksum(part[:n], castagnoli) != f.Sums[i] {
			return fmt.Errorf("%w: the CRC of the object's chunk %d does not match", ErrCorrupt, i)
		}
		part = part[n:]
	}
	return nil
}

// Builder computes an object's header and footer in one pass over its batches, before the upload. It does not buffer
// the batches: the upload sends the header, then the same batches directly from the log's files, then the footer.
type Builder struct {
	header Header
	f      Footer
	size   int64
	crc    uint32
	next   kafkaproto.Offset // offset after the last batch
	latest kafkaproto.Timestamp
}

// NewBuilder returns a Builder for the object with that header.
func NewBuilder(h Header) *Builder {
	b := &Builder{header: h, f: Footer{First: h.First, Next: h.Next}, latest: kafkaproto.NoTimestamp}
	b.addBytes(h.Encode())
	return b
}

// Add adds the next complete batch. It does not retain the batch's bytes.
func (b *Builder) Add(batch kafkaproto.Batch) error {
	if b.size+int64(len(batch)) > LongestObject {
		return fmt.Errorf("%w: the object exceeds %d bytes", ErrTooLarge, LongestObject)
	}
	first, next := batch.BaseOffset(), batch.NextOffset()
	n := len(b.f.Index)
	if next <= b.f.First || next > b.f.Next || first < b.next {
		return fmt.Errorf("a batch with offsets %d to %d is out of order or outside the object's range %d to %d", first, next-1, b.f.First, b.f.Next-1)
	}
	if n == 0 || b.size-int64(b.f.Index[n-1].Position) >= indexStep {
		b.f.Index = append(b.f.Index, IndexEntry{Offset: first, Position: uint32(b.size), Latest: kafkaproto.NoTimestamp})
		n++
	}
	b.f.Index[n-1].Latest = max(b.f.Index[n-1].Latest, batch.MaxTimestamp())
	b.latest, b.next = max(b.latest, batch.MaxTimestamp()), next
	b.addBytes(batch)
	return nil
}

func (b *Builder) addBytes(p []byte) {
	for len(p) > 0 {
		n := min(len(p), ChunkSize-int(b.size%ChunkSize))
		b.crc = crc32.Update(b.crc, castagnoli, p[:n])
		if b.size, p = b.size+int64(n), p[n:]; b.size%ChunkSize == 0 {
			b.f.Sums, b.crc = append(b.f.Sums, b.crc), 0
		}
	}
}

// Finish returns the object's header and footer, and its manifest entry. The caller sets the entry's Name.
func (b *Builder) Finish(epochs []EpochStart, aborted []Aborted, producers []Producer) (header, footer []byte, o Object, err error) {
	b.fill(epochs, aborted, producers)
	return b.encode()
}

// FinishAs is Finish for an object that replaces a lost or corrupt one. The replacement gets the same object and footer
// sizes, so that the manifest does not change.
//
// Only the producer table can differ. Producers that have written since the original upload are missing from it, and
// zero padding fills their space. If a follower knows more producers than the leader did, the excess entries are
// omitted.
func (b *Builder) FinishAs(lost *Object, epochs []EpochStart, aborted []Aborted, producers []Producer) (header, footer []byte, err error) {
	b.fill(epochs, aborted, nil)
	remainingBytes := int(lost.Footer) - b.f.size()
	if b.f.End != lost.Size-lost.Footer || remainingBytes < 0 {
		return nil, nil, fmt.Errorf("the rebuilt object would have %d bytes, but the lost one had %d", int(b.f.End)+b.f.size(), lost.Size)
	}
	b.f.Producers = producers[:min(len(producers), remainingBytes/producerSize)]
	b.f.Padding = remainingBytes - len(b.f.Producers)*producerSize
	header, footer, _, err = b.encode()
	return header, footer, err
}

func (b *Builder) fill(epochs []EpochStart, aborted []Aborted, producers []Producer) {
	if b.size%ChunkSize != 0 {
		b.f.Sums, b.crc = append(b.f.Sums, b.crc), 0
	}
	b.f.End, b.f.Epochs, b.f.Aborted, b.f.Producers = uint32(b.size), epochs, aborted, producers
}

func (b *Builder) encode() (header, footer []byte, o Object, err error) {
	if err := b.f.validate(); err != nil {
		return nil, nil, Object{}, fmt.Errorf("object of %d to %d: inconsistent batches or leader epochs: %w", b.f.First, b.f.Next-1, err)
	}
	if footer, err = b.f.Encode(); err != nil {
		return nil, nil, Object{}, err
	}
	if b.size+int64(len(footer)) > math.MaxUint32 {
		return nil, nil, Object{}, ErrTooLarge
	}
	o = Object{Next: b.f.Next, Size: uint32(b.size) + uint32(len(footer)), Footer: uint32(len(footer)), Latest: b.latest}
	return b.header.Encode(), footer, o, nil
}
