package avro

import (
	"encoding/json"
	"fmt"
	"math/big"
	"strings"

	"github.com/twmb/avro"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
)

// Editable is Decode with decimals as numbers. exact reports whether Encode restores the value.
func Editable(s *Schema, data []byte) (text []byte, exact bool, err error) {
	standard, err := s.Decode(data)
	if err != nil {
		return nil, false, err
	}
	tree, err := jsontree.ParseValue(standard)
	if err != nil {
		return nil, false, err
	}
	if s.convertsDecimals() {
		tree = replaceDecimals(s.root, tree, decimalNumber)
	}
	text = []byte(jsontree.Print(tree))
	again, err := s.Encode(text)
	return text, err == nil && s.sameValue(data, again), nil
}

// sameValue compares two encodings, whose maps and blocks may differ in their order and sizes.
func (s *Schema) sameValue(a, b []byte) bool {
	codec, err := s.plain()
	if err != nil {
		return false
	}
	x, errA := s.unmarshal(codec, a, avro.TaggedUnions())
	y, errB := s.unmarshal(codec, b, avro.TaggedUnions())
	return errA == nil && errB == nil && fmt.Sprintf("%#v", x) == fmt.Sprintf("%#v", y) // unlike with reflect.DeepEqual, NaN equals NaN
}

// convertsDecimals reports whether Encode accepts numbers for decimals. It does not if the library has rejected the schema's logical types.
func (s *Schema) convertsDecimals() bool {
	codec, err := s.codec()
	return err == nil && strings.Contains(codec.String(), `"logicalType"`)
}

// CheckDecimals rejects a decimal that is given as a string, which Avro's JSON encoding reads as the bytes of its characters.
func CheckDecimals(s *Schema, text []byte) error {
	tree, err := jsontree.ParseValue(text)
	if err != nil || !s.convertsDecimals() {
		return err
	}
	replaceDecimals(s.root, tree, func(_ *node, given string) any {
		err = fmt.Errorf("the decimal %.40q is a string, which would be read as bytes: write it as a number, without quotes", given)
		return given
	})
	return err
}

func (n *node) logicalType() string {
	logical, _ := jsontree.Lookup[string](n.properties, "logicalType")
	return logical
}

// isDecimal is false for an invalid decimal, which Avro treats as its underlying type.
func (n *node) isDecimal() bool {
	precision, scale := n.intProperty("precision"), n.intProperty("scale")
	return (n.kind == "bytes" || n.kind == kindFixed) && n.logicalType() == "decimal" && precision > 0 && precision <= maxPrecision && scale >= 0 && scale <= precision
}

// decimalNumber converts a decimal in Avro's JSON encoding, which has a character for each byte of a two's complement.
func decimalNumber(n *node, encoded string) any {
	var raw []byte
	for _, r := range encoded {
		raw = append(raw, byte(r))
	}
	if len(raw) == 0 || len(raw) > maxPrecision {
		return encoded
	}
	unscaled := new(big.Int).SetBytes(raw)
	if raw[0] >= 0x80 {
		unscaled.Sub(unscaled, new(big.Int).Lsh(big.NewInt(1), uint(8*len(raw))))
	}
	scale := n.intProperty("scale")
	return json.Number(new(big.Rat).SetFrac(unscaled, powerOfTen(scale)).FloatString(scale))
}

// replaceDecimals replaces the strings that stand for decimals within a JSON value of type n. It modifies the value.
func replaceDecimals(n *node, value any, replace func(*node, string) any) any {
	return transform(n, value, func(n *node, value any) any {
		if text, ok := value.(string); ok && n.isDecimal() {
			return replace(n, text)
		}
		return value
	})
}
