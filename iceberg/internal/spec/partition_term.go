package spec

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// The transforms of the specification, apart from the units of time.
const (
	identity = "identity"
	bucket   = "bucket"
	truncate = "truncate"
)

const secondsPerDay = 24 * 60 * 60

// maxPartitionBytes limits a string or binary partition value, because manifests and manifest lists repeat it.
const maxPartitionBytes = 256

// Datum is a primitive value other than a float. The zero value is null.
type Datum struct {
	Valid bool
	Int   int64  // of a boolean, int, long, date, time or timestamp
	Bytes []byte // of other types; a decimal is unscaled, in the fewest bytes of big-endian two's complement
}

func (k Kind) isInteger() bool {
	return slices.Contains([]Kind{Boolean, Int, Long, Date, Time, Timestamp, TimestampTZ}, k)
}

// term is one transform of the specification, applied to a column.
type term struct {
	function string
	argument int // of bucket and truncate
	source   source
}

// sourceKinds follows the specification, except for identity: engines disagree about the order of UUIDs, and NaN equals no partition.
var sourceKinds = map[string][]Kind{
	identity:      {Boolean, Int, Long, Decimal, Date, Time, Timestamp, TimestampTZ, String, Fixed, Binary},
	bucket:        {Int, Long, Decimal, Date, Time, Timestamp, TimestampTZ, String, UUID, Fixed, Binary},
	truncate:      {Int, Long, Decimal, String, Binary},
	string(Year):  {Date, Timestamp, TimestampTZ},
	string(Month): {Date, Timestamp, TimestampTZ},
	string(Day):   {Date, Timestamp, TimestampTZ},
	string(Hour):  {Timestamp, TimestampTZ},
}

// newTerm parses a transform such as "day" or "bucket[16]".
func newTerm(transform string, s source) (term, error) {
	function, argument, _ := strings.Cut(strings.TrimSuffix(transform, "]"), "[")
	t := term{function: function, source: s}
	t.argument, _ = strconv.Atoi(argument) // checked below
	kinds, known := sourceKinds[function]
	if !known || t.transform() != transform || (t.argument > 0) != (function == bucket || function == truncate) {
		return term{}, fmt.Errorf("unsupported partition transform %q", transform)
	}
	if !slices.Contains(kinds, s.Type.Kind) {
		return term{}, fmt.Errorf("%s does not apply to column %s of type %s", function, s.path, s.Type)
	}
	return t, nil
}

func (t term) transform() string {
	if t.argument == 0 {
		return t.function
	}
	return fmt.Sprintf("%s[%d]", t.function, t.argument)
}

// unit is valid if it is temporal.
func (t term) unit() Transform { return Transform(t.function) }

func (t term) resultType() Type {
	switch {
	case t.function == identity || t.function == truncate:
		return t.source.Type
	case t.unit() == Day:
		return Type{Kind: Date}
	}
	return Type{Kind: Int}
}

// apply reports false if the result is too long, or outside its type's range. The result may share memory with v.
func (t term) apply(v Datum) (_ Datum, ok bool) {
	kind := t.source.Type.Kind
	switch {
	case !v.Valid:
		return v, true
	case t.function == identity:
	case t.function == bucket:
		v = Datum{Valid: true, Int: int64(hash(kind, v)&math.MaxInt32) % int64(t.argument)}
	case t.function == truncate:
		if v, ok = t.truncate(v); !ok {
			return v, false
		}
	case kind != Date:
		v.Int = t.unit().units(v.Int)
	case t.unit() != Day:
		v.Int = t.unit().calendarUnits(time.Unix(v.Int*secondsPerDay, 0))
	}
	return v, len(v.Bytes) <= maxPartitionBytes && (t.resultType().Kind != Int || v.Int == int64(int32(v.Int)))
}

func (t term) truncate(v Datum) (_ Datum, ok bool) {
	switch t.source.Type.Kind {
	case Binary:
		v.Bytes = v.Bytes[:min(len(v.Bytes), t.argument)]
	case String:
		end := 0
		for i := 0; i < t.argument && end < len(v.Bytes); i++ {
			_, size := utf8.DecodeRune(v.Bytes[end:])
			end += size
		}
		v.Bytes = v.Bytes[:end]
	case Decimal:
		n := unscaled(v.Bytes)
		n.Sub(n, new(big.Int).Mod(n, big.NewInt(int64(t.argument))))
		return Datum{Valid: true, Bytes: twosComplement(n, 0)}, n.CmpAbs(powerOfTen(t.source.Type.Precision)) < 0
	default:
		width := int64(t.argument)
		rounded := v.Int - (v.Int%width+width)%width
		return Datum{Valid: true, Int: rounded}, rounded <= v.Int
	}
	return v, true
}

func powerOfTen(n int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil) }

func unscaled(b []byte) *big.Int {
	n := new(big.Int).SetBytes(b)
	if len(b) > 0 && int8(b[0]) < 0 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return n
}

// twosComplement is the inverse of unscaled. The result has at least minBytes.
func twosComplement(n *big.Int, minBytes int) []byte {
	if n.Sign() >= 0 {
		return n.FillBytes(make([]byte, max(n.BitLen()/8+1, minBytes)))
	}
	b := twosComplement(new(big.Int).Not(n), minBytes)
	for i := range b {
		b[i] = ^b[i]
	}
	return b
}

// hash is that of appendix B of the specification. An int hashes like a long, so a promotion keeps its bucket.
func hash(kind Kind, v Datum) uint32 {
	if kind.isInteger() {
		return murmur3(binary.LittleEndian.AppendUint64(make([]byte, 0, 8), uint64(v.Int)))
	}
	return murmur3(v.Bytes)
}

// murmur3 is the 32-bit x86 variant of MurmurHash3, with the seed 0.
func murmur3(b []byte) uint32 {
	mix := func(k uint32) uint32 { return bits.RotateLeft32(k*0xcc9e2d51, 15) * 0x1b873593 }
	length := uint32(len(b))
	var h uint32
	for ; len(b) >= 4; b = b[4:] {
		h = bits.RotateLeft32(h^mix(binary.LittleEndian.Uint32(b)), 13)*5 + 0xe6546b64
	}
	var tail [4]byte
	copy(tail[:], b)
	h ^= mix(binary.LittleEndian.Uint32(tail[:])) ^ length
	h = (h ^ h>>16) * 0x85ebca6b
	h = (h ^ h>>13) * 0xc2b2ae35
	return h ^ h>>16
}
