package log

// The verifier of stored batches
//
// A batch's CRC omits its prefix, which has the base offset and the leader epoch. The checksum of the frame covers the prefixes, but only
// all of them together, and a read may need one batch of a thousand. So the verifier has two proofs:
//
//  1. The index. Batches are regular if their offsets continue without a gap from the expected one to that of the following batch, and
//     all have the only leader epoch of their entry. That holds for nearly all batches, and costs no further read.
//  2. Otherwise the checksum of the frame, or of the chunk of a linked file.
//
// An irregularity is never an error by itself. Compaction leaves gaps, a frame may span epochs, and imported logs can have epochs that
// decrease or that the log's table lacks. Corruption of only the frame's header does not affect regular batches, nor
// others if it is limited to one byte, because the checksum then locates it.
//
// A linked file has no checksum until its first check. Until then its offsets only have to ascend.

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"sync"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/leaderepoch"
	"github.com/streambus/streambus/log/internal/stored"
)

const (
	// verifyBufferBytes fits into a processor's L2 cache, so that the checksum reads no memory.
	verifyBufferBytes = 128 << 10
	// skippedBatchBytes is the size from which a system call for each header is cheaper than a copy of the records between them.
	skippedBatchBytes = 4 << 10
)

var (
	errBatchTruncated = errors.New("the batch is truncated")
	errBatchChecksum  = errors.New("the batch's CRC is wrong")
	errBatchOffsets   = errors.New("the batch's offsets contradict the index")
	errBatchPrefix    = errors.New("the base offset or the leader epoch of a batch does not match its checksum")
)

// batchRange is whole batches of one entry, with what the index says about them.
type batchRange struct {
	e                  *Engine
	file               *file
	entryPos, entryEnd int64
	begin, end         int64
	from               offset // the entry's base offset, or the end of the batch before begin
	upTo               offset
	entryUpTo          offset // by the index; a partial read takes upTo from a header that is not verified yet
	epoch              kafkaproto.LeaderEpoch
	oneEpoch           bool // all batches should have that epoch
}

// rangeOf returns the range of a whole entry. epochs is the table of its log, and may be empty.
func (e *Engine) rangeOf(f *file, ent *stored.Entry, epochs leaderepoch.Table) batchRange {
	r := batchRange{e: e, file: f, from: ent.Base, upTo: ent.Last + 1, epoch: kafkaproto.LeaderEpoch(ent.Epoch)}
	r.begin = int64(ent.Pos)
	r.end = r.begin + int64(ent.Length)
	r.entryUpTo = r.upTo
	r.entryPos = r.begin
	r.entryEnd = r.end
	epoch, only := epochs.Only(ent.Base, ent.Last)
	if f.kind == format.FileLinked { // its entries have no epoch
		r.epoch = epoch
	}
	r.oneEpoch = only && (epoch == r.epoch || epoch == kafkaproto.NoLeaderEpoch)
	return r
}

// verdict is the result of a verification. The batches before end are proven.
type verdict struct {
	end   int64
	next  offset // after the last proven batch
	cause error  // why the following ones are not
}

// batchVerifier reads batches from memory, or from adjacent ranges of a file through one buffer.
type batchVerifier struct {
	file env.File // nil if data has all bytes
	end  int64    // of the readable bytes
	data []byte   // the bytes from pos on
	pos  int64

	prefixesOnly bool   // the batches' CRCs are not checked
	exact        bool   // no read extends beyond the current batch
	large        bool   // the last batch had at least skippedBatchBytes
	packed       bool   // verify has met a packed batch
	prefixes     []byte // of the batches that verify has met
	buf          [verifyBufferBytes]byte
}

var verifiers = sync.Pool{New: func() any { return new(batchVerifier) }}

func newVerifier() *batchVerifier { return verifiers.Get().(*batchVerifier) }

func (v *batchVerifier) free() {
	v.useMemory(nil, 0)
	verifiers.Put(v)
}

// useFile makes the verifier read a file, up to a position.
func (v *batchVerifier) useFile(f *file, end int64) {
	v.useMemory(nil, 0)
	v.file = f.handle
	v.end = end
}

// useMemory makes the verifier read a copy of the bytes from a position on.
func (v *batchVerifier) useMemory(data []byte, pos int64) {
	v.file = nil
	v.data = data
	v.pos = pos
	v.end = pos + int64(len(data))
	v.prefixesOnly = false
	v.exact = false
	v.large = true
}

