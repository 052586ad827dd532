// Package gunzip is a fast path for the gzip data that producers usually send: one member (RFC 1952) without optional header fields, with
// DEFLATE blocks (RFC 1951). It decodes from one slice into another, so unlike a streaming decoder it needs
// no window and reads its input eight bytes at a time.
//
// It accepts only valid data, but not all of it. Callers pass what it declines to a general decoder, which also reports the errors.
package gunzip

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sync"
)

const (
	headerLen  = 10
	trailerLen = 8
	maxRatio   = 1032 // a match of 258 bytes in two bits

	// Slack is how many bytes after the data Decode may overwrite.
	Slack = 32
)

// plainHeader is the magic number, the method DEFLATE and no flags.
var plainHeader = []byte{0x1f, 0x8b, 8, 0}

// Size returns the decompressed size that src claims. It returns false if that exceeds limit or src is not eligible.
func Size(src []byte, limit int) (int, bool) {
	if len(src) <= headerLen+trailerLen || len(src) > limit || !bytes.HasPrefix(src, plainHeader) {
		return 0, false
	}
	size := int64(binary.LittleEndian.Uint32(src[len(src)-4:]))
	return int(size), size <= min(int64(limit), maxRatio*int64(len(src)))
}

// Decode decompresses src, which Size has accepted, and verifies its length and checksum. dst must be Slack bytes longer than that size.
func Decode(dst, src []byte) bool {
	d := decoders.Get().(*decoder)
	d.src, d.dst = src, dst
	d.bit, d.out = 8*headerLen, 0
	end, size := len(src)-trailerLen, len(dst)-Slack
	ok := d.blocks() && int((d.bit+7)/8) == end && d.out == size
	d.src, d.dst = nil, nil
	decoders.Put(d)
	return ok && crc32.ChecksumIEEE(dst[:size]) == binary.LittleEndian.Uint32(src[end:])
}

var decoders = sync.Pool{New: func() any { return new(decoder) }}

type decoder struct {
	src, dst []byte
	bit      uint // position in src
	out      int  // position in dst

	literals, distances, lengths code // of the current dynamic block
}

// peek returns at least 57 bits from a position. The trailer makes that possible everywhere in the blocks; past them it returns zeros.
func peek(src []byte, bit uint) uint64 {
	if i := bit / 8; i+8 <= uint(len(src)) {
		return binary.LittleEndian.Uint64(src[i:i+8]) >> (bit % 8)
	}
	return 0
}

func (d *decoder) read(bits uint) int {
	v := peek(d.src, d.bit) & (1<<bits - 1)
	d.bit += bits
	return int(v)
}

// blocks decodes all blocks. It terminates on truncated input, because zeros either fill dst or begin an invalid stored block.
func (d *decoder) blocks() bool {
	for {
		last, ok := d.read(1) == 1, false
		switch d.read(2) {
		case 0:
			ok = d.stored()
		case 1:
			ok = d.symbols(fixedCodes())
		case 2:
			ok = d.readCodes() && d.symbols(&d.literals, &d.distances)
		}
		if last || !ok {
			return ok
		}
	}
}

func (d *decoder) stored() bool {
	d.bit = (d.bit + 7) &^ 7
	n := d.read(16)
	complement := d.read(16)
	from := int(d.bit / 8)
	if n^complement != 0xffff || from+n > len(d.src) || d.out+n > len(d.dst) {
		return false
	}
	d.out += copy(d.dst[d.out:], d.src[from:from+n])
	d.bit += 8 * uint(n)
	return true
}

var lengthOrder = [...]uint8{16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15}

