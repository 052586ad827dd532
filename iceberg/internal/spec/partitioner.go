package spec

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

// Partitioner applies a Transform that reads columns. It is not safe for concurrent use.
type Partitioner struct {
	terms  []term
	buffer []byte
	last   PartitionValue // saves an allocation while the partition stays the same
}

// NewPartitioner fails if the schema lacks a suitable source column.
func NewPartitioner(t Transform, schema Schema) (*Partitioner, error) {
	terms, err := t.terms(schema)
	return &Partitioner{terms: terms}, err
}

// SourceIDs returns the field ids of the columns whose values Partition takes.
func (p *Partitioner) SourceIDs() []int {
	ids := make([]int, len(p.terms))
	for i, t := range p.terms {
		ids[i] = t.source.ID
	}
	return ids
}

// Partition returns the partition of a row. It reports false if that cannot be represented, so that the row needs an unpartitioned file.
func (p *Partitioner) Partition(values []Datum) (PartitionValue, bool) {
	p.buffer = p.buffer[:0]
	for i, t := range p.terms {
		result, ok := t.apply(values[i])
		if !ok {
			return PartitionValue{}, false
		}
		p.buffer = appendDatum(p.buffer, t.resultType().Kind, result)
	}
	if p.last.Tuple != string(p.buffer) {
		p.last.Tuple = string(p.buffer)
	}
	return p.last, true
}

// The first bytes of the elements of PartitionValue.Tuple.
const (
	nullElement    = 'n'
	integerElement = 'i' // followed by decimal digits
	decimalElement = 'd' // followed by hex digits
	bytesElement   = 'x' // followed by hex digits
)

// appendDatum appends an element and a semicolon to a tuple. The text stays the same when the column's type is promoted.
func appendDatum(tuple []byte, kind Kind, v Datum) []byte {
	switch {
	case !v.Valid:
		tuple = append(tuple, nullElement)
	case kind.isInteger():
		tuple = strconv.AppendInt(append(tuple, integerElement), v.Int, 10)
	case kind == Decimal:
		tuple = hex.AppendEncode(append(tuple, decimalElement), v.Bytes)
	default:
		tuple = hex.AppendEncode(append(tuple, bytesElement), v.Bytes)
	}
	return append(tuple, ';')
}

// element is a decoded part of a partition value.
type element struct {
	Datum
	form byte
}

// elements decodes the value of a partition spec with that many fields.
func (p PartitionValue) elements(count int) ([]element, error) {
	switch {
	case p.Tuple == "" && count == 0:
		return nil, nil
	case p.Tuple == "" && count == 1:
		return []element{{Datum{Valid: p.Valid, Int: int64(p.Units)}, integerElement}}, nil
	}
	texts := strings.Split(strings.TrimSuffix(p.Tuple, ";"), ";")
	elements := make([]element, len(texts))
	for i, text := range texts {
		if text == "" || len(texts) != count {
			return nil, fmt.Errorf("partition %q does not have %d values", p.Tuple, count)
		}
		e := &elements[i]
		e.form = text[0]
		e.Valid = e.form != nullElement
		var err error
		if e.form == integerElement {
			e.Int, err = strconv.ParseInt(text[1:], 10, 64)
		} else {
			e.Bytes, err = hex.AppendDecode([]byte{}, []byte(text[1:]))
		}
		if err != nil {
			return nil, fmt.Errorf("invalid partition %q: %w", p.Tuple, err)
		}
	}
	return elements, nil
}
