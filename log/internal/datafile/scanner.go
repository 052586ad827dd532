package datafile

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
)

// scanWindow is how much of a file is read at a time.
const scanWindow = 1 << 20

// headWindow is the size of the first read: many callers need only the first frame.
const headWindow = 64 << 10

// Scanner reads the frames of a WAL file or a sorted file sequentially.
type Scanner struct {
	ID     uint32
	Kind   format.FileKind
	Path   string
	open   func(string) (env.File, error)
	Handle env.File
	Size   int64
	Header format.FileHeader
	Salt   uint64
	// headerErr is set if the header is invalid. The frames do not depend on it, because their checksums name the directory and the file.
	headerErr error
	// First is the first record of a WAL file. It is nil if the first frame is invalid, and FirstErr then holds the cause.
	First    *format.WALEnd
	FirstErr error
	Sorted   []format.FileEnd // the valid sorted files, which the first frame of a WAL file lists
	Table    []SortedRun      // the table in the first frame of a sorted file
	FirstEnd int64            // where the first frame ends
	// Erased is the file's erasure list. It is empty if the list is invalid, and ErasedErr then holds the cause.
	Erased      ErasureList
	ErasedErr   error
	HasErasures bool // also while the scanner is suspended

	Sparse bool // if set, Bytes reads no more than requested
	buf    []byte
	at     int64 // position of buf
}

// Open opens a file and reads its header and its first frame. open is env.FS.Open or OpenDisk. An invalid header
// or frame is not returned as an error, but recorded in the scanner.
func Open(open func(string) (env.File, error), path string, directory [16]byte) (*Scanner, error) {
	id, kind, ok := format.ParseName(filepath.Base(path))
	if !ok {
		return nil, fmt.Errorf("%s is not a WAL file or a sorted file", path)
	}
	s := &Scanner{ID: id, Kind: kind, Salt: format.SaltOf(directory, id), Path: path, open: open}
	h, err := open(s.Path)
	if err != nil {
		return nil, err
	}
	s.Handle = h
	if s.Size, err = h.Size(); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	s.FirstErr = s.readFirst()
	if errors.Is(s.FirstErr, format.ErrNewerFormat) || diskio.IsIO(s.FirstErr) {
		return nil, errors.Join(fmt.Errorf("%s: %w", s.Path, s.FirstErr), h.Close())
	}
	if err := s.readErasures(); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	return s, nil
}

func (s *Scanner) readErasures() (err error) {
	s.Erased, err = ReadErasureList(s.open, s.Path, s.Salt)
	s.HasErasures = len(s.Erased.Ranges) > 0
	if errors.Is(err, format.ErrCorrupt) {
		s.ErasedErr, err = err, nil
	}
	return err
}

// CheckStructure checks the parts of a file that are not among its frames: the header, the erasure list and the trailer. info is zero for a
// file that is not in the index.
func (s *Scanner) CheckStructure(info *catalog.File) (found []*CorruptionError, err error) {
	if s.ErasedErr != nil || s.Erased.Ranges.Bytes() < info.Erasure.Listed {
		found = append(found, &CorruptionError{File: s.Path + ErasedSuffix, Detail: ErrErasureList.Error()})
	}
	if err := s.StartErr(); err != nil {
		found = append(found, s.CorruptionAt(0, err))
	}
	if s.Kind == format.FileSorted {
		_, _, err = s.trailer(info.End)
	}
	if errors.Is(err, errTrailer) {
		return append(found, s.CorruptionAt(info.End, err)), nil
	}
	return found, err
}

