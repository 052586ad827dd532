package ui

import (
	"encoding/binary"
	"math"
	"time"
)

// treeOfMsgPack returns nil unless b is exactly one MessagePack map or array.
func treeOfMsgPack(b []byte) *treeNode {
	if len(b) < 2 || b[0]&0xe0 != 0x80 && (b[0] < 0xdc || b[0] > 0xdf) { // not the start of a map or an array
		return nil
	}
	r := &msgPack{rest: b}
	n := r.value("", 0)
	if r.bad || len(r.rest) > 0 {
		return nil
	}
	return n
}

// msgPack is a sequential MessagePack decoder.
type msgPack struct {
	rest []byte
	bad  bool
	nodeBudget
}

func (r *msgPack) take(n int) []byte {
	if r.bad || n < 0 || n > len(r.rest) {
		r.bad = true
		return nil
	}
	taken := r.rest[:n]
	r.rest = r.rest[n:]
	return taken
}

// uint reads a number of 1, 2, 4 or 8 bytes.
func (r *msgPack) uint(size int) uint64 {
	var whole [8]byte
	copy(whole[8-size:], r.take(size))
	return binary.BigEndian.Uint64(whole[:])
}

func (r *msgPack) value(name string, depth int) *treeNode {
	first := r.take(1)
	if r.bad || !r.nodeBudget.take(depth) {
		r.bad = true
		return nil
	}
	switch c := first[0]; {
	case c <= 0x7f:
		return scalar(name, int64(c))
	case c <= 0x8f:
		return r.list(name, "object", int(c&0x0f), depth)
	case c <= 0x9f:
		return r.list(name, "list", int(c&0x0f), depth)
	case c <= 0xbf:
		return r.text(name, int(c&0x1f))
	case c >= 0xe0:
		return scalar(name, int64(int8(c)))
	case c == 0xc0:
		return scalar(name, nil)
	case c == 0xc2, c == 0xc3:
		return scalar(name, c == 0xc3)
	case c >= 0xc4 && c <= 0xc6:
		return scalar(name, r.take(int(r.uint(1<<(c-0xc4)))))
	case c >= 0xc7 && c <= 0xc9:
		return r.extension(name, int(r.uint(1<<(c-0xc7))))
	case c == 0xca:
		return scalar(name, math.Float32frombits(uint32(r.uint(4))))
	case c == 0xcb:
		return scalar(name, math.Float64frombits(r.uint(8)))
	case c >= 0xcc && c <= 0xcf:
		return scalar(name, r.uint(1<<(c-0xcc)))
	case c >= 0xd0 && c <= 0xd3:
		bits := 8 << (c - 0xd0)
		return scalar(name, int64(r.uint(bits/8))<<(64-bits)>>(64-bits))
	case c >= 0xd4 && c <= 0xd8:
		return r.extension(name, 1<<(c-0xd4))
	case c >= 0xd9 && c <= 0xdb:
		return r.text(name, int(r.uint(1<<(c-0xd9))))
	case c == 0xdc || c == 0xdd:
		return r.list(name, "list", int(r.uint(2<<(c-0xdc))), depth)
	case c == 0xde || c == 0xdf:
		return r.list(name, "object", int(r.uint(2<<(c-0xde))), depth)
	}
	r.bad = true // 0xc1 is unused in MessagePack
	return nil
}

func (r *msgPack) text(name string, size int) *treeNode {
	b := r.take(size)
	if !isText(b) {
		return scalar(name, append([]byte{}, b...))
	}
	return scalar(name, string(b))
}

func (r *msgPack) list(name, kind string, size, depth int) *treeNode {
	n := &treeNode{Name: name, Kind: kind}
	for i := 0; i < size && !r.bad; i++ {
		field := ""
		if kind == "object" {
			if key := r.value("", depth+1); key != nil {
				field = key.Line(shortValue)
				if key.Kind == "text" {
					field = key.Text
				}
			}
		}
		if child := r.value(field, depth+1); child != nil {
			n.Kids = append(n.Kids, child)
		}
	}
	return n
}

// extension decodes an extension type. Only the predefined timestamp type is interpreted.
func (r *msgPack) extension(name string, size int) *treeNode {
	kind := r.take(1)
	b := r.take(size)
	if r.bad {
		return nil
	}
	var at time.Time
	switch {
	case int8(kind[0]) != -1:
		return scalar(name, b)
	case size == 4:
		at = time.Unix(int64(binary.BigEndian.Uint32(b)), 0)
	case size == 8:
		both := binary.BigEndian.Uint64(b)
		at = time.Unix(int64(both&(1<<34-1)), int64(both>>34))
	case size == 12:
		at = time.Unix(int64(binary.BigEndian.Uint64(b[4:])), int64(binary.BigEndian.Uint32(b)))
	default:
		return scalar(name, b)
	}
	return scalar(name, at.UTC().Format(time.RFC3339Nano))
}
