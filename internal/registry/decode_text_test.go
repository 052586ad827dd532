package registry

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
		variants := []string{data}
		for i := range len(data) {
			variants = append(variants, data[:i])
			for _, c := range []string{"", `"`, `\`, "{", "}", "\n", "\xff"} {
				variants = append(variants, data[:i]+c+data[i+1:])
			}
		}
		for _, variant := range variants {
			got, gotExtra, gotErr := decodeSchemaValue([]byte(variant))
			want, wantExtra, wantErr := unmarshalSchemaValue([]byte(variant))
			if (gotErr == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) || !reflect.DeepEqual(gotExtra, wantExtra) {
				t.Errorf("%q: got %+v, %s, %v; want %+v, %s, %v", variant, got, gotExtra, gotErr, want, wantExtra, wantErr)
			}
		}
	}
}
