package format

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
)

// FileKind is the kind of a data file.
type FileKind uint8

const (
	FileWAL    FileKind = 0
	FileSorted FileKind = 1 // written by a rewrite
	FileLinked FileKind = 2 // a segment of Apache Kafka
)

func (k FileKind) Suffix() string {
	return [...]string{FileWAL: ".wal", FileSorted: ".sorted", FileLinked: ".linked"}[k]
}

func (k FileKind) Name(id uint32) string { return fmt.Sprintf("%010d%s", id, k.Suffix()) }

// ParseName is the inverse of Name for WAL files and sorted files.
func ParseName(name string) (id uint32, kind FileKind, ok bool) {
	for _, kind = range []FileKind{FileWAL, FileSorted} {
		if base, is := strings.CutSuffix(name, kind.Suffix()); is && len(base) == 10 {
			n, err := strconv.ParseUint(base, 10, 32)
			return uint32(n), kind, err == nil
		}
	}
	return 0, FileWAL, false
}

// FileHeader is at the start of every WAL file and sorted file. See log/docs/format/wal.md.
type FileHeader struct {
	Kind      FileKind
	ID        uint32
	Directory [16]byte
	Created   int64 // ms
}

func (k FileKind) magic() string {
	if k == FileSorted {
		return sortedMagic
	}
	return fileMagic
}

func (h *FileHeader) Encode() []byte {
	b := make([]byte, FileHeaderLen)
	be := binary.BigEndian
	copy(b, h.Kind.magic())
	be.PutUint16(b[8:], Version)
	be.PutUint32(b[12:], h.ID)
	copy(b[16:32], h.Directory[:])
	be.PutUint64(b[40:], uint64(h.Created))
	be.PutUint32(b[60:], crc32.Checksum(b[:60], CRCTable))
	return b
}

var ErrFileHeader = errors.New("corrupt file header")

func (h *FileHeader) Decode(kind FileKind, b []byte) error {
	be := binary.BigEndian
	if len(b) < FileHeaderLen || string(b[:8]) != kind.magic() || crc32.Checksum(b[:60], CRCTable) != be.Uint32(b[60:]) {
		return ErrFileHeader
	}
	if v := be.Uint16(b[8:]); v > Version {
		return ErrNewerFormat
	}
	h.Kind, h.ID = kind, be.Uint32(b[12:])
	copy(h.Directory[:], b[16:32])
	h.Created = int64(be.Uint64(b[40:]))
	return nil
}
