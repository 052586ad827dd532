package recordfilter

import (
	"errors"
	"strings"
	"testing"
)

type record struct {
	Key, Value []byte
	Headers    []header
}

func TestFilters(t *testing.T) {
	r := &record{Key: []byte("42"), Value: []byte(`{"state":"paid","total":120.5,"items":[{"id":"a"}]}`), Headers: []header{{Key: "trace", Value: []byte("ab12")}}}
	for text, want := range map[string]bool{
		"": true, "paid": true, "Paid": false, "paid 42": true, "paid 43": false, "-paid": false, "-test": true, "key:4": true, "key:paid": false, "value:paid": true, "value:42": false,
		"header.trace:ab1": true, "header.trace:x": false, "header.other:ab": false, "ab12": true, "value.total>100": true, "value.total<100": false, "value.total>=120.5": true,
		"value.total=120.50": true, "value.state=paid": true, "value.state:ai": true, "value.items.0.id=a": true, "value.items.1.id=a": false, "value.nope=": false, "-value.nope:x": true,
		`"state":`: false, `"120.5,"`: true, "value.total<=9 paid": false, `key:"42" -value.state=open`: true,
		"value.state=open OR value.state=paid": true, "paid OR open": true, "open OR void": false, "paid OR open 43": true, "paid 43 OR open": false,
		"paid AND 42": true, "paid AND 43": false, `paid "OR" open`: false, "OR": false, "paid OR": false, `"(x" OR paid`: true, "(x": false,
	} {
		f, err := Parse(text)
		if err != nil {
			if text != "value.nope=" {
				t.Errorf("%q: %v", text, err)
			}
			continue
		}
		large := *r
		large.Value = append([]byte("\ufeff"+strings.Repeat(" ", maxDecodedValue)), r.Value...)
		if got, err := Match(f, large.Key, large.Value, large.Headers, nil); err != nil || got != want {
			t.Errorf("%q on a large value: %v, want %v", text, got, want)
		}
		if got, err := Match(f, r.Key, r.Value, r.Headers, nil); err != nil || got != want {
			t.Errorf("%q: %v, want %v", text, got, want)
		}
	}
	for _, bad := range []string{`"a`, "key:", "(a OR b) c", "a AND NOT b", "a OR OR b", "header.x", "value.", "value.=x", "value.a!=x", "-", strings.Repeat("x ", 40)} {
		if f, err := Parse(bad); err == nil {
			t.Errorf("%q is taken as %+v", bad, f)
		}
	}
	notJSON := &record{Value: []byte("hello")}
	f, _ := Parse("value.a=b")
	if got, err := Match(f, notJSON.Key, notJSON.Value, notJSON.Headers, nil); got || err != nil {
		t.Error("text has a field")
	}
}

func TestNumbersAreNotComparedAsText(t *testing.T) {
	value := []byte(`{"total":20,"decimal":"20.5","id":"1234"}`)
	for text, warns := range map[string]bool{
		"value.total>1,000": true, "value.total>1k": true, "value.total=1,000": true, "value.decimal>1,000": true, "value.id>00ab": false, "value.total>3": false,
	} {
		f, _ := Parse(text)
		if got, err := Match(f, nil, value, []header(nil), nil); err != nil || got == warns || (f.Warning() != "") != warns {
			t.Errorf("%s: matched %v, %v, with the warning %q", text, got, err, f.Warning())
		}
	}
}

func TestDecodedAndUndecodableRecords(t *testing.T) {
	r := &record{Key: []byte("k1"), Value: []byte("\x00Q blob")}
	value := func(err error, texts ...[]byte) Decoder {
		return func(key bool) ([][]byte, error) {
			if key {
				return nil, nil
			}
			return texts, err
		}
	}
	good := value(nil, []byte(`{"status":"PAID","id":9007199254740993,"at":"2026-01-31T12:00:00.5Z"}`), []byte(`{"id":1,"orderId":2}`))
	broken := value(errors.New("no schema"))
	for _, c := range []struct {
		decode            Decoder
		filter            string
		matched, reported bool
	}{
		{good, "PAID", true, false}, {good, "-PAID", false, false}, {good, "Q", false, false}, {good, "blob", true, false},
		{good, "value.id=9007199254740992", false, false}, {good, "value.id=1", false, false}, {good, "value.orderId=2", true, false},
		{good, "value.at>2026-01-31T12:00:00Z value.at=1769860800500 value.at<2027", true, false},
		{broken, "PAID", false, true}, {broken, "-PAID", true, true}, {broken, "value.id>1", false, true},
		{broken, "PAID key:k2", false, false}, {broken, "k1", true, false}, {broken, "blob", true, false},
		{nil, "value.id>1", false, true}, {nil, "PAID", false, false},
	} {
		f, err := Parse(c.filter)
		if err != nil {
			t.Fatal(err)
		}
		if matched, err := Match(f, r.Key, r.Value, r.Headers, c.decode); matched != c.matched || (err != nil) != c.reported {
			t.Errorf("%s: %v, %v", c.filter, matched, err)
		}
	}
}

func TestEscapesNullsAndLongNumbers(t *testing.T) {
	const value = `{"q":"\"","name":"M\u00fcller","path":"C:\\tmp","note":null,"id":18446744073709551615,"sum":1234567890123456.78,"f":"NaN",
		"day":"2026-01-31T00:00:00Z"}`
	for text, want := range map[string]bool{
		"Müller": true, "-Müller": false, "Möller": false, `C:\tmp`: true, "value.name=Müller": true,
		"value.note=null": true, "-value.note=null": false, "value.nope=null": false, "value.note>1": false,
		"value.id=18446744073709551614": false, "value.sum>1234567890123456.77": true, "value.sum=1234567890123456.780": true,
		"value.f<5": false, "value.f>5": false, "value.f=NaN": true,
		"value.day=2026-01-31": true, "value.day>2026-01-31": false, "value.day=1769817600000000": true, "value.day=1769817600000000000": true,
	} {
		f, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		for _, padding := range []int{0, maxDecodedValue} {
			if got, err := Match[header](f, nil, []byte(value+strings.Repeat(" ", padding)), nil, nil); got != want || err != nil {
				t.Errorf("%s, padded by %d: %v, %v", text, padding, got, err)
			}
		}
	}
}

func TestAlternativesReportUndecodedValueOnlyIfItMatters(t *testing.T) {
	for text, want := range map[string]bool{"value.a=1 OR key:k": true, "value.a=1 OR key:x": false} {
		f, _ := Parse(text)
		if got, err := Match(f, []byte("k"), []byte{0xff}, []header{}, nil); got != want || (err == nil) != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
}
