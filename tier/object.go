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

// Incarnation tells clusters apart that might write below the same prefix. It is made of the cluster's id.
type Incarnation [16]byte

func (i Incarnation) String() string { return hex.EncodeToString(i[:]) }

const (
	objectMagic = "SBUSOBJ1"
	footerMagic = "SBUSFTR1"

	// HeaderSize is where the batches of an object begin.
	HeaderSize = 72
	// ChunkSize is the part of an object that has a CRC of its own, counted from the object's first byte. Who reads whole chunks can check them.
	ChunkSize = 1 << 20
	// indexStep is how far the entries of a footer's index are apart at least.
	indexStep = 64 << 10
	// LongestObject bounds an object: a batch may be larger than what an object is meant to have.
	LongestObject = 1 << 30
	// LongestFooter bounds a footer: 64 MiB of records have one of some 25 KB, and each producer adds 46 bytes.
	LongestFooter = 64 << 20
)

// ErrTooLarge refuses what would exceed a limit of the formats.
var ErrTooLarge = errors.New("too large")

// Header is at the beginning of an object and says what it is, for whoever has lost the manifest.
type Header struct {
	Log         kafkaproto.TopicPartition
	First, Next kafkaproto.Offset // its range: First up to but not including Next
	Incarnation Incarnation
	Epoch       kafkaproto.LeaderEpoch // of the leader that wrote it
}

// Encode returns HeaderSize bytes.
func (h *Header) Encode() []byte {
	w := begin(objectMagic, HeaderSize)
	w.u32(uint32(h.Log.Partition))
	w.id(h.Log.Topic)
	putInt(w, h.First)
	putInt(w, h.Next)
	w.id(h.Incarnation)
	w.u32(uint32(h.Epoch))
	w.sum()
	return w.b
}

// DecodeHeader reads the first HeaderSize bytes of an object.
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

// IndexEntry is a place of an object where a batch begins.
type IndexEntry struct {
	Offset   kafkaproto.Offset    // the batch's first
	Position uint32               // in the object
	Latest   kafkaproto.Timestamp // the largest of the batches from here up to the next entry; -1: they have none
}

// Aborted is an aborted transaction that has records in an object's range, wherever its marker lies. The fields are those of log.AbortedTxn.
type Aborted struct {
	Producer                kafkaproto.ProducerID
	First, Last, LastStable kafkaproto.Offset
}

// Producer is the state of a producer at the end of an object, as in Kafka's snapshots of producers.
type Producer struct {
	ID               kafkaproto.ProducerID
	Epoch            kafkaproto.ProducerEpoch
	CoordinatorEpoch int32
	LastSequence     int32 // -1: none
	LastOffset       kafkaproto.Offset
	OffsetDelta      int32 // of its last batch: last offset minus first
	LastTimestamp    kafkaproto.Timestamp
	TxnStart         kafkaproto.Offset // first offset of its open transaction, -1: none
}

// Footer is at the end of an object: all that a reader or a new replica needs beside the batches.
type Footer struct {
	First, Next kafkaproto.Offset // as in the header
	End         uint32            // where the batches end and the footer begins
	Index       []IndexEntry      // its first entry is the first batch
	Sums        []uint32          // CRC32C of each chunk up to End; the last one may be shorter
	Epochs      []EpochStart      // all that the log has below Next
	Aborted     []Aborted         // in the order of First
	Producers   []Producer
	Padding     int // bytes behind the tables; see Builder.FinishAs
}

// Sizes of the entries of a footer's tables.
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

// Encode returns the footer. Its last 8 bytes are its length and the CRC.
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
	w.sum()
	return w.b, nil
}

// FooterEnd is how many of an object's last bytes FooterSize needs.
const FooterEnd = 8

// FooterSize reads a footer's length from the last 8 bytes of an object, for whoever has no manifest.
func FooterSize(last []byte) (int, error) {
	if len(last) < FooterEnd {
		return 0, fmt.Errorf("%w: invalid object size of %d bytes", ErrDamaged, len(last))
	}
	n := int(binary.BigEndian.Uint32(last[len(last)-FooterEnd:]))
	if n < footerFixed || n > LongestFooter {
		return 0, fmt.Errorf("%w: invalid footer size of %d bytes", ErrDamaged, n)
	}
	return n, nil
}