func (s *Scanner) readFirst() error {
	b, err := s.Bytes(0, format.FileHeaderLen)
	if err != nil {
		return err
	}
	s.headerErr = s.Header.Decode(s.Kind, b)
	if errors.Is(s.headerErr, format.ErrNewerFormat) {
		return s.headerErr
	}
	if s.headerErr == nil && s.Header.ID != s.ID {
		s.headerErr = format.ErrFramePosition
	}
	h, payload, err := s.Frame(format.FileHeaderLen)
	if err != nil {
		return err
	}
	if h.Kind != format.FrameControl {
		return format.ErrControl
	}
	s.FirstEnd = format.FileHeaderLen + h.Span()
	if s.Kind == format.FileSorted {
		s.Table, err = DecodeTable(payload)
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
	s.First = first
	for len(rest) > 0 {
		if c, rest, err = format.NextControl(rest); err != nil {
			return err
		}
		if c.Kind == format.CtlSorted {
			s.Sorted = append(s.Sorted, c.Sorted())
		}
	}
	return nil
}

// StartErr returns why the header or the first frame is invalid, or nil.
func (s *Scanner) StartErr() error { return cmp.Or(s.headerErr, s.FirstErr) }

// Close closes the file.
func (s *Scanner) Close() { _ = s.Handle.Close() }

// Suspend closes the file and frees the buffers, but keeps the file's metadata. A replay has a scanner for every file.
func (s *Scanner) Suspend() {
	s.Close()
	s.Handle = nil
	s.buf = nil
	s.Sorted = nil
	s.Erased = ErasureList{}
}

// Reopen returns an independent scanner of the same file, which the caller must close.
func (s *Scanner) Reopen() (_ *Scanner, err error) {
	own := *s
	own.buf = nil
	if s.HasErasures {
		if err := own.readErasures(); err != nil {
			return nil, err
		}
	}
	own.Handle, err = s.open(s.Path)
	return &own, err
}

// Bytes returns n bytes at off. They are valid until the next call.
func (s *Scanner) Bytes(off int64, n int) ([]byte, error) {
	if off < s.at || off+int64(n) > s.at+int64(len(s.buf)) {
		if off+int64(n) > s.Size {
			return nil, io.ErrUnexpectedEOF
		}
		want := int(min(max(int64(n), scanWindow), s.Size-off))
		if s.Sparse {
			want = n
		} else if off == 0 {
			want = min(want, max(n, headWindow))
		}
		if cap(s.buf) < want {
			s.buf = make([]byte, want)
		}
		s.buf, s.at = s.buf[:want], off
		if err := diskio.ReadFull(s.Handle, s.buf, off); err != nil {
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
func (s *Scanner) frameHeader(off int64) (h format.FrameHeader, err error) {
	raw, err := s.Bytes(off, format.FrameHeaderLen)
	if err == nil {
		err = h.Decode(raw)
	}
	if err == nil && h.At != format.At(s.ID, off) {
		err = format.ErrFramePosition
	}
	return h, err
}

// Frame reads and verifies the frame at off. The payload is valid until the next call.
//
// It returns an erased range as one frame without a payload. That has the sequence of the file's last frame. It counts as synced,
// because only sealed files are erased.
func (s *Scanner) Frame(off int64) (format.FrameHeader, []byte, error) {
	if r, erased := s.Erased.Ranges.Find(off); erased {
		h := format.FrameHeader{Kind: format.FrameErased, At: format.At(s.ID, off), Sequence: s.Erased.Sequence, Synced: format.At(s.ID, r.End)}
		if off != r.Begin {
			return h, nil, format.ErrFramePosition
		}
		h.Length = uint32(r.End - off - format.FrameHeaderLen)
		return h, nil, nil
	}
	h, err := s.frameHeader(off)
	if err != nil {
		return h, nil, err
	}
	whole, err := s.Bytes(off, format.FrameHeaderLen+int(h.Length))
	if err != nil {
		return h, nil, err
	}
	payload := whole[format.FrameHeaderLen:]
	return h, payload, format.CheckFrame(&h, whole[:format.FrameHeaderLen], payload, s.Salt)
}

// Resync returns the position of the next intact frame or erased range after off, or limit if there is none.
//
// The length in an invalid header cannot be trusted, so resync searches for the frame magic. A match counts only if it
// is aligned, if the header names this very file and position, and if the salted checksum matches. So neither a stale
// frame in a recycled file nor a record value that imitates a frame is accepted (see format.SaltOf).
func (s *Scanner) Resync(off, limit int64) (int64, error) {
	limit = min(limit, s.Erased.Ranges.NextBegin(off))
	magic := binary.BigEndian.AppendUint32(nil, format.FrameMagic)
	for off = format.AlignUp(off + 1); off+format.FrameHeaderLen <= limit; {
		b, err := s.Bytes(off, int(min(scanWindow/2, limit-off)))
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
			if _, _, err := s.Frame(candidate); err == nil {
				return candidate, nil
			} else if diskio.IsIO(err) {
				return limit, err
			}
		}
		off = candidate&^(format.FrameAlign-1) + format.FrameAlign
	}
	return limit, nil
}

// EachIntact calls each for the intact frames and erased ranges from off up to limit, and skips everything else.
func (s *Scanner) EachIntact(off, limit int64, each func(h *format.FrameHeader, payload []byte) error) error {
	for limit = min(limit, s.Size); off < limit; {
		h, payload, err := s.Frame(off)
		switch {
		case err == nil:
			err = each(&h, payload)
			off += h.Span()
		case !diskio.IsIO(err):
			off, err = s.Resync(off, limit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// CorruptionAt describes the invalid frame at off. It takes the log and the offsets from the frame's header, which may
// be corrupt too.
func (s *Scanner) CorruptionAt(off int64, cause error) *CorruptionError {
	c := &CorruptionError{File: s.Path, Position: off, Detail: cause.Error()}
	if s.ErasedErr != nil {
		c.Detail += "; " + ErrErasureList.Error()
	}
	if h, err := s.frameHeader(off); err == nil && h.Kind == format.FrameData {
		c.Known, c.Log, c.First, c.Last = true, h.Log, h.First, h.Last
	}
	return c
}

// EndsAt reports whether the file has zeros from off to the end of that block, which marks its end if no frame follows.
// In a recycled file, stale bytes may follow from the next block on.
func (s *Scanner) EndsAt(off int64) (bool, error) {
	b, err := s.Bytes(off, int(min(env.BlockSize-off%env.BlockSize, s.Size-off)))
	return err == nil && len(bytes.TrimLeft(b, "\x00")) == 0, err
}
