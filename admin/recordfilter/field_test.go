package recordfilter

import (
	"strings"
	"testing"
)

func TestFieldNamesWithDots(t *testing.T) {
	for _, padding := range []int{0, maxDecodedValue} {
		value := `{"a.b": {"c": "outer"}, "a": {"b": {"c": "nested"}, "b.c": "inner"}, "a.b.c": "flat", "a\\b": "backslash"}` + strings.Repeat(" ", padding)
		for path, want := range map[string]string{`a.b.c`: "nested", `a\.b.c`: "outer", `a.b\.c`: "inner", `a\.b\.c`: "flat", `a\b`: "backslash"} {
			if got, err := Fields([]string{path}, []byte(value), nil); err != nil || got[0] == nil || *got[0] != want {
				t.Errorf("%s of %d bytes is not %q: %v", path, len(value), want, err)
			}
		}
	}
}