// verify verifies a range. If the verifier's bytes end earlier, it stops after their last whole batch. A range without a file has no
// prefixes to prove, so its offsets only have to ascend.
func (v *batchVerifier) verify(r *batchRange) verdict {
	v.packed = false
	v.prefixes = v.prefixes[:0]
	out := verdict{end: r.begin, next: r.from}
	regular := r.oneEpoch
	for out.end < r.end {
		b, err := v.batchAt(out.end, r.end)
		if errors.Is(err, errStop) {
			break
		}
		if out.cause = err; err != nil {
			break
		}
		if b.base < out.next || b.base >= r.upTo || b.last >= r.upTo { // an earlier batch may be the wrong one
			return verdict{r.begin, r.from, errBatchOffsets}
		}
		regular = regular && b.base == out.next && b.epoch == r.epoch
		out.end = b.end
		out.next = b.last + 1
	}
	if r.file == nil || out.end == r.begin {
		return out
	}
	var err error
	if out.cause == nil {
		var continues bool
		continues, err = v.continuesAt(r, out)
		regular = regular && continues
	}
	if err == nil && !regular {
		err = v.comparePrefixes(r, out.end)
	}
	if err != nil {
		return verdict{r.begin, r.from, err}
	}
	return out
}

// continuesAt reports whether the entry continues or ends exactly where the valid batches end. Only that reveals a base offset that
// was lowered into a gap before its batch.
func (v *batchVerifier) continuesAt(r *batchRange, valid verdict) (bool, error) {
	if valid.end == r.entryEnd {
		return valid.next == r.entryUpTo, nil
	}
	const baseOffsetLen = 8
	base := v.data[min(valid.end-v.pos, int64(len(v.data))):]
	if len(base) < baseOffsetLen {
		v.data = nil
		base = v.buf[:baseOffsetLen]
		if err := diskio.ReadFull(r.file.handle, base, valid.end); err != nil {
			return false, err
		}
	}
	next := offset(binary.BigEndian.Uint64(base))
	if next < valid.next {
		return false, errBatchOffsets
	}
	return next == valid.next, nil
}

// comparePrefixes compares the prefixes of the range's batches before end with their checksum, if there is one.
func (v *batchVerifier) comparePrefixes(r *batchRange, end int64) error {
	other := newVerifier()
	defer other.free()
	sum, found, err := r.e.prefixChecksumOf(r, other.buf[:format.FrameHeaderLen])
	if err != nil || !found {
		return err
	}
	err = other.compareAround(r, v.prefixes, end, sum)
	if err != nil && sum.inFrame && sum.end > r.entryEnd { // the entry is not truncated if the length in the frame's header is corrupt
		sum.end = r.entryEnd
		if other.compareAround(r, v.prefixes, end, sum) == nil {
			return nil
		}
	}
	return err
}

// compareAround reads the prefixes that a checksum covers around the given ones, which are those of the range up to end, and compares them all.
//
// It also checks the CRCs of the batches before the range. A reader has skipped those by their last offsets, and a wrong one looks like a gap.
func (v *batchVerifier) compareAround(r *batchRange, prefixes []byte, end int64, sum prefixChecksum) error {
	v.prefixes = v.prefixes[:0]
	v.useFile(r.file, r.begin)
	if err := v.collectPrefixes(sum.begin); err != nil {
		return err
	}
	v.prefixes = append(v.prefixes, prefixes...)
	v.useFile(r.file, sum.end)
	v.prefixesOnly = true
	if err := v.collectPrefixes(end); err != nil {
		return err
	}
	got := crc32.Update(sum.seed, format.CRCTable, v.prefixes)
	if got == sum.want || (sum.inFrame && format.DiffersByHeaderByte(got, sum.want, len(v.prefixes))) {
		return nil
	}
	return errBatchPrefix
}

// collectPrefixes collects the prefixes of the batches from pos on.
func (v *batchVerifier) collectPrefixes(pos int64) error {
	for pos < v.end {
		b, err := v.batchAt(pos, v.end)
		if err != nil {
			return err
		}
		pos = b.end
	}
	return nil
}

// prefixChecksum is the CRC32C of the prefixes of the batches in [begin, end).
type prefixChecksum struct {
	begin, end int64
	seed, want uint32
	inFrame    bool // it also covers the header of a frame
}

