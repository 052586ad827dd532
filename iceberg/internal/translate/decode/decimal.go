package decode

import (
	"bytes"
	"fmt"
	"math/big"
	"strconv"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
)

// maxDecimalDigits bounds the work on one decimal, and is the most that a NUMERIC column of PostgreSQL can declare.
const maxDecimalDigits = 1000

var errDecimal = fmt.Errorf("the decimal is malformed or has more than %d digits", maxDecimalDigits)

// decimal is the number unscaled × 10^-scale.
type decimal struct {
	unscaled *big.Int
	scale    int64
}

// decimalOfBytes reads an unscaled value in big-endian two's complement.
func decimalOfBytes(b []byte, scale int64) (decimal, error) {
	if len(b) == 0 || len(b) > maxDecimalDigits/2 {
		return decimal{}, errDecimal
	}
	n := new(big.Int).SetBytes(b)
	if b[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return decimal{n, scale}, nil
}

// decimalOfNumber reads a valid JSON number.
func decimalOfNumber(number []byte) (decimal, error) {
	if len(number) > 2*maxDecimalDigits {
		return decimal{}, errDecimal
	}
	mantissa, suffix, hasExponent := strings.Cut(string(bytes.ToLower(number)), "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	exponent, err := strconv.ParseInt(suffix, 10, 32)
	n, ok := new(big.Int).SetString(whole+fraction, 10)
	if !ok || hasExponent && err != nil {
		return decimal{}, errDecimal
	}
	return decimal{n, int64(len(fraction)) - exponent}, nil
}

func pow10(n int64) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(n), nil) }

// rescale returns the unscaled value at another scale, and false if that would drop digits.
func (d decimal) rescale(scale int64) (_ *big.Int, exact bool) {
	switch {
	case scale == d.scale:
		return d.unscaled, true
	case scale > d.scale:
		return new(big.Int).Mul(d.unscaled, pow10(scale-d.scale)), true
	}
	quotient, remainder := new(big.Int).QuoRem(d.unscaled, pow10(d.scale-scale), new(big.Int))
	return quotient, remainder.Sign() == 0
}

// text returns all digits, without an exponent.
func (d decimal) text() []byte {
	scale := max(d.scale, 0)
	n, _ := d.rescale(scale)
	return []byte(new(big.Rat).SetFrac(n, pow10(scale)).FloatString(int(scale)))
}

// decimalFunc writes a decimal without rounding it.
type decimalFunc func(row *datafile.Row, level datafile.Level, d decimal) error

// decimalAsText is for the decimals that no Iceberg decimal holds: those without a fixed scale, or with more than 38 digits.
func decimalAsText(s *Shape) decimalFunc {
	s.Kind = spec.String
	return func(row *datafile.Row, level datafile.Level, d decimal) error {
		if max(d.scale, -d.scale) > maxDecimalDigits {
			return errDecimal
		}
		row.Bytes(s.Column, level, d.text())
		return nil
	}
}

// decimalColumn takes the parameters of Connect's Decimal, which may be empty. Unlike Iceberg, Connect allows a scale that is negative
// or above the precision.
func decimalColumn(s *Shape, precisionText, scaleText string) decimalFunc {
	scale, err := strconv.ParseInt(scaleText, 10, 16)
	precision, _ := strconv.ParseInt(precisionText, 10, 16)
	if precisionText == "" && scale <= maxConnectScale {
		precision = maxPrecision + min(scale, 0)
	}
	digits := max(precision-scale, 0) + max(scale, 0)
	if err != nil || precision <= 0 || digits > maxPrecision {
		return decimalAsText(s)
	}
	s.Kind = spec.Decimal
	s.Precision = int(digits)
	s.Scale = int(max(scale, 0))
	limit := pow10(digits)
	modulus := new(big.Int).Lsh(big.NewInt(1), 128)
	return func(row *datafile.Row, level datafile.Level, d decimal) error {
		if max(d.scale, -d.scale) > maxDecimalDigits {
			return errDecimal
		}
		n, exact := d.rescale(int64(s.Scale))
		if !exact || n.CmpAbs(limit) >= 0 {
			return fmt.Errorf("%.60q does not fit decimal(%d, %d)", d.text(), s.Precision, s.Scale)
		}
		if n.Sign() < 0 {
			n.Add(n, modulus)
		}
		var v datafile.Int128
		n.FillBytes(v[:])
		row.Decimal(s.Column, level, v)
		return nil
	}
}

// fromBytes writes an unscaled value in big-endian two's complement.
func (write decimalFunc) fromBytes(row *datafile.Row, level datafile.Level, unscaled []byte, scale int64) error {
	d, err := decimalOfBytes(unscaled, scale)
	if err != nil {
		return err
	}
	return write(row, level, d)
}
