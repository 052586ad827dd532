package decode

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/internal/schema/client"
)

// jsonConnect returns nil unless the schema's title names a logical type of Connect or Debezium. The result checks the JSON type itself.
func jsonConnect(o *client.JSONOutline, s *Shape) jsonFunc {
	name := o.Annotation("title")
	if logical, ok := integerTimes[name]; ok && (o.Type == "integer" || o.Type == "number") {
		return jsonInteger(s, logical.kind, "valid "+name, func(text []byte) (int64, bool) {
			n, isInteger := parseInteger(text)
			v, inRange := logical.convert(n)
			return v, isInteger && inRange
		})
	}
	if logical, ok := textTimes[name]; ok && o.Type == "string" {
		return jsonInteger(s, logical.kind, "valid "+name, inString(logical.parse))
	}
	switch {
	case name == connectDecimal && (o.Type == "number" || o.Type == "string"):
		return jsonConnectDecimal(o, s)
	case name == variableScaleDecimal && len(o.Properties) == 2:
		write := decimalAsText(s)
		return func(r *jsonReader, row *datafile.Row, level datafile.Level) error {
			var v struct {
				Scale int32
				Value []byte
			}
			if text := r.raw(); json.Unmarshal(text, &v) != nil {
				return fmt.Errorf("%.50q is not a valid %s", text, name)
			}
			return write.fromBytes(row, level, v.Value, int64(v.Scale))
		}
	}
	return nil
}

// jsonConnectDecimal reads both values of decimal.format. Many versions of the converter declare a number for either.
func jsonConnectDecimal(o *client.JSONOutline, s *Shape) jsonFunc {
	scaleText := o.Annotation("connect.parameters", "scale")
	scale, scaleErr := strconv.ParseInt(scaleText, 10, 32)
	write := decimalColumn(s, o.Annotation("connect.parameters", "connect.decimal.precision"), scaleText)
	return func(r *jsonReader, row *datafile.Row, level datafile.Level) error {
		text := r.raw()
		if jsonTypeOf(text[0]) == "number" {
			d, err := decimalOfNumber(text)
			if err != nil {
				return err
			}
			return write(row, level, d)
		}
		var unscaled []byte
		if text[0] != '"' || cmp.Or(scaleErr, json.Unmarshal(text, &unscaled)) != nil {
			return fmt.Errorf("%.50q is neither a number nor a decimal in base64 with a declared scale", text)
		}
		return write.fromBytes(row, level, unscaled, scale)
	}
}
