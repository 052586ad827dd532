package datafile

import (
	"encoding/binary"
	"fmt"
)

// levelBytes is the size of the two buffered levels of each value or null.
const levelBytes = 2

// Row receives the values of one row. The caller writes each field of a struct exactly once, in any order, with the method for the
// field's type. A struct, list or map that has content needs no call of its own. Values are copied.
type Row struct {
	columns      []column
	bytes, limit int
	err          error
}

// Err reports a null in a required column, or a row above its size limit. Callers check it in every loop whose length the input decides.
func (r *Row) Err() error {
	if r.bytes > r.limit && r.err == nil {
		r.err = fmt.Errorf("the value expands to more than %d bytes", r.limit)
	}
	return r.err
}

// Limit allows the row to grow by this many uncompressed bytes.
func (r *Row) Limit(bytes int) {
	r.bytes = 0
	r.limit = bytes
}

// Available returns the bytes that remain of the row's size limit.
func (r *Row) Available() int { return r.limit - r.bytes }

// Null writes a null of any type.
func (r *Row) Null(n *Node, level Level) {
	if n.group {
		for _, column := range n.Children {
			r.Null(column, level)
		}
		return
	}
	if n.Required {
		r.err = fmt.Errorf("the required column %q has no value", n.Name)
		return
	}
	r.fill(n, level, n.defined-1)
}

// Empty writes a list or map without elements.
func (r *Row) Empty(n *Node, level Level) { r.fill(n, level, n.defined) }

func (r *Row) fill(n *Node, level Level, defined uint8) {
	for i := n.first; i < n.end; i++ {
		r.columns[i].addLevels(level, defined)
	}
	r.bytes += levelBytes * (n.end - n.first)
}

func (r *Row) present(n *Node, level Level) *column {
	c := &r.columns[n.first]
	c.addLevels(level, n.defined)
	r.bytes += levelBytes + n.width
	return c
}

// Int writes an int, long, date, time or timestamp, or a boolean as 0 or 1.
func (r *Row) Int(n *Node, level Level, v int64) {
	c := r.present(n, level)
	c.values = appendInt(c.values, n.width, v)
}

// Float writes a float or double.
func (r *Row) Float(n *Node, level Level, v float64) {
	c := r.present(n, level)
	c.values = appendFloat(c.values, n.width, v)
}

// Decimal writes a decimal, which must fit the column's precision.
func (r *Row) Decimal(n *Node, level Level, v Int128) {
	c := r.present(n, level)
	c.values = appendDecimal(c.values, n.width, v)
}

// Bytes writes binary, a string in valid UTF-8, or a uuid or fixed of the column's length.
func (r *Row) Bytes(n *Node, level Level, v []byte) {
	c := r.present(n, level)
	if n.width == 0 {
		c.values = binary.LittleEndian.AppendUint32(c.values, uint32(len(v)))
		r.bytes += 4 + len(v)
	}
	c.values = append(c.values, v...)
}
