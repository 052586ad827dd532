package log

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
)

// scanWindow is how much of a file is read at a time.
const scanWindow = 1 << 20

// headWindow is the size of the first read: many callers need only the first frame.
const headWindow = 64 << 10

// scanner reads the frames of a WAL file or a sorted file sequentially.
type scanner struct {
	id     uint32
	kind   format.FileKind
	path   string
	open   func(string) (env.File, error)
	handle env.File
	size   int64
	header format.FileHeader
	salt   uint64
	// headerErr is set if the header is invalid. The frames do not depend on it, because their checksums name the directory and the file.
	headerErr error
	// first is the first record of a WAL file. It is nil if the first frame is invalid, and firstErr then holds the cause.
	first    *format.WALEnd
	firstErr error
	sorted   []format.FileEnd // the valid sorted files, which the first frame of a WAL file lists
	table    []sortedRun      // the table in the first frame of a sorted file
	firstEnd int64            // where the first frame ends
	// erased is the file's erasure list. It is empty if the list is invalid, and erasedErr then holds the cause.
	erased      erasureList
	erasedErr   error
	hasErasures bool // also while the scanner is suspended

	sparse bool // bytes reads no more than requested
	buf    []byte
	at     int64 // position of buf
}

// openScanner opens a file and reads its header and its first frame. open is env.FS.Open or OpenDisk. An invalid header
// or frame is not returned as an error, but recorded in the scanner.
func openScanner(open func(string) (env.File, error), path string, directory [16]byte) (*scanner, error) {
	id, kind, ok := format.ParseName(filepath.Base(path))
	if !ok {
		return nil, fmt.Errorf("%s is not a WAL file or a sorted file", path)
	}
	s := &scanner{id: id, kind: kind, salt: format.SaltOf(directory, id), path: path, open: open}
	h, err := open(s.path)
	if err != nil {
		return nil, err
	}
	s.handle = h
	if s.size, err = h.Size(); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	s.firstErr = s.readFirst()
	if errors.Is(s.firstErr, format.ErrNewerFormat) || diskio.IsIO(s.firstErr) {
		return nil, errors.Join(fmt.Errorf("%s: %w", s.path, s.firstErr), h.Close())
	}
	if err := s.readErasures(); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	return s, nil
}

func (s *scanner) readErasures() (err error) {
	s.erased, err = readErasureList(s.open, s.path, s.salt)
	s.hasErasures = len(s.erased.ranges) > 0
	if errors.Is(err, format.ErrCorrupt) {
		s.erasedErr, err = err, nil
	}
	return err
}

// checkStructure checks the parts of a file that are not among its frames: the header, the erasure list and the trailer. info is zero for a
// file that is not in the index.
func (s *scanner) checkStructure(info *catalog.File) (found []*CorruptionError, err error) {
	if s.erasedErr != nil || s.erased.ranges.bytes() < info.Erasure.Listed {
		found = append(found, &CorruptionError{File: s.path + erasedSuffix, Detail: errErasureList.Error()})
	}
	if err := s.startErr(); err != nil {
		found = append(found, s.corruptionAt(0, err))
	}
	if s.kind == format.FileSorted {
		_, _, err = s.trailer(info.End)
	}
	if errors.Is(err, errTrailer) {
		return append(found, s.corruptionAt(info.End, err)), nil
	}
	return found, err
}

func (s *scanner) readFirst() error {
	b, err := s.bytes(0, format.FileHeaderLen)
	if err != nil {
		return err
	}
	s.headerErr = s.header.Decode(s.kind, b)
	if errors.Is(s.headerErr, format.ErrNewerFormat) {
		return s.headerErr
	}
	if s.headerErr == nil && s.header.ID != s.id {
		s.headerErr = format.ErrFramePosition
	}
	h, payload, err := s.frame(format.FileHeaderLen)
	if err != nil {
		return err
	}
	if h.Kind != format.FrameControl {
		return format.ErrControl
	}
	s.firstEnd = format.FileHeaderLen + h.Span()
	if s.kind == format.FileSorted {
		s.table, err = decodeTable(payload)
		return err
	}
	c, rest, err := format.NextControl(payload)
	if err != nil || c.Kind != format.CtlEnd {
		return format.ErrControl
	}
	first := &format.WALEnd{}
	if err := first.Decode(c.Body); err != nil {
		return err
	}
	s.first = first
	for len(rest) > 0 {
		if c, rest, err = format.NextControl(rest); err != nil {
			return err
		}
		if c.Kind == format.CtlSorted {
			s.sorted = append(s.sorted, c.Sorted())
		}
	}
	return nil
}

// startErr returns why the header or the first frame is invalid, or nil.
func (s *scanner) startErr() error { return cmp.Or(s.headerErr, s.firstErr) }

func (s *scanner) close() { _ = s.handle.Close() }

// suspend closes the file and frees the buffers, but keeps the file's metadata. A replay has a scanner for every file.
func (s *scanner) suspend() {
	s.close()
	s.handle = nil
	s.buf = nil
	s.sorted = nil
	s.erased = erasureList{}
}

// reopen returns an independent scanner of the same file, which the caller must close.
func (s *scanner) reopen() (_ *scanner, err error) {
	own := *s
	own.buf = nil
	if s.hasErasures {
		if err := own.readErasures(); err != nil {
			return nil, err
		}
	}
	own.handle, err = s.open(s.path)
	return &own, err
}

