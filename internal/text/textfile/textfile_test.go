package textfile

import (
	"errors"
	"testing"
)

func read(raw string) (string, error) {
	text, err := Read(func(string) ([]byte, error) { return []byte(raw), nil }, "file")
	return string(text), err
}

func TestRead(t *testing.T) {
	for raw, want := range map[string]string{
		"":                         "",
		"\ufeffa\r\n":              "a\r\n",
		"a\rb\r":                   "a\nb\n",
		"a\rb\n":                   "a\nb\n",
		"\ufeffa\n\ufeffb\n":       "a\nb\n",
		"caf\xe9\x00\x80":          "caf\xe9\x00\x80",
		"\xff\xfe\xe9\x00\r\x00":   "é\n",
		"\xfe\xff\xd8\x3d\xde\x00": "😀",
	} {
		if got, err := read(raw); got != want || err != nil {
			t.Errorf("%q: got %q, %v, want %q", raw, got, err, want)
		}
	}
}

func TestInvalidUTF16IsRejected(t *testing.T) {
	for _, raw := range []string{"\xff\xfea\x00b", "\xfe\xff\xd8\x3d", "\xfe\xff\xd8\x3d\x00a"} {
		if got, err := read(raw); !errors.Is(err, errBrokenUTF16) {
			t.Errorf("%q: got %q, %v", raw, got, err)
		}
	}
}
