package textfile

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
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

// decoders must all give the same result.
var decoders = map[string]func(raw string) ([]byte, error){
	"Decode": func(raw string) ([]byte, error) { return Decode([]byte(raw)) },
	"stream": func(raw string) ([]byte, error) { return io.ReadAll(NewReader(strings.NewReader(raw))) },
	"single bytes": func(raw string) ([]byte, error) {
		return io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(raw))))
	},
}

func TestOnlyALeadingMarkSelectsTheEncoding(t *testing.T) {
	for raw, want := range map[string]string{
		"\xef\xbb":                         "\xef\xbb",
		"\x00\x00":                         "\x00\x00",
		"a\x00b\x00":                       "a\x00b\x00",
		"\xff\xfe":                         "",
		"\ufeff\ufeff\xe9":                 "\ufeff\xe9",
		"\xff\xfe\xfd\xff":                 "\ufffd",
		"\xff\xfe\x00\x00\x00\xf6\x01\x00": "😀",
		"\x00\x00\xfe\xff\x00\x00\xff\xfd": "\ufffd",
		"\xfe\xff" + strings.Repeat("\xff\xfd\xd8\x3d\xde\x00", 5000): strings.Repeat("\ufffd😀", 5000),
	} {
		for name, decode := range decoders {
			if got, err := decode(raw); string(got) != want || err != nil {
				t.Errorf("%s of %.20q: got %.20q, %v, want %.20q", name, raw, got, err, want)
			}
		}
	}
}

func TestInvalidInputIsNotReplaced(t *testing.T) {
	for _, raw := range []string{
		"\xff\xfea\x00b", "\xfe\xff\xd8\x3d", "\xfe\xff\xd8\x3d\x00a", "\xfe\xff\xde\x00\xde\x00", "\xff\xfe\x00\x00a", "\x00\x00\xfe\xff\x00\x11\x00\x00",
	} {
		for name, decode := range decoders {
			if got, err := decode(raw); err == nil || !strings.Contains(err.Error(), "is not valid UTF-") {
				t.Errorf("%s of %q: got %q, %v", name, raw, got, err)
			}
		}
	}
}

func TestShortLineDoesNotWaitForMoreInput(t *testing.T) {
	for _, line := range []string{"\n", "a\n"} {
		in := iotest.TimeoutReader(strings.NewReader(line)) // its second read fails
		text := RejectNUL(NewReader(in))
		got := make([]byte, 10)
		n, err := text.Read(got)
		if string(got[:n]) != line || err != nil {
			t.Errorf("got %q, %v, want %q", got[:n], err, line)
		}
		if _, err := in.Read(got); err != iotest.ErrTimeout {
			t.Errorf("the reader has read beyond %q", line)
		}
	}
}
