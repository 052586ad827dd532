package state

import (
	"reflect"
	"testing"
)

func TestDecodeSchemaValueAgreesWithEncodingJSON(t *testing.T) {
	for data, fast := range map[string]bool{
		`{"id":1,"schema":"{\"a\":\"\\\/\n\r\té\"}","deleted":true}`:      true,
		`{"subject":"{\"schema\":\"","schema":"a","unknown":[1]}`:         true,
		`{"metadata":{"properties":{"schema":"inner"}},"schema":"outer"}`: true,
		`{"metadata":{"properties":{"schema":"inner"}},"schema": "?"}`:    false,
		`{"schema":"first","Schema":"second"}`:                            true,
		`{"schema":"\u00e9\b"}`:                                           false,
		`{"schema":5}`:                                                    false,
	} {
		if _, _, ok := cutText([]byte(data)); ok != fast {
			t.Errorf("cutText(%s) returned %t", data, ok)
		}
		for _, variant := range variantsOf(data) {
			got, gotExtra, gotErr := decodeSchemaValue([]byte(variant))
			want, wantExtra, wantErr := unmarshalSchemaValue([]byte(variant))
			if (gotErr == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) || !reflect.DeepEqual(gotExtra, wantExtra) {
				t.Errorf("%q: got %+v, %s, %v; want %+v, %s, %v", variant, got, gotExtra, gotErr, want, wantExtra, wantErr)
			}
		}
	}
}

func TestPlainKeysEncodeToTheSameBytes(t *testing.T) {
	const data = `{"keytype":"SCHEMA","subject":"s","version":2147483647,"magic":1}`
	for _, variant := range variantsOf(data) {
		if key, ok := decodePlainKey([]byte(variant)); (ok || variant == data) && string(encode(key)) != variant {
			t.Errorf("%q was decoded as %+v", variant, key)
		}
	}
}

// variantsOf returns a text, its prefixes, and copies with one byte replaced or removed.
func variantsOf(data string) []string {
	variants := []string{data}
	for i := range len(data) {
		variants = append(variants, data[:i])
		for _, c := range []string{"", `"`, `\`, "0", "9", "+", "<", "{", "}", "\n", "\xff"} {
			variants = append(variants, data[:i]+c+data[i+1:])
		}
	}
	return variants
}