// prefixChecksumOf returns the checksum that covers a range, if there is one. header is memory for a frame's header.
func (e *Engine) prefixChecksumOf(r *batchRange, header []byte) (sum prefixChecksum, found bool, err error) {
	f := r.file
	if f.kind == format.FileLinked {
		return e.linked.prefixChecksumOf(f.id, r.begin, r.end)
	}
	if err := diskio.ReadFull(f.handle, header, r.entryPos-format.FrameHeaderLen); err != nil {
		return sum, false, err
	}
	sum = prefixChecksum{begin: r.entryPos, end: r.entryEnd, want: binary.BigEndian.Uint32(header[format.CRCOffset:]), inFrame: true}
	sum.seed = format.FrameChecksum(format.SaltOf(e.files.directory, f.id), header)
	length := int64(binary.BigEndian.Uint32(header[format.LengthOffset:]))
	sum.end = max(sum.end, sum.begin+length) // a truncated entry is shorter than its frame
	return sum, true, nil
}

// batchInfo has the fields of a header that outlast the verifier's buffer.
type batchInfo struct {
	base, last offset
	epoch      kafkaproto.LeaderEpoch
	end        int64
}

// batchAt checks the shape and the CRC of the batch at pos, which must end by end, and collects its prefix. It returns errStop if the batch
// exceeds the verifier's bytes.
func (v *batchVerifier) batchAt(pos, end int64) (info batchInfo, err error) {
	switch {
	case pos+kafkaproto.BatchHeaderLen > end:
		return info, errBatchTruncated
	case pos+kafkaproto.BatchHeaderLen > v.end:
		return info, errStop
	}
	readEnd := v.end
	skipsRecords := v.prefixesOnly && v.large && end-pos >= skippedBatchBytes
	if skipsRecords || v.exact {
		readEnd = pos + kafkaproto.BatchHeaderLen
	}
	header, err := v.bytesAt(pos, kafkaproto.BatchHeaderLen, readEnd)
	if err != nil {
		return info, err
	}
	b := kafkaproto.Batch(header)
	info = batchInfo{b.BaseOffset(), b.LastOffset(), b.PartitionLeaderEpoch(), pos + batchSize(b)}
	switch {
	case b.Magic() != 2 || info.end < pos+kafkaproto.BatchHeaderLen:
		return info, format.ErrFrameShape
	case info.end > end:
		return info, errBatchTruncated
	case info.end > v.end:
		return info, errStop
	}
	v.packed = v.packed || b.IsPacked()
	v.large = info.end-pos >= skippedBatchBytes
	v.prefixes = append(v.prefixes, b[:kafkaproto.PrefixLen]...)
	if v.prefixesOnly {
		return info, nil
	}
	if err = v.checkCRC(pos+kafkaproto.PrefixLen, info.end, b.CRC()); err != nil {
		v.prefixes = v.prefixes[:len(v.prefixes)-kafkaproto.PrefixLen]
	}
	return info, err
}

func (v *batchVerifier) checkCRC(pos, end int64, want uint32) error {
	readEnd := v.end
	if v.exact {
		readEnd = end
	}
	crc := uint32(0)
	for pos < end {
		data, err := v.bytesAt(pos, 1, readEnd)
		if err != nil {
			return err
		}
		data = data[:min(int64(len(data)), end-pos)]
		crc = crc32.Update(crc, format.CRCTable, data)
		pos += int64(len(data))
	}
	if crc != want {
		return errBatchChecksum
	}
	return nil
}

// bytesAt returns at least n bytes from pos on, which must not decrease. It reads ahead up to readEnd.
func (v *batchVerifier) bytesAt(pos, n, readEnd int64) ([]byte, error) {
	if pos+n > v.pos+int64(len(v.data)) {
		n = min(verifyBufferBytes, readEnd-pos)
		v.data = nil
		if err := diskio.ReadFull(v.file, v.buf[:n], pos); err != nil {
			return nil, err
		}
		v.data = v.buf[:n]
		v.pos = pos
	}
	return v.data[pos-v.pos:], nil
}

// verifyCopy verifies a copy of the first bytes of a range. It also reports whether they have a packed batch.
func verifyCopy(r *batchRange, data []byte) (out verdict, packed bool) {
	v := newVerifier()
	defer v.free()
	v.useMemory(data, r.begin)
	out = v.verify(r)
	return out, v.packed
}

// verifyStored verifies a range in its file. After a failed read it finds the first batch that is unreadable.
func verifyStored(r *batchRange) verdict {
	v := newVerifier()
	defer v.free()
	v.useFile(r.file, r.end)
	out := v.verify(r)
	if diskio.IsIO(out.cause) || errors.Is(out.cause, io.ErrUnexpectedEOF) {
		v.useFile(r.file, r.end)
		v.exact = true
		out = v.verify(r)
	}
	return out
}
