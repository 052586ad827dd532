package proxy

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
	"unicode/utf8"
)

// jacksonOutput has inputs and what Jackson 2.21 writes for them with readTree and writeValueAsBytes.
var jacksonOutput = [][2]string{
	{`"M\u00fcller \/ \u0026<\u2028\u007f"`, "\"Müller / &<\u2028\x7f\""},
	{`"😀 \ud83d\ude00"`, `"\uD83D\uDE00 \uD83D\uDE00"`},
	{`"\ud83d x"`, `"\uD83D x"`},
	{`"\u0000\u001f\u0008\u000c\u000a\u000d\u0009\u000b\u0022\u005c"`, `"\u0000\u001F\b\f\n\r\t\u000B\"\\"`},
	{"{ \"b\" : true,\n\t\"\\u0061\": [false, null] }", `{"b":true,"a":[false,null]}`},
	{`[1.10,1e2,1E7,9999999.0,0.001,0.0001,100.000,12345678.9,1.5e300]`, `[1.1,100.0,1.0E7,9999999.0,0.001,1.0E-4,100.0,1.23456789E7,1.5E300]`},
	{`[-0,-0.0,0e0,123456789012345678901234567890]`, `[0,-0.0,0.0,123456789012345678901234567890]`},
}

func TestReserializeMatchesJackson(t *testing.T) {
	for _, c := range jacksonOutput {
		if got := reserialize([]byte(c[0])); string(got) != c[1] {
			t.Errorf("%s: got %s, want %s", c[0], got, c[1])
		}
	}
}

func TestReserializeKeepsWhatJacksonLoses(t *testing.T) {
	for _, text := range []string{`1e999`, `1e-999`, `0.12345678901234567890`, `9007199254740993.0`, `{"a":1,"a":2}`} {
		if got := reserialize([]byte(text)); string(got) != text {
			t.Errorf("%s became %s", text, got)
		}
	}
}

func FuzzReserialize(f *testing.F) {
	for _, c := range jacksonOutput {
		f.Add([]byte(c[0]))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var before, after any
		if !utf8.Valid(text) || json.Unmarshal(text, &before) != nil {
			return
		}
		got := reserialize(text)
		if err := json.Unmarshal(got, &after); err != nil || !utf8.Valid(got) || !reflect.DeepEqual(before, after) {
			t.Fatalf("%s became %s: %v", text, got, err)
		}
		if again := reserialize(got); !bytes.Equal(again, got) || len(got) > 3*len(text) {
			t.Fatalf("%s became %s, and then %s", text, got, again)
		}
	})
}
