package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/streambus/streambus/internal/env"
)

// scanWindow is how much of a file is read at a time.
const scanWindow = 1 << 20

// headWindow is the size of the first read: many callers need only the first frame.
const headWindow = 64 << 10

// scanner reads the frames of a WAL file or a sorted file sequentially.
type scanner struct {
	id     uint32
	kind   fileKind
	path   string
	open   func(string) (env.File, error)
	handle env.File
	size   int64
	header fileHeader
	salt   uint64
	// first is the first record of a WAL file. It is nil if the header or the first frame is invalid, and firstErr then
	// holds the cause.
	first    *walEnd
	firstErr error
	sorted   []fileEnd   // the valid sorted files, which the first frame of a WAL file lists
	table    []sortedRun // the table in the first frame of a sorted file
	firstEnd int64       // where the first frame ends
	surveyed []uint32    // offsets of the frames that replay.controls needs; nil: it must read the whole file
	// erased is the file's erasure list. It is empty if the list is invalid, and erasedErr then holds the cause.
	erased      erasureList
	erasedErr   error
	hasErasures bool // also while the scanner is suspended

	sparse bool // bytes reads no more than requested
	buf    []byte
	at     int64 // position of buf
}

// openScanner opens a file and reads its header and its first frame. open is env.FS.Open or OpenDisk. An invalid header
// or frame is not returned as an error, but recorded in firstErr.
func openScanner(open func(string) (env.File, error), path string, directory [16]byte) (*scanner, error) {
	id, kind, ok := parseFileName(filepath.Base(path))
	if !ok {
		return nil, fmt.Errorf("%s is not a WAL file or a sorted file", path)
	}
	s := &scanner{id: id, kind: kind, salt: saltOf(directory, id), path: path, open: open}
	h, err := open(s.path)
	if err != nil {
		return nil, err
	}
	s.handle = h
	if s.size, err = h.Size(); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	s.firstErr = s.readFirst()
	if errors.Is(s.firstErr, ErrNewerFormat) || isIO(s.firstErr) {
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
	if errors.Is(err, ErrCorrupt) {
		s.erasedErr, err = err, nil
	}
	return err
}

// checkErasures checks the erasure list against the index.
func (s *scanner) checkErasures(stats erasureStats) *CorruptionError {
	if s.erasedErr == nil && s.erased.ranges.bytes() >= stats.listed {
		return nil
	}
	return &CorruptionError{File: s.path + erasedSuffix, Detail: errErasureList.Error()}
}

func (s *scanner) readFirst() error {
	b, err := s.bytes(0, fileHeaderLen)
	if err != nil {
		return err
	}
	if err := s.header.decode(s.kind, b); err != nil {
		return err
	}
	if s.header.id != s.id {
		return errFramePosition
	}
	h, payload, err := s.frame(fileHeaderLen)
	if err != nil {
		return err
	}
	if h.kind != frameControl {
		return errControl
	}
	s.firstEnd = fileHeaderLen + h.span()
	if s.kind == fileSorted {
		s.table, err = decodeTable(payload)
		return err
	}
	c, rest, err := nextControl(payload)
	if err != nil || c.kind != ctlEnd {
		return errControl
	}
	first := &walEnd{}
	if err := first.decode(c.body); err != nil {
		return err
	}
	s.first = first
	for len(rest) > 0 {
		if c, rest, err = nextControl(rest); err != nil {
			return err
		}
		if c.kind == ctlSorted {
			s.sorted = append(s.sorted, c.sorted())
		}
	}
	return nil
}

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
		if err := readFull(s.handle, s.buf, off); err != nil {
			s.buf = s.buf[:0]
			if !errors.Is(err, errReadFailed) { // the file has become shorter
				err = fmt.Errorf("%w: %w", errReadFailed, err)
			}
			return nil, err
		}
	}
	return s.buf[off-s.at:][:n], nil
}

// frameHeader reads the header at off. It does not verify the frame's checksum.
func (s *scanner) frameHeader(off int64) (h frameHeader, err error) {
	raw, err := s.bytes(off, frameHeaderLen)
	if err == nil {
		err = h.decode(raw)
	}
	if err == nil && h.at != at(s.id, off) {
		err = errFramePosition
	}
	return h, err
}

// frame reads and verifies the frame at off. The payload is valid until the next call.
//
// It returns an erased range as one frame without a payload. That has the sequence of the file's last frame. It counts as synced,
// because only sealed files are erased.
func (s *scanner) frame(off int64) (frameHeader, []byte, error) {
	if r, erased := s.erased.ranges.find(off); erased {
		h := frameHeader{kind: frameErased, at: at(s.id, off), sequence: s.erased.sequence, synced: at(s.id, r.end)}
		if off != r.begin {
			return h, nil, errFramePosition
		}
		h.length = uint32(r.end - off - frameHeaderLen)
		return h, nil, nil
	}
	h, err := s.frameHeader(off)
	if err != nil {
		return h, nil, err
	}
	whole, err := s.bytes(off, frameHeaderLen+int(h.length))
	if err != nil {
		return h, nil, err
	}
	payload := whole[frameHeaderLen:]
	return h, payload, checkFrame(&h, whole[:frameHeaderLen], payload, s.salt)
}

// resync returns the position of the next intact frame or erased range after off, or limit if there is none.
//
// The length in an invalid header cannot be trusted, so resync searches for the frame magic. A match counts only if it
// is aligned, if the header names this very file and position, and if the salted checksum matches. So neither a stale
// frame in a recycled file nor a record value that imitates a frame is accepted (see saltOf).
func (s *scanner) resync(off, limit int64) (int64, error) {
	limit = min(limit, s.erased.ranges.nextBegin(off))
	magic := binary.BigEndian.AppendUint32(nil, frameMagic)
	for off = alignUp(off + 1); off+frameHeaderLen <= limit; {
		b, err := s.bytes(off, int(min(scanWindow/2, limit-off)))
		if err != nil {
			return limit, err
		}
		i := bytes.Index(b, magic)
		if i < 0 {
			off = alignUp(off + int64(len(b)) - int64(len(magic)))
			if int64(len(b)) <= frameHeaderLen {
				return limit, nil
			}
			continue
		}
		candidate := off + int64(i)
		if candidate%frameAlign == 0 {
			if _, _, err := s.frame(candidate); err == nil {
				return candidate, nil
			} else if isIO(err) {
				return limit, err
			}
		}
		off = candidate&^(frameAlign-1) + frameAlign
	}
	return limit, nil
}

// corruptionAt describes the invalid frame at off. It takes the log and the offsets from the frame's header, which may
// be corrupt too.
func (s *scanner) corruptionAt(off int64, cause error) *CorruptionError {
	c := &CorruptionError{File: s.path, Position: off, Detail: cause.Error()}
	if s.erasedErr != nil {
		c.Detail += "; " + errErasureList.Error()
	}
	if h, err := s.frameHeader(off); err == nil && h.kind == frameData {
		c.Known, c.Log, c.First, c.Last = true, h.log, h.first, h.last
	}
	return c
}
