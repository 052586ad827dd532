package controller

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
)

// coder encodes or decodes the fields of an event or command. One function, such as Event.code, serves both directions,
// so that they cannot disagree. Integers are zigzag varints, and strings and lists have a length prefix. After the
// first error, a coder does nothing.
type coder struct {
	buf     []byte // grows when writing, shrinks when reading
	reading bool
	version uint64 // the version of the event or command
	scratch []int32
	err     error
}

func (c *coder) fail(what string) {
	if c.err == nil {
		c.err = fmt.Errorf("%w: bad %s", ErrUnreadable, what)
	}
	c.buf = nil
}

func (c *coder) uvarint(v *uint64) {
	if !c.reading {
		c.buf = binary.AppendUvarint(c.buf, *v)
		return
	}
	u, n := binary.Uvarint(c.buf)
	if n <= 0 {
		c.fail("number")
		return
	}
	*v, c.buf = u, c.buf[n:]
}

func (c *coder) int64(v *int64) {
	u := uint64(*v)<<1 ^ uint64(*v>>63)
	c.uvarint(&u)
	if c.reading {
		*v = int64(u>>1) ^ -int64(u&1)
	}
}

func (c *coder) int32(v *int32) {
	w := int64(*v)
	c.int64(&w)
	if w < math.MinInt32 || w > math.MaxInt32 {
		c.fail("32-bit number")
		return
	}
	if c.reading {
		*v = int32(w)
	}
}

func (c *coder) int16(v *int16) {
	w := int64(*v)
	c.int64(&w)
	if w < math.MinInt16 || w > math.MaxInt16 {
		c.fail("16-bit number")
		return
	}
	if c.reading {
		*v = int16(w)
	}
}

func (c *coder) bool(v *bool) {
	var u uint64
	if *v {
		u = 1
	}
	c.uvarint(&u)
	if u > 1 {
		c.fail("flag")
	}
	if c.reading {
		*v = u == 1
	}
}

func (c *coder) str(v *string) {
	n := c.length(len(*v))
	if !c.reading {
		c.buf = append(c.buf, *v...)
		return
	}
	*v, c.buf = string(c.buf[:n]), c.buf[n:]
}

func (c *coder) optional(v **string) {
	present := *v != nil
	c.bool(&present)
	if c.reading {
		*v = nil
	}
	if !present {
		return
	}
	if c.reading {
		*v = new(string)
	}
	c.str(*v)
}

func (c *coder) uuid(v *[16]byte) {
	if !c.reading {
		c.buf = append(c.buf, v[:]...)
		return
	}
	if len(c.buf) < len(v) {
		c.fail("id")
		return
	}
	c.buf = c.buf[copy(v[:], c.buf):]
}

// ints encodes or decodes a list of numbers. A decoded list that equals like shares its memory, because most ISRs equal
// the replica list.
func (c *coder) ints(v *[]int32, like []int32) {
	n := c.length(len(*v))
	if !c.reading {
		for i := range *v {
			c.int32(&(*v)[i])
		}
		return
	}
	c.scratch = c.scratch[:0]
	for range n {
		var id int32
		c.int32(&id)
		c.scratch = append(c.scratch, id)
	}
	switch {
	case n == 0:
		*v = nil
	case slices.Equal(c.scratch, like):
		*v = like
	default:
		*v = slices.Clone(c.scratch)
	}
}

// length encodes or decodes a length. Decoding fails if the length exceeds the number of remaining bytes.
func (c *coder) length(n int) int {
	u := uint64(n)
	c.uvarint(&u)
	if !c.reading {
		return n
	}
	if u > uint64(len(c.buf)) {
		c.fail("length")
	}
	if c.err != nil {
		return 0
	}
	return int(u)
}

// sliceOf encodes or decodes a list, and calls each for every element.
func sliceOf[T any](c *coder, v *[]T, each func(*coder, *T)) {
	n := c.length(len(*v))
	if !c.reading {
		for i := range *v {
			each(c, &(*v)[i])
		}
		return
	}
	*v = nil
	for i := 0; i < n && c.err == nil; i++ { // no preallocation: a corrupt length must not cause a large allocation
		var element T
		each(c, &element)
		*v = append(*v, element)
	}
}