// bytes returns n bytes at off. They are valid until the next call.
func (s *scanner) bytes(off int64, n int) ([]byte, error) {
	if off < s.at || off+int64(n) > s.at+int64(len(s.buf)) {
		if off+int64(n) > s.size {
			return nil, io.ErrUnexpectedEOF
		}
		want := int(min(max(int64(n), scanWindow), s.size-off))
		if s.sparse {
			want = n
		} else if off == 0 {
			want = min(want, max(n, headWindow))
		}
		if cap(s.buf) < want {
			s.buf = make([]byte, want)
		}
		s.buf, s.at = s.buf[:want], off
		if err := diskio.ReadFull(s.handle, s.buf, off); err != nil {
			s.buf = s.buf[:0]
			if !errors.Is(err, diskio.ErrReadFailed) { // the file has become shorter
				err = fmt.Errorf("%w: %w", diskio.ErrReadFailed, err)
			}
			return nil, err
		}
	}
	return s.buf[off-s.at:][:n], nil
}

// frameHeader reads the header at off. It does not verify the frame's checksum.
func (s *scanner) frameHeader(off int64) (h format.FrameHeader, err error) {
	raw, err := s.bytes(off, format.FrameHeaderLen)
	if err == nil {
		err = h.Decode(raw)
	}
	if err == nil && h.At != format.At(s.id, off) {
		err = format.ErrFramePosition
	}
	return h, err
}

// frame reads and verifies the frame at off. The payload is valid until the next call.
//
// It returns an erased range as one frame without a payload. That has the sequence of the file's last frame. It counts as synced,
// because only sealed files are erased.
func (s *scanner) frame(off int64) (format.FrameHeader, []byte, error) {
	if r, erased := s.erased.ranges.find(off); erased {
		h := format.FrameHeader{Kind: format.FrameErased, At: format.At(s.id, off), Sequence: s.erased.sequence, Synced: format.At(s.id, r.end)}
		if off != r.begin {
			return h, nil, format.ErrFramePosition
		}
		h.Length = uint32(r.end - off - format.FrameHeaderLen)
		return h, nil, nil
	}
	h, err := s.frameHeader(off)
	if err != nil {
		return h, nil, err
	}
	whole, err := s.bytes(off, format.FrameHeaderLen+int(h.Length))
	if err != nil {
		return h, nil, err
	}
	payload := whole[format.FrameHeaderLen:]
	return h, payload, format.CheckFrame(&h, whole[:format.FrameHeaderLen], payload, s.salt)
}

// resync returns the position of the next intact frame or erased range after off, or limit if there is none.
//
// The length in an invalid header cannot be trusted, so resync searches for the frame magic. A match counts only if it
// is aligned, if the header names this very file and position, and if the salted checksum matches. So neither a stale
// frame in a recycled file nor a record value that imitates a frame is accepted (see format.SaltOf).
func (s *scanner) resync(off, limit int64) (int64, error) {
	limit = min(limit, s.erased.ranges.nextBegin(off))
	magic := binary.BigEndian.AppendUint32(nil, format.FrameMagic)
	for off = format.AlignUp(off + 1); off+format.FrameHeaderLen <= limit; {
		b, err := s.bytes(off, int(min(scanWindow/2, limit-off)))
		if err != nil {
			return limit, err
		}
		i := bytes.Index(b, magic)
		if i < 0 {
			off = format.AlignUp(off + int64(len(b)) - int64(len(magic)))
			if int64(len(b)) <= format.FrameHeaderLen {
				return limit, nil
			}
			continue
		}
		candidate := off + int64(i)
		if candidate%format.FrameAlign == 0 {
			if _, _, err := s.frame(candidate); err == nil {
				return candidate, nil
			} else if diskio.IsIO(err) {
				return limit, err
			}
		}
		off = candidate&^(format.FrameAlign-1) + format.FrameAlign
	}
	return limit, nil
}

// eachIntact calls each for the intact frames and erased ranges from off up to limit, and skips everything else.
func (s *scanner) eachIntact(off, limit int64, each func(h *format.FrameHeader, payload []byte) error) error {
	for limit = min(limit, s.size); off < limit; {
		h, payload, err := s.frame(off)
		switch {
		case err == nil:
			err = each(&h, payload)
			off += h.Span()
		case !diskio.IsIO(err):
			off, err = s.resync(off, limit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// corruptionAt describes the invalid frame at off. It takes the log and the offsets from the frame's header, which may
// be corrupt too.
func (s *scanner) corruptionAt(off int64, cause error) *CorruptionError {
	c := &CorruptionError{File: s.path, Position: off, Detail: cause.Error()}
	if s.erasedErr != nil {
		c.Detail += "; " + errErasureList.Error()
	}
	if h, err := s.frameHeader(off); err == nil && h.Kind == format.FrameData {
		c.Known, c.Log, c.First, c.Last = true, h.Log, h.First, h.Last
	}
	return c
}

// empty reports whether the file has zeros from off to the end of that block, which marks its end if no frame follows.
// In a recycled file, stale bytes may follow from the next block on.
func (s *scanner) empty(off int64) (bool, error) {
	b, err := s.bytes(off, int(min(env.BlockSize-off%env.BlockSize, s.size-off)))
	return err == nil && len(bytes.TrimLeft(b, "\x00")) == 0, err
}
