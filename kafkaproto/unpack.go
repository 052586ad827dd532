package kafkaproto

import (
	"cmp"
	"errors"
	"io"
	"sync"
)

// windowLen is how much of a batch's unpacked records is in memory at a time.
const windowLen = 64 << 10

var (
	errBomb    = errors.New("decompressed size exceeds the limit")
	errUnpack  = errors.New("records can't be decompressed")
	errTooLong = errors.New("record runs past the end of its batch")

	errNullLength = errors.New("record is malformed: a length is below -1")
)

// unpacker reads the records of a compressed batch through a window, so that the memory that it needs does not depend on the uncompressed
// size of the batch. Get one with openUnpacker, and close it after use.
type unpacker struct {
	src  io.ReadCloser
	win  []byte // win[pos:end] is unpacked and not yet consumed
	pos  int
	end  int
	left int   // bytes that may still be unpacked
	err  error // why fill can give no more; io.EOF at the end

	maxRecord int64 // how large a record may be; 0: no limit
	total     int   // bytes decompressed so far
	workspace workspace
}

var unpackers = sync.Pool{New: func() any { return &unpacker{win: make([]byte, windowLen)} }}

// openUnpacker starts on src. max limits the decompressed bytes. w has only its options set.
func openUnpacker(codec Codec, src []byte, max int, w workspace) (*unpacker, error) {
	u := unpackers.Get().(*unpacker)
	u.workspace = w
	r, err := newDecompressor(codec, src, max, &u.workspace)
	if err != nil {
		u.workspace.release()
		unpackers.Put(u)
		return nil, ErrInvalidRecord.With("%w: %w", errUnpack, err)
	}
	u.total = 0
	u.src, u.pos, u.end, u.left, u.err, u.maxRecord = r, 0, 0, max, nil, 0
	return u, nil
}

func (u *unpacker) close() {
	u.src.Close()
	u.src = nil
	u.workspace.release()
	if len(u.win) > windowLen {
		u.win = make([]byte, windowLen)
	}
	unpackers.Put(u)
}

// fill makes at least n bytes available in the window, n at most its length. It is false if there are no more; err says why.
func (u *unpacker) fill(n int) bool {
	if u.end-u.pos >= n {
		return true
	}
	u.end = copy(u.win, u.win[u.pos:u.end])
	u.pos = 0
	for idle := 0; u.end < n && u.err == nil; {
		m, err := u.src.Read(u.win[u.end:])
		u.end += m
		u.left -= m
		u.total += m
		u.workspace.reserve(min(u.total, mediumBytes)) // long streams also queue, which bounds their share of the CPU
		if idle++; m > 0 {
			idle = 0
		}
		switch {
		case idle > maxIdleReads:
			u.err = io.ErrNoProgress
		case u.left < 0:
			u.err = errBomb
		case err != nil:
			u.err = err
		}
	}
	return u.end >= n && u.err != errBomb
}

// next parses the next record whole and consumes it: its bytes stay good until the next call. The window grows with a
// large record, as its bytes really come.
func (u *unpacker) next(r *rawRecord) error {
	length, n, err := u.length()
	if err != nil {
		return err
	}
	size := n + int(length)
	if size > len(u.win) {
		if size > u.left+u.end-u.pos {
			return ErrInvalidRecord.With("%w", errBomb)
		}
		u.workspace.reserve(size)
	}
	for len(u.win) < size && u.fill(len(u.win)) {
		grown := make([]byte, min(size, 2*len(u.win)))
		u.end = copy(grown, u.win[u.pos:u.end])
		u.win, u.pos = grown, 0
	}
	if len(u.win) < size || !u.fill(size) {
		return u.failure()
	}
	if !parseRecord(u.win[u.pos:u.pos+size], r) {
		return errMalformedRecord
	}
	u.pos += size
	return nil
}