// readCodes reads the header of a dynamic block (RFC 1951, 3.2.7).
func (d *decoder) readCodes() bool {
	literals := 257 + d.read(5)
	distances := 1 + d.read(5)
	var header [len(lengthOrder)]uint8
	for _, symbol := range lengthOrder[:4+d.read(4)] {
		header[symbol] = uint8(d.read(3))
	}
	if literals > maxLiterals || distances > maxDistances || !d.lengths.build(header[:], literalSymbols) {
		return false
	}
	lengths := make([]uint8, 0, maxLiterals+maxDistances)
	for len(lengths) < literals+distances {
		e := d.lengths.table[peek(d.src, d.bit)%tableSize]
		d.bit += e.bits()
		length, repeat := uint8(e.base()), 1
		switch length {
		case 16:
			if len(lengths) == 0 {
				return false
			}
			length, repeat = lengths[len(lengths)-1], 3+d.read(2)
		case 17:
			length, repeat = 0, 3+d.read(3)
		case 18:
			length, repeat = 0, 11+d.read(7)
		}
		for range repeat {
			lengths = append(lengths, length)
		}
	}
	if len(lengths) != literals+distances || !d.literals.build(lengths[:literals], literalSymbols) {
		return false
	}
	// A block with one distance, or none, has an incomplete code for them. The two invalid symbols complete it.
	var padded [maxDistances + 2]uint8
	copy(padded[:], lengths[literals:])
	for invalid := maxDistances; !d.distances.build(padded[:], distanceSymbols); invalid++ {
		if invalid == len(padded) || slices.Max(padded[:]) > 1 {
			return false
		}
		padded[invalid] = 1
	}
	return true
}

// symbols decodes literals and matches up to the end of the block.
func (d *decoder) symbols(literals, distances *code) bool {
	for {
		d.commonSymbols(literals, distances)
		if d.out > len(d.dst)-Slack {
			return false
		}
		e, length := d.symbol(literals)
		switch {
		case e&isLiteral != 0:
			d.dst[d.out] = byte(e.base())
			d.out++
		case e&isMatch != 0:
			e, distance := d.symbol(distances)
			from, end := d.out-distance, d.out+length
			if e&isMatch == 0 || from < 0 || end > len(d.dst)-Slack {
				return false
			}
			for d.out < end {
				d.out += copy(d.dst[d.out:end], d.dst[from:d.out])
			}
		default:
			return e&isEnd != 0
		}
	}
}

// symbol decodes one symbol and its extra bits.
func (d *decoder) symbol(c *code) (e entry, value int) {
	window := peek(d.src, d.bit)
	if e = c.table[window%tableSize]; e == 0 {
		e = c.decodeLong(window)
	}
	d.bit += e.bits()
	return e, e.value(window)
}

// commonSymbols advances over literals and valid matches, and stops before anything else: a long codeword, a match that overlaps its
// copy, or the end of the block or of dst. One peek covers four literals or one match, and the codeword after them.
//
// The loop calls no function, so its variables stay in registers. It takes each next entry from the bits that remain in the window,
// so that the processor need not wait for the next peek.
func (d *decoder) commonSymbols(literals, distances *code) {
	src, dst := d.src, d.dst[:len(d.dst):len(d.dst)]
	bit, out := d.bit, d.out
	e := literals.table[peek(src, bit)%tableSize]
	for out <= len(dst)-Slack {
		window := peek(src, bit)
		if e&isLiteral != 0 {
			for end := out + 4; e&isLiteral != 0 && out < end; out++ {
				dst[out] = byte(e.base())
				bit += e.bits()
				window >>= e.bits()
				e = literals.table[window%tableSize]
			}
			continue
		}
		end := out + e.value(window)
		window >>= e.bits()
		distance := distances.table[window%tableSize]
		from := out - distance.value(window)
		if e&distance&isMatch == 0 || from < 0 || out-from < 16 || end > len(dst)-Slack {
			break
		}
		bit += e.bits() + distance.bits()
		e = literals.table[window>>distance.bits()%tableSize]
		for ; out < end; out, from = out+Slack, from+Slack { // moves of 16 bytes compile to single instructions
			to, match := (*[Slack]byte)(dst[out:out+Slack]), (*[Slack]byte)(dst[from:from+Slack])
			*(*[16]byte)(to[:]) = [16]byte(match[:])
			*(*[16]byte)(to[16:]) = [16]byte(match[16:])
		}
		out = end
	}
	d.bit, d.out = bit, out
}
