package spec

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math/big"
	"time"
)

// partitionRecord converts the partition values of one spec to and from their form in manifests.
type partitionRecord struct {
	transform Transform
	fields    []partitionRecordField
}

type partitionRecordField struct {
	id     int
	name   string
	result Type
}

func newPartitionRecord(schema Schema, partitioning PartitionSpec) (partitionRecord, error) {
	terms, err := partitioning.terms(schema)
	if err != nil {
		return partitionRecord{}, err
	}
	r := partitionRecord{transform: transformOf(terms, schema)}
	for i, f := range partitioning.Fields {
		name := avroName(f.Name)
		if r.transform.isTemporal() { // existing manifests have this name, whatever another engine has called the field
			name = terms[i].fieldName(schema)
		}
		r.fields = append(r.fields, partitionRecordField{f.ID, name, terms[i].resultType()})
	}
	return r, nil
}

func (r partitionRecord) avroSchema() string {
	var fields []string
	for _, f := range r.fields {
		fields = append(fields, avroOptional(f.id, f.name, f.avroType()))
	}
	return avroRecord("r102", fields...)
}

// avroType follows appendix A of the specification.
func (f partitionRecordField) avroType() string {
	switch t := f.result; t.Kind {
	case Date:
		return `{"type":"int","logicalType":"date"}`
	case Time:
		return `{"type":"long","logicalType":"time-micros"}`
	case Timestamp, TimestampTZ:
		return fmt.Sprintf(`{"type":"long","logicalType":"timestamp-micros","adjust-to-utc":%t}`, t.Kind == TimestampTZ)
	case Decimal:
		size := len(twosComplement(powerOfTen(t.Precision), 0))
		return fmt.Sprintf(`{"type":"fixed","name":"decimal_%d","size":%d,"logicalType":"decimal","precision":%d,"scale":%d}`, f.id, size, t.Precision, t.Scale)
	case Fixed:
		return fmt.Sprintf(`{"type":"fixed","name":"fixed_%d","size":%d}`, f.id, t.Length)
	case Binary:
		return `"bytes"`
	}
	return fmt.Sprintf("%q", f.result.String())
}

// encode returns the Avro record of a partition, and widens the summaries to include it.
func (r partitionRecord) encode(p PartitionValue, ranges []fieldRange) (map[string]any, error) {
	if r.transform.ReadsColumns() != (p.Tuple != "") {
		return nil, fmt.Errorf("partition %+v is not a result of the transform %s", p, r.transform)
	}
	elements, err := p.elements(len(r.fields))
	if err != nil {
		return nil, err
	}
	record := make(map[string]any, len(r.fields))
	for i, f := range r.fields {
		record[f.name] = f.avroValue(elements[i].Datum)
		ranges[i].include(f.result.Kind, elements[i].Datum)
	}
	return record, nil
}

func (f partitionRecordField) avroValue(v Datum) any {
	switch kind := f.result.Kind; {
	case !v.Valid:
		return nil
	case kind == Boolean:
		return v.Int != 0
	case kind == Int || kind == Date:
		return int32(v.Int)
	case kind.isInteger():
		return v.Int
	case kind == Decimal:
		return new(big.Rat).SetFrac(unscaled(v.Bytes), powerOfTen(f.result.Scale))
	case kind == String:
		return string(v.Bytes)
	}
	return v.Bytes
}

// decode is the inverse of encode. The record may date from before the promotion of a source column.
func (r partitionRecord) decode(record map[string]any) (PartitionValue, error) {
	var tuple []byte
	for _, f := range r.fields {
		value, present := record[f.name]
		v, ok := f.datum(value)
		if !present || !ok {
			return PartitionValue{}, fmt.Errorf("partition field %s is missing or has the wrong type", f.name)
		}
		if r.transform.isTemporal() {
			return PartitionValue{Valid: v.Valid, Units: int32(v.Int)}, nil
		}
		tuple = appendDatum(tuple, f.result.Kind, v)
	}
	return PartitionValue{Tuple: string(tuple)}, nil
}

