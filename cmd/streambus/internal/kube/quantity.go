package kube

import (
	"math/big"
	"strings"
)

// quantity is a Kubernetes quantity, such as 10Gi. The API server rewrites it: 1024Mi becomes 1Gi.
type quantity string

// UnmarshalJSON accepts a string or a number.
func (q *quantity) UnmarshalJSON(text []byte) error {
	*q = quantity(strings.Trim(string(text), `"`))
	return nil
}

func (q quantity) equal(other quantity) bool {
	a, b := q.value(), other.value()
	return q == other || a != nil && b != nil && a.Cmp(b) == 0
}

// value returns nil if the quantity is invalid.
func (q quantity) value() *big.Rat {
	text, base := string(q), int64(1000)
	if number, binary := strings.CutSuffix(text, "i"); binary {
		text, base = number, 1024
	}
	if number, milli := strings.CutSuffix(text, "m"); milli {
		text = number + "e-3"
	}
	var exponent int64
	for i, prefix := range "KMGTPE" {
		if number, ok := strings.CutSuffix(strings.ToUpper(text), string(prefix)); ok {
			text, exponent = number, int64(i+1)
		}
	}
	value, ok := new(big.Rat).SetString(text)
	if !ok {
		return nil
	}
	return value.Mul(value, new(big.Rat).SetInt(new(big.Int).Exp(big.NewInt(base), big.NewInt(exponent), nil)))
}
