package avro

import (
	"fmt"
	"math/big"
	"slices"
)

// checkPrecision rejects a decimal that its type cannot hold, in a value that the library has decoded with tags. The library's encoder
// checks that too. But if a tagged value fails, it tries the tag as a key of a bare map or record, and so writes a record's defaults in
// place of the value.
func checkPrecision(n *node, value any) error {
	if n == nil {
		return nil
	}
	switch v := value.(type) {
	case *big.Rat:
		if n.isDecimal() && !n.holds(v) {
			return fmt.Errorf("the decimal has too many digits for precision %d and scale %d", n.intProperty("precision"), n.intProperty("scale"))
		}
	case []any:
		for _, item := range v {
			if err := checkPrecision(n.element, item); err != nil {
				return err
			}
		}
	case map[string]any:
		for key, member := range v {
			err := checkPrecision(n.memberType(key), member)
			if err != nil && n.kind == kindRecord {
				return fmt.Errorf("field %s: %w", key, err)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// memberType returns the type of a record's field, a union's branch or a map's values. It returns nil if there is none.
func (n *node) memberType(key string) *node {
	if f := n.fieldsByName[key]; f != nil {
		return f.typ
	}
	if i := slices.IndexFunc(n.branches, func(branch *node) bool { return branch.tag() == key }); i >= 0 {
		return n.branches[i]
	}
	return n.element
}

// holds reports whether a decimal type represents a number exactly.
func (n *node) holds(number *big.Rat) bool {
	unscaled := new(big.Rat).SetInt(powerOfTen(n.intProperty("scale")))
	unscaled.Mul(unscaled, number)
	return unscaled.IsInt() && unscaled.Num().CmpAbs(powerOfTen(n.intProperty("precision"))) < 0
}

func powerOfTen(exponent int) *big.Int {
	return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(exponent)), nil)
}