func (f partitionRecordField) datum(value any) (v Datum, ok bool) {
	v.Valid = value != nil
	switch value := value.(type) {
	case nil:
	case bool:
		if value {
			v.Int = 1
		}
	case int32:
		v.Int = int64(value)
	case int64:
		v.Int = value
	case time.Duration:
		v.Int = value.Microseconds()
	case time.Time:
		v.Int = value.UnixMicro()
		if f.result.Kind == Date {
			v.Int = value.Unix() / secondsPerDay
		}
	case *big.Rat:
		n := new(big.Int).Mul(value.Num(), powerOfTen(f.result.Scale))
		v.Bytes = twosComplement(n.Quo(n, value.Denom()), 0)
	case string:
		v.Bytes = []byte(value)
	case []byte:
		v.Bytes = value
	default:
		return v, false
	}
	return v, true
}

// fieldRange collects the values of one partition field in a manifest.
type fieldRange struct {
	hasNull      bool
	lower, upper Datum
}

func (r *fieldRange) include(kind Kind, v Datum) {
	if !v.Valid {
		r.hasNull = true
		return
	}
	if !r.lower.Valid || compareData(kind, v, r.lower) < 0 {
		r.lower = v
	}
	if !r.upper.Valid || compareData(kind, v, r.upper) > 0 {
		r.upper = v
	}
}

func compareData(kind Kind, a, b Datum) int {
	if kind == Decimal {
		return unscaled(a.Bytes).Cmp(unscaled(b.Bytes))
	}
	return cmp.Or(cmp.Compare(a.Int, b.Int), bytes.Compare(a.Bytes, b.Bytes))
}

func (r fieldRange) summary(kind Kind) FieldSummary {
	s := FieldSummary{ContainsNull: r.hasNull, ContainsNaN: new(false)}
	if r.lower.Valid {
		s.Lower = new(encodeBound(kind, r.lower))
		s.Upper = new(encodeBound(kind, r.upper))
	}
	return s
}

// encodeBound is the binary single-value serialization of appendix D.
func encodeBound(kind Kind, v Datum) []byte {
	switch {
	case kind == Boolean:
		return []byte{byte(v.Int)}
	case kind == Int || kind == Date:
		return binary.LittleEndian.AppendUint32(nil, uint32(v.Int))
	case kind.isInteger():
		return binary.LittleEndian.AppendUint64(nil, uint64(v.Int))
	}
	return v.Bytes
}

func decodeIntegerBound(b []byte) int64 {
	var padded [8]byte
	if copy(padded[:], b) == 4 {
		return int64(int32(binary.LittleEndian.Uint32(b)))
	}
	return int64(binary.LittleEndian.Uint64(padded[:]))
}

// MayContain reports whether a partition is within the range of a manifest from EncodeManifest.
func (f ManifestFile) MayContain(p PartitionValue) bool {
	if f.Partitions == nil {
		return true
	}
	elements, err := p.elements(len(*f.Partitions))
	if err != nil {
		return true
	}
	for i, e := range elements {
		if !(*f.Partitions)[i].mayContain(e) {
			return false
		}
	}
	return true
}

func (s FieldSummary) mayContain(e element) bool {
	switch {
	case !e.Valid:
		return s.ContainsNull
	case s.Lower == nil || s.Upper == nil:
		return false
	case e.form == integerElement:
		return decodeIntegerBound(*s.Lower) <= e.Int && e.Int <= decodeIntegerBound(*s.Upper)
	case e.form == decimalElement:
		return unscaled(*s.Lower).Cmp(unscaled(e.Bytes)) <= 0 && unscaled(e.Bytes).Cmp(unscaled(*s.Upper)) <= 0
	}
	return bytes.Compare(*s.Lower, e.Bytes) <= 0 && bytes.Compare(e.Bytes, *s.Upper) <= 0
}
