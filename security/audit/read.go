package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"time"
)

// Entry is a line of the file that was read.
type Entry struct {
	Time time.Time `json:"time"`
	Event
	Count    int   `json:"count"`
	Lost     int   `json:"lost"`
	Position int64 `json:"-"` // of the line in the file
}

const (
	// MostRead is how much of the end of the file Read looks at.
	MostRead  = 64 << 20
	readChunk = 256 << 10
)

// Read gives the lines of the file to take, the last one first, until take returns false. wanted says of a line's text whether it is worth decoding. Lines
// that are no events are left out. What logrotate has moved away is not read.
func (l *Log) Read(wanted func(line []byte) bool, take func(Entry) bool) error {
	f, err := l.e.FS.Open(l.name)
	if err != nil {
		return err
	}
	end, err := f.Size()
	var rest []byte // the beginning of a line that continues behind it
	for least := max(end-MostRead, 0); err == nil && end > least; {
		chunk := make([]byte, min(readChunk, end), min(readChunk, end)+int64(len(rest)))
		end -= int64(len(chunk))
		if _, err = f.ReadAt(chunk, end); err != nil {
			break
		}
		text := append(chunk, rest...)
		for {
			line := bytes.LastIndexByte(text[:max(len(text)-1, 0)], '\n') + 1
			if line == 0 && end > 0 {
				break
			}
			var e Entry
			if wanted(text[line:]) && json.Unmarshal(text[line:], &e) == nil {
				if e.Position = end + int64(line); !take(e) {
					return f.Close()
				}
			}
			if text = text[:line]; line == 0 {
				break
			}
		}
		rest = text
	}
	return errors.Join(err, f.Close())
}
