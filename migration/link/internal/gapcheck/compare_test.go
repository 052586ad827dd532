package gapcheck

import (
	"errors"
	"testing"
)

func TestCompare(t *testing.T) {
	for _, c := range []struct {
		mirror, source string
		want           Comparison
	}{
		{"a b", "a b c", Comparison{2, false}},
		{"a b c", "a x c", Comparison{1, true}},
		{"a b", "a b,c", Comparison{1, true}},
		{"a b,c", "a _ c", Comparison{1, true}},
		{"a,b", "_,b a", Comparison{2, false}},
		{"a,b", "_,x", Comparison{0, true}},
		{"a,b", "_,-b", Comparison{0, true}},
		{"a,_", "_,b", Comparison{0, false}},
		{"a -b@5", "a -b@9", Comparison{2, false}},
		{"a b", "a _ b", Comparison{1, false}},
		{"_ _ a", "a a a", Comparison{3, false}},
		{"t:a COMMIT", "t:a ABORT", Comparison{1, true}},
		{"t:a ABORT", "t:_ HEADER", Comparison{2, false}},
	} {
		mirror, end := parseLog(t, c.mirror)
		if got, err := Compare(readerOf(mirror, end), readerOf(parseLog(t, c.source)), 0, end); got != c.want || err != nil {
			t.Errorf("%q against %q: %+v, %v; want %+v", c.mirror, c.source, got, err, c.want)
		}
	}
}

func TestCheckComplete(t *testing.T) {
	for _, c := range []struct {
		mirror, source string
		uncompactable  bool
		want           error
	}{
		{mirror: "a b", source: "_ b a"},
		{mirror: "_ b", source: "a b", want: ErrIncomplete},
		{mirror: "_,b", source: "a,b c", want: ErrIncomplete},
		{mirror: "_,_,_,d", source: "a,b,c,d c b a"},
		{mirror: "_,_,_,d", source: "a,b,c,d c a", want: ErrIncomplete},
		{mirror: "_ a", source: "a a"},
		{mirror: "_ a", source: "a a", uncompactable: true, want: ErrIncomplete},
		{mirror: "_ _ b", source: "a -a b"},
		{mirror: "_ t:a", source: "a t:a COMMIT"},
		{mirror: "_ t:a", source: "a t:a ABORT", want: ErrIncomplete},
		{mirror: "t:_ b", source: "t:a b ABORT"},
		{mirror: "t:_ b", source: "t:a b COMMIT", want: ErrIncomplete},
		{mirror: "t:_ b", source: "t:a b", want: ErrIncomplete},
		{mirror: "t:_ a", source: "t:a a COMMIT"},
		{mirror: "t:_ t:a", source: "t:a t:a COMMIT"},
	} {
		mirror, end := parseLog(t, c.mirror)
		in := Prefix{Mirror: readerOf(mirror, end), Source: readerOf(parseLog(t, c.source)), End: end, CompactableUntil: writtenAt, MaxKeys: 1}
		if c.uncompactable {
			in.CompactableUntil--
		}
		if err := CheckComplete(in); !errors.Is(err, c.want) {
			t.Errorf("%q against %q: %v, want %v", c.mirror, c.source, err, c.want)
		}
	}
}
