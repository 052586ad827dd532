package cli

import (
	"strings"
	"unicode/utf16"
)

// utf16Text encodes s as editors and shells of Windows do.
const byteOrderMark = "\ufeff"

func utf16Text(s string, bigEndian, mark bool) string {
	if mark {
		s = byteOrderMark + s
	}
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune(s)) {
		high, low := byte(unit>>8), byte(unit)
		if bigEndian {
			high, low = low, high
		}
		b.WriteByte(low)
		b.WriteByte(high)
	}
	return b.String()
}
