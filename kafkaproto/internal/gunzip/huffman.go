package gunzip

import (
	"bytes"
	"math/bits"
	"slices"
	"sync"
)

const (
	maxCodeBits = 15
	tableBits   = 10
	tableSize   = 1 << tableBits

	// The valid symbols of each alphabet. The fixed codes have two more, which must not occur.
	maxLiterals  = 286
	maxDistances = 30
)

// entry describes a symbol: bits 0-5 are the length of its codeword and extra bits together, 8-11 that of the codeword, 13-15 its kind
// (none if it is invalid), and 16-31 its base value.
type entry uint32

const (
	isLiteral entry = 1 << (13 + iota)
	isMatch         // a length or a distance
	isEnd
)

func (e entry) bits() uint { return uint(e & 63) }
func (e entry) base() int  { return int(e >> 16) }

// value adds the extra bits to the base value. window begins with the codeword.
func (e entry) value(window uint64) int { return e.base() + int(window&(1<<e.bits()-1)>>(e>>8&15)) }

// The alphabets (RFC 1951, 3.2.5), as entries without a codeword.
var literalSymbols, distanceSymbols = alphabets()

func alphabets() (literals, distances []entry) {
	matches := func(list []entry, n, base, perExtraBit int) []entry {
		for i := range n {
			extra := max(i/perExtraBit-1, 0)
			list = append(list, entry(base<<16|extra)|isMatch)
			base += 1 << extra
		}
		return list
	}
	for b := range entry(256) {
		literals = append(literals, b<<16|isLiteral)
	}
	literals = matches(append(literals, isEnd), 28, 3, 4)
	return append(literals, 258<<16|isMatch, 0, 0), append(matches(nil, maxDistances, 1, 2), 0, 0)
}

// fixedCodes returns the codes of RFC 1951, 3.2.6.
var fixedCodes = sync.OnceValues(func() (literals, distances *code) {
	run := func(n int, length uint8) []uint8 { return bytes.Repeat([]uint8{length}, n) }
	literals, distances = new(code), new(code)
	literals.build(slices.Concat(run(144, 8), run(112, 9), run(24, 7), run(8, 8)), literalSymbols)
	distances.build(run(32, 5), distanceSymbols)
	return literals, distances
})

// code is a canonical Huffman code.
type code struct {
	table  [tableSize]entry       // by the next bits of input; 0 where they begin a longer codeword
	count  [maxCodeBits + 1]int   // of codewords, by length
	sorted [maxLiterals + 2]entry // by codeword
}

// build makes the code with the given codeword lengths. It returns false unless every sequence of bits begins with exactly one codeword.
func (c *code) build(lengths []uint8, symbols []entry) bool {
	clear(c.count[:])
	for _, length := range lengths {
		if length > 0 {
			c.count[length]++
		}
	}
	var next [maxCodeBits + 1]int // index in sorted
	unused := 1
	for length := 1; length <= maxCodeBits; length++ {
		next[length] = next[length-1] + c.count[length-1]
		unused = 2*unused - c.count[length]
	}
	if unused != 0 {
		return false
	}
	for symbol, length := range lengths {
		if length > 0 {
			c.sorted[next[length]] = symbols[symbol] + entry(length)<<8 + entry(length)
			next[length]++
		}
	}
	// The table doubles for each length, which repeats the shorter codewords for both values of the new bit.
	c.table[0] = 0
	var codeword uint16
	for length := 1; length <= tableBits; length++ {
		half := 1 << (length - 1)
		copy(c.table[half:], c.table[:half])
		for _, e := range c.sorted[next[length-1]:next[length]] {
			c.table[bits.Reverse16(codeword)>>(16-length)] = e
			codeword++
		}
		codeword <<= 1
	}
	return true
}

// decodeLong decodes a codeword bit by bit.
func (c *code) decodeLong(window uint64) entry {
	rank, first := 0, 0 // among the codewords of one length; their index in sorted
	for length := 1; ; length++ {
		rank = rank<<1 | int(window&1)
		if rank < c.count[length] {
			return c.sorted[first+rank]
		}
		rank -= c.count[length]
		first += c.count[length]
		window >>= 1
	}
}
