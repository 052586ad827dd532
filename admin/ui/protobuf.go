package ui

import (
	"encoding/binary"
	"math"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// maxField is the highest plausible field number. Data that is not Protobuf often appears to have higher ones.
const maxField = 10_000

// treeOfProtobuf decodes a message by field number, because the wire format has no names. It returns nil if b is not a valid message.
func treeOfProtobuf(b []byte) *treeNode { return message("", b, 0, &nodeBudget{}) }

func message(name string, b []byte, depth int, g *nodeBudget) *treeNode {
	if len(b) == 0 || !g.take(depth) {
		return nil
	}
	n := &treeNode{Name: name, Kind: "object"}
	for len(b) > 0 {
		number, kind, size := protowire.ConsumeTag(b)
		if size < 0 || number > maxField {
			return nil
		}
		b = b[size:]
		if size = protowire.ConsumeFieldValue(number, kind, b); size < 0 || kind == protowire.StartGroupType {
			return nil
		}
		if !g.take(depth + 1) {
			n.More = true
		} else {
			n.Kids = append(n.Kids, protoField(strconv.Itoa(int(number)), kind, b[:size], depth, g))
		}
		b = b[size:]
	}
	return n
}

func protoField(name string, kind protowire.Type, b []byte, depth int, g *nodeBudget) *treeNode {
	switch kind {
	case protowire.VarintType:
		v, _ := protowire.ConsumeVarint(b)
		return scalar(name, int64(v))
	case protowire.Fixed32Type:
		return scalar(name, numberOf(float64(math.Float32frombits(binary.LittleEndian.Uint32(b))), uint64(binary.LittleEndian.Uint32(b))))
	case protowire.Fixed64Type:
		return scalar(name, numberOf(math.Float64frombits(binary.LittleEndian.Uint64(b)), binary.LittleEndian.Uint64(b)))
	}
	inner, _ := protowire.ConsumeBytes(b)
	if isText(inner) {
		return scalar(name, string(inner))
	}
	if m := message(name, inner, depth+1, g); m != nil {
		return m
	}
	return scalar(name, append([]byte{}, inner...))
}

// numberOf guesses whether a fixed-width field is a float or an integer. An integer read as a float is close to zero.
func numberOf(fraction float64, whole uint64) any {
	if size := math.Abs(fraction); size > 1e-6 && size < 1e15 {
		return fraction
	}
	return whole
}

// withoutSchema strips the prefix that schema registry serializers write: a zero byte and the schema id.
func withoutSchema(b []byte) (id uint32, value []byte, ok bool) {
	if len(b) < 6 || b[0] != 0 {
		return 0, b, false
	}
	return binary.BigEndian.Uint32(b[1:]), b[5:], true
}
