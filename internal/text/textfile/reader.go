package textfile

import (
	"bufio"
	"errors"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// byteOrderMark is what some editors and shells put at the start of a text file.
const byteOrderMark = "\ufeff"

// errBrokenUTF16 is returned by textReader for text that begins as UTF-16 and does not go on as such.
var errBrokenUTF16 = errors.New("the input has a UTF-16 byte order mark, but is not valid UTF-16: save it as UTF-8")

// textReader reads text that was written by any editor or shell. It drops a byte order mark and converts UTF-16 to
// UTF-8; every other byte comes through unchanged, whether it is valid UTF-8 or not. It reads ahead no more than it needs,
// so that lines typed at a terminal arrive at once.
type textReader struct {
	in      *bufio.Reader
	guess   bool // the text contains no NUL: one in its first two bytes means UTF-16 without a byte order mark
	started bool
	unit    func([]byte) uint16 // reads two bytes of UTF-16; nil if the input is not UTF-16
	pending []byte              // converted, but not yet returned by Read
}

// NewReader is Decode for a stream. With guess, it also detects UTF-16 without a byte order mark, for formats that have no NUL.
func NewReader(in io.Reader, guess bool) io.Reader {
	return &textReader{in: bufio.NewReaderSize(in, 64<<10), guess: guess}
}

func bigEndian(b []byte) uint16    { return uint16(b[0])<<8 | uint16(b[1]) }
func littleEndian(b []byte) uint16 { return uint16(b[1])<<8 | uint16(b[0]) }

// Read implements io.Reader.
func (t *textReader) Read(p []byte) (int, error) {
	if !t.started {
		t.started = true
		t.detect()
	}
	if t.unit == nil {
		return t.in.Read(p)
	}
	if len(t.pending) == 0 {
		if err := t.convert(); err != nil {
			return 0, err
		}
	}
	n := copy(p, t.pending)
	t.pending = t.pending[n:]
	return n, nil
}

// detect looks at the first bytes. Peek blocks until they are there, so it asks for a second and a third one only if the
// first can begin a byte order mark.
func (t *textReader) detect() {
	first, _ := t.in.Peek(1)
	if len(first) == 0 || !t.guess && first[0] != 0xef && first[0] != 0xfe && first[0] != 0xff {
		return
	}
	start, _ := t.in.Peek(2)
	if len(start) < 2 {
		return
	}
	mark := 0
	switch {
	case start[0] == 0xff && start[1] == 0xfe:
		t.unit, mark = littleEndian, 2
	case start[0] == 0xfe && start[1] == 0xff:
		t.unit, mark = bigEndian, 2
	case t.guess && start[0] != 0 && start[1] == 0:
		t.unit = littleEndian
	case t.guess && start[0] == 0 && start[1] != 0:
		t.unit = bigEndian
	case start[0] == byteOrderMark[0] && start[1] == byteOrderMark[1]:
		if start, _ = t.in.Peek(3); string(start) == byteOrderMark {
			mark = 3
		}
	}
	_, _ = t.in.Discard(mark) // they are buffered
}

// convert fills pending with what is buffered, at least one character.
func (t *textReader) convert() error {
	t.pending = t.pending[:0]
	for len(t.pending) == 0 || t.in.Buffered() >= 4 && len(t.pending) < 32<<10 {
		r, err := t.character()
		if err != nil {
			if len(t.pending) > 0 && errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
		t.pending = utf8.AppendRune(t.pending, r)
	}
	return nil
}

func (t *textReader) character() (rune, error) {
	var b [2]byte
	if _, err := io.ReadFull(t.in, b[:]); err != nil {
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = errBrokenUTF16
		}
		return 0, err
	}
	r := rune(t.unit(b[:]))
	if !utf16.IsSurrogate(r) {
		return r, nil
	}
	if _, err := io.ReadFull(t.in, b[:]); err != nil {
		return 0, errBrokenUTF16
	}
	if r = utf16.DecodeRune(r, rune(t.unit(b[:]))); r == utf8.RuneError {
		return 0, errBrokenUTF16
	}
	return r, nil
}
