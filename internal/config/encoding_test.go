package config

import (
	"strings"
	"testing"
)

func TestFilesAreReadInTheEncodingThatEditorsSaveThemIn(t *testing.T) {
	for name, raw := range map[string]string{
		"UTF-8":                     "broker.rack=caf\xc3\xa9\nnum.partitions=5\n",
		"UTF-8 with mark, CRLF":     "\xef\xbb\xbfbroker.rack=caf\xc3\xa9\r\nnum.partitions=5\r\n",
		"Latin-1":                   "broker.rack=caf\xe9\nnum.partitions=5\n",
		"old Mac line ends":         "broker.rack=caf\xc3\xa9\rnum.partitions=5\r",
		"UTF-16, little end first":  "\xff\xfe" + wide("broker.rack=café\r\nnum.partitions=5\r\n", false),
		"UTF-16, big end first":     "\xfe\xff" + wide("broker.rack=café\nnum.partitions=5\n", true),
		"escapes of Java's storing": "broker.rack=caf\\u00e9\nnum.partitions\\=5\nnum.partitions : 5",
	} {
		c := load(t, Sources{File: raw})
		if c.String("broker.rack") != "café" || c.Int("num.partitions") != 5 {
			t.Errorf("%s: broker.rack is %q, num.partitions %d", name, c.String("broker.rack"), c.Int("num.partitions"))
		}
	}
}

// wide writes characters of the basic plane as UTF-16.
func wide(text string, bigEnd bool) string {
	var out strings.Builder
	for _, r := range text {
		if bigEnd {
			out.Write([]byte{byte(r >> 8), byte(r)})
		} else {
			out.Write([]byte{byte(r), byte(r >> 8)})
		}
	}
	return out.String()
}

func TestFilesInUnknownEncodingsAreRefused(t *testing.T) {
	for name, raw := range map[string]string{
		"UTF-16 without a mark":       wide("node.id=7\n", false),
		"half a character of UTF-32":  "\xff\xfe\x00\x00n\x00",
		"half a character of UTF-16":  "\xff\xfen\x00o",
		"half a pair of UTF-16":       "\xff\xfe\x3d\xd8",
		"UTF-8 mark before Latin-1":   "\xef\xbb\xbfbroker.rack=\xe9",
		"Windows-1252, not Latin-1":   "broker.rack=\x80\n",
		"a binary file":               "\x7fELF\x02\x01\x01\x00",
		"UTF-8 with a character of 0": "node.id=7\x00\n",
	} {
		_, _, err := Load(Sources{File: raw, FileName: "server.properties"})
		if err == nil || !strings.HasPrefix(err.Error(), "server.properties ") || !strings.HasSuffix(err.Error(), "save it as UTF-8") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPairsOfUTF16AreOneCharacter(t *testing.T) {
	if text, reason := Text("\xff\xfe\x3d\xd8\x00\xde"); text != "😀" || reason != "" {
		t.Errorf("%q %s", text, reason)
	}
}
