package operations

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"
)

// EscapeControl makes untrusted text safe to print on a terminal and in a table: control characters, which would move the cursor, change
// colours or break columns, and bytes that are not UTF-8 become escapes (\n, \t, \x1b, \xe9). All other text stays as it is, backslashes
// too: output that must round-trip uses JSON.
func EscapeControl(s string) string {
	if clean := strings.IndexFunc(s, isControl); clean < 0 && utf8.ValidString(s) {
		return s
	}
	return string(AppendEscaped(nil, s))
}

// isControl reports whether r is a C0 or C1 control, DEL, or a bidirectional formatting character.
func isControl(r rune) bool {
	return r < ' ' || r >= 0x7f && r < 0xa0 || r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069
}

func AppendEscaped(dst []byte, s string) []byte {
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && size == 1:
			dst = fmt.Appendf(dst, `\x%02x`, s[0])
		case isControl(r):
			quoted := strconv.QuoteRuneToASCII(r)
			dst = append(dst, quoted[1:len(quoted)-1]...)
		default:
			dst = append(dst, s[:size]...)
		}
		s = s[size:]
	}
	return dst
}

// jsonEscaper writes JSON and escapes in it what encoding/json leaves as it is, though a terminal obeys it or YAML does not
// allow it: DEL, C1 controls, U+FEFF, U+FFFE and U+FFFF. The value stays the same. In JSON all of them are inside strings. Each
// Write must hold whole characters, as those of json.Encoder do.
type jsonEscaper struct{ w io.Writer }

// Write implements io.Writer.
func (e jsonEscaper) Write(b []byte) (int, error) {
	out, clean := []byte(nil), 0 // b[:clean] is in out
	for i := 0; i < len(b); i++ {
		size := 0
		switch {
		case b[i] < 0x7f:
			continue
		case b[i] == 0x7f:
			size = 1
		case b[i] == 0xc2 && b[i+1] < 0xa0:
			size = 2
		case b[i] == 0xef && (b[i+1] == 0xbb && b[i+2] == 0xbf || b[i+1] == 0xbf && b[i+2] >= 0xbe):
			size = 3
		default:
			continue
		}
		r, _ := utf8.DecodeRune(b[i:])
		out = fmt.Appendf(append(out, b[clean:i]...), `\u%04x`, r)
		clean = i + size
		i = clean - 1
	}
	if clean > 0 {
		if _, err := e.w.Write(append(out, b[clean:]...)); err != nil {
			return 0, err
		}
		return len(b), nil
	}
	return e.w.Write(b)
}

// WriteJSON writes v as JSON that is safe to print on a terminal. Without an indent, it is one line.
func WriteJSON(w io.Writer, v any, indent string) error {
	enc := json.NewEncoder(jsonEscaper{w})
	enc.SetEscapeHTML(false)
	enc.SetIndent("", indent)
	return enc.Encode(v)
}