// length peeks at the length in front of the next record; n is how many bytes it takes.
func (u *unpacker) length() (length int64, n int, err error) {
	u.fill(5) // fewer may be left
	have := u.win[u.pos:u.end]
	length, n = varintAt(have, 0)
	switch {
	case n > len(have) && u.err != nil:
		return 0, 0, u.failure()
	case n > len(have) || length < minRecordLen-1:
		return 0, 0, errMalformedRecord
	case u.maxRecord > 0 && length > u.maxRecord:
		return 0, 0, ErrInvalidRecord.With("a record of %d bytes is larger than max.decompressed.message.bytes, %d", length, u.maxRecord)
	}
	return length, n, nil
}

// check parses the next record like next, but without its key, value and headers, and in constant memory. r.key is
// non-nil if the record has a key.
func (u *unpacker) check(r *rawRecord) error {
	length, n, err := u.length()
	if err != nil {
		return err
	}
	if n+int(length) <= windowLen {
		err = u.next(r)
		if !errors.Is(err, errMalformedRecord) { // otherwise checkLarge finds the exact cause
			return err
		}
	}
	u.pos += n
	r.size = n + int(length)
	return cmp.Or(u.checkLarge(int(length), r), err)
}

// checkLarge walks over a record that is larger than the window.
func (u *unpacker) checkLarge(left int, r *rawRecord) error {
	u.skip(&left, 1)
	r.tsDelta = u.varlong(&left)
	r.offsetDelta = u.varint(&left)
	r.key = nil
	shortest := u.skipNullable(&left)
	if shortest >= 0 {
		r.key = u.win[:0]
	}
	shortest = min(shortest, u.skipNullable(&left))
	headers := u.varint(&left)
	if headers < 0 || headers > int64(left/2) {
		return errMalformedRecord
	}
	for ; headers > 0 && left > 0; headers-- {
		key := u.varint(&left)
		if key < 0 {
			return errMalformedRecord
		}
		u.skip(&left, key)
		shortest = min(shortest, u.skipNullable(&left))
	}
	complete := left == 0 && headers == 0
	switch {
	case u.err == errBomb, !complete && u.err != nil && u.err != io.EOF:
		return u.failure()
	case !complete:
		return errMalformedRecord
	case shortest < -1:
		return ErrInvalidRecord.With("%w", errNullLength)
	}
	return nil // the next record or finish reports a later fault of the stream
}

// skipNullable passes over nullable bytes of the record that has *left bytes to go, and returns their length.
func (u *unpacker) skipNullable(left *int) int64 {
	n := u.varint(left)
	if n > 0 {
		u.skip(left, n)
	}
	return n
}

// skip passes over n bytes. If there are not as many, *left becomes negative and stays so.
func (u *unpacker) skip(left *int, n int64) {
	if n > int64(*left) {
		*left = -1
		return
	}
	*left -= int(n)
	for n > 0 {
		if !u.fill(1) {
			*left = -1
			return
		}
		step := int(min(n, int64(u.end-u.pos)))
		u.pos += step
		n -= int64(step)
	}
}

func (u *unpacker) varint(left *int) int64 {
	u.fill(5)
	v, n := varintAt(u.win[u.pos:u.end], 0)
	return u.took(left, v, n)
}

func (u *unpacker) varlong(left *int) int64 {
	u.fill(10)
	v, n := varlongAt(u.win[u.pos:u.end], 0)
	return u.took(left, v, n)
}

func (u *unpacker) took(left *int, v int64, n int) int64 {
	if n > *left {
		*left = -1
		return 0
	}
	*left -= n
	u.pos += n
	return v
}

// finish checks that nothing is left behind the last record.
func (u *unpacker) finish() error {
	if u.fill(1) {
		return errTrailingRecords
	}
	if u.err != io.EOF {
		return u.failure()
	}
	return nil
}

// failure returns the error for a fill that has returned false.
func (u *unpacker) failure() error {
	switch u.err {
	case io.EOF, nil:
		return ErrInvalidRecord.With("%w", errTooLong)
	case errBomb:
		return ErrInvalidRecord.With("%w", errBomb)
	}
	return ErrInvalidRecord.With("%w: %w", errUnpack, u.err)
}
