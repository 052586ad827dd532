package avro

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
)

// checkFinite compares JSON with the value that the library made of it. The library turns a null float into NaN and an overflowing
// one into infinity; only the strings "NaN", "Infinity" and "-Infinity" may mean those.
func checkFinite(given, decoded any) (err error) {
	switch v := decoded.(type) {
	case float32:
		return checkFinite(given, float64(v))
	case float64:
		if _, isNumber := given.(json.Number); (isNumber || given == nil) && (math.IsNaN(v) || math.IsInf(v, 0)) {
			return fmt.Errorf("%.40s is not in the range of its floating-point type", jsontree.Print(given))
		}
	case []any:
		items, _ := given.([]any)
		for i := 0; i < min(len(items), len(v)) && err == nil; i++ {
			err = checkFinite(items[i], v[i])
		}
	case map[string]any:
		object, _ := given.(jsontree.Object)
		if len(v) == 1 { // may be a union, which the JSON gives bare or tagged with a full or simple name
			for tag, branch := range v {
				if len(object) == 1 && strings.HasSuffix("."+tag, "."+object[0].Key) {
					given = object[0].Value
				}
				err = checkFinite(given, branch)
			}
			return err
		}
		for _, m := range object {
			if err := checkFinite(m.Value, v[m.Key]); err != nil {
				return fmt.Errorf("%.100s: %w", m.Key, err)
			}
		}
	}
	return err
}
