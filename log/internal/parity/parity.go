// Package parity computes the redundancy from which the damaged pages of an immutable file can be restored. It does no I/O. Package log
// keeps it for each table of the index; ../../docs/format/index.md has the format.
//
// Each page has a checksum, which locates the damage. The pages are interleaved into stripes, and each stripe has the XOR of its pages:
//
//	page    0 1 2 3 4 5 6 7 8 9 ... 127 | 128 129 ...
//	stripe  0 1 2 3 4 5 6 7 0 1 ...   7 |   8   9 ...
//
// One damaged page in each stripe can be restored, and so can any 8 adjacent pages.
package parity

import (
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"hash/crc32"
)

const (
	// PageBytes is the unit of damage.
	PageBytes = 4 << 10

	stripePages  = 16
	groupStripes = 8
	groupPages   = stripePages * groupStripes

	magic     = "SBUSPAR1"
	headerLen = len(magic) + 8
	crcLen    = 4
)

var (
	// ErrInvalid means that the parity is corrupt, or belongs to a file of another size.
	ErrInvalid = errors.New("the parity file is invalid")
	// ErrUnrecoverable means that a stripe has more than one damaged page.
	ErrUnrecoverable = errors.New("too many pages are corrupt")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

func countPages(data []byte) int { return (len(data) + PageBytes - 1) / PageBytes }

// Page returns a page of data. The last one may be short.
func Page(data []byte, n int) []byte { return data[n*PageBytes : min((n+1)*PageBytes, len(data))] }

func stripeOf(page int) int { return page/groupPages*groupStripes + page%groupStripes }

// stripesLen returns the size of all stripes. Each is as long as its first page.
func stripesLen(data []byte) int {
	const groupBytes = groupPages * PageBytes
	return len(data)/groupBytes*groupStripes*PageBytes + min(len(data)%groupBytes, groupStripes*PageBytes)
}

func encodedLen(data []byte) int {
	return headerLen + countPages(data)*crcLen + stripesLen(data) + crcLen
}

// Compute returns the parity of data. It is a sixteenth of its size, plus up to 32 KiB.
func Compute(data []byte) []byte {
	out := append(make([]byte, 0, encodedLen(data)), magic...)
	out = binary.BigEndian.AppendUint64(out, uint64(len(data)))
	for n := range countPages(data) {
		out = binary.BigEndian.AppendUint32(out, checksum(Page(data, n)))
	}
	out = out[:len(out)+stripesLen(data)]
	stripes := out[len(out)-stripesLen(data):]
	for n := range countPages(data) {
		stripe := Page(stripes, stripeOf(n))
		subtle.XORBytes(stripe, stripe, Page(data, n))
	}
	return binary.BigEndian.AppendUint32(out, checksum(out))
}

// Restore corrects the damaged pages of data in place, and returns their numbers. Each of them matches its original checksum. After
// ErrUnrecoverable, the contents of data are undefined.
func Restore(data, parity []byte) (restored []int, err error) {
	if len(parity) != encodedLen(data) || string(parity[:len(magic)]) != magic {
		return nil, ErrInvalid
	}
	body := parity[:len(parity)-crcLen]
	if binary.BigEndian.Uint64(body[len(magic):]) != uint64(len(data)) || binary.BigEndian.Uint32(parity[len(body):]) != checksum(body) {
		return nil, ErrInvalid
	}
	stripes := body[len(body)-stripesLen(data):]
	intact := func(n int) bool { return checksum(Page(data, n)) == binary.BigEndian.Uint32(body[headerLen+n*crcLen:]) }
	for n := range countPages(data) {
		if intact(n) {
			continue
		}
		page := Page(data, n)
		copy(page, Page(stripes, stripeOf(n)))
		group := n - n%groupPages
		for other := group + n%groupStripes; other < min(group+groupPages, countPages(data)); other += groupStripes {
			if other != n {
				subtle.XORBytes(page, page, Page(data, other))
			}
		}
		if !intact(n) {
			return nil, ErrUnrecoverable
		}
		restored = append(restored, n)
	}
	return restored, nil
}