// DecodeFooter reads a whole footer. It takes time and memory in proportion to its length.
func DecodeFooter(b []byte) (*Footer, error) {
	if n, err := FooterSize(b); err != nil || n != len(b) {
		return nil, fmt.Errorf("%w: footer length mismatch", ErrDamaged)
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
		return nil, fmt.Errorf("%w: the footer's tables do not match its length", ErrDamaged)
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
	return f, f.check()
}

// check finds what no Builder writes, so that readers need not.
func (f *Footer) check() error {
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
		return fmt.Errorf("%w: the footer is inconsistent", ErrDamaged)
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

// Position returns where in the object to read for an offset of its range: the batch that has it begins there or up to 64 KiB behind.
func (f *Footer) Position(o kafkaproto.Offset) uint32 {
	i := sort.Search(len(f.Index), func(i int) bool { return f.Index[i].Offset > o })
	return f.Index[max(i-1, 0)].Position
}

// PartsOfTime returns the parts of the object that have a record with that time or a later one, where they begin and end. Those that lie wholly outside of
// the offsets are left out.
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

// Check compares a part of the object with the footer's CRCs. from is a multiple of ChunkSize, and the part ends at one or at End.
func (f *Footer) Check(from uint32, part []byte) error {
	if end := int64(from) + int64(len(part)); from%ChunkSize != 0 || end > int64(f.End) || end%ChunkSize != 0 && end != int64(f.End) {
		return fmt.Errorf("bytes %d to %d of an object are not aligned to chunks", from, end)
	}
	for i := int(from / ChunkSize); len(part) > 0; i++ {
		n := min(len(part), ChunkSize)
		if crc32.Checksum(part[:n], castagnoli) != f.Sums[i] {
			return fmt.Errorf("%w: the CRC of the object's chunk %d does not match", ErrDamaged, i)
		}
		part = part[n:]
	}
	return nil
}

// Builder makes an object's header and footer while its batches are read once, before they are sent: a Put has the header, the same batches as
// spans of files, and the footer.
type Builder struct {
	header Header
	f      Footer
	size   int64
	sum    uint32
	next   kafkaproto.Offset // behind the last batch
	latest kafkaproto.Timestamp
}

// NewBuilder begins an object.
func NewBuilder(h Header) *Builder {
	b := &Builder{header: h, f: Footer{First: h.First, Next: h.Next}, latest: kafkaproto.NoTimestamp}
	b.bytes(h.Encode())
	return b
}

// Add takes the next batch, whole. It keeps none of its bytes.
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
	b.bytes(batch)
	return nil
}

func (b *Builder) bytes(p []byte) {
	for len(p) > 0 {
		n := min(len(p), ChunkSize-int(b.size%ChunkSize))
		b.sum = crc32.Update(b.sum, castagnoli, p[:n])
		if b.size, p = b.size+int64(n), p[n:]; b.size%ChunkSize == 0 {
			b.f.Sums, b.sum = append(b.f.Sums, b.sum), 0
		}
	}
}

// Finish returns what stands before and behind the batches, and the entry of the manifest but for its Name.
func (b *Builder) Finish(epochs []EpochStart, aborted []Aborted, producers []Producer) (header, footer []byte, o Object, err error) {
	b.fill(epochs, aborted, producers)
	return b.encode()
}

// FinishAs is Finish for an object that takes the place of a lost one. It gets the same sizes, so the manifest stays as it is. Producers that have written
// since then are not in the footer any more, and zeros take their room. Where a follower knows more producers than the leader did, the last are left out.
func (b *Builder) FinishAs(lost *Object, epochs []EpochStart, aborted []Aborted, producers []Producer) (header, footer []byte, err error) {
	b.fill(epochs, aborted, nil)
	room := int(lost.Footer) - b.f.size()
	if b.f.End != lost.Size-lost.Footer || room < 0 {
		return nil, nil, fmt.Errorf("the rebuilt object would have %d bytes, but the lost one had %d", int(b.f.End)+b.f.size(), lost.Size)
	}
	b.f.Producers = producers[:min(len(producers), room/producerSize)]
	b.f.Padding = room - len(b.f.Producers)*producerSize
	header, footer, _, err = b.encode()
	return header, footer, err
}

func (b *Builder) fill(epochs []EpochStart, aborted []Aborted, producers []Producer) {
	if b.size%ChunkSize != 0 {
		b.f.Sums, b.sum = append(b.f.Sums, b.sum), 0
	}
	b.f.End, b.f.Epochs, b.f.Aborted, b.f.Producers = uint32(b.size), epochs, aborted, producers
}

func (b *Builder) encode() (header, footer []byte, o Object, err error) {
	if err := b.f.check(); err != nil {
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
