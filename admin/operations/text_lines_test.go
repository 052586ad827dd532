package operations

import (
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func TestLineEndsAcrossReads(t *testing.T) {
	const text = "\ufeffa\r\n\r\nb\r\rc\n\nd\r\n"
	for _, in := range []io.Reader{strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text))} {
		var got []string
		for lines := NewLineScanner(in, 100); lines.Scan(); {
			got = append(got, lines.Text())
		}
		if !slices.Equal(got, []string{"a", "", "b", "", "c", "", "d"}) {
			t.Errorf("got %q", got)
		}
	}
}

func TestOffsetsFileWithEmptyRowsAndCR(t *testing.T) {
	for _, text := range []string{",,\r\nt,0,5\r\n\"\",\"\",\"\"\r\nt,1,6", ";;\rt;0;5\rt;1;6\r;;\r"} {
		plan, err := readResetFile(strings.NewReader(text), "g")
		if err != nil || !maps.Equal(plan["g"], map[topicPartition]int64{{"t", 0}: 5, {"t", 1}: 6}) {
			t.Errorf("%q: %v, %v", text, plan, err)
		}
	}
}
