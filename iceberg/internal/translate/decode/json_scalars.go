package decode

import (
	"fmt"
	"math/big"
	"strconv"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/schema/client"
)

func jsonScalar(o *client.JSONOutline, s *Shape) jsonFunc {
	switch {
	case o.Type == "boolean":
		return jsonInteger(s, spec.Boolean, "boolean", parseBoolean)
	case o.Type == "integer":
		return jsonInteger(s, spec.Long, "64-bit integer", parseInteger)
	case o.Type == "string" && o.Format == "date":
		return jsonInteger(s, spec.Date, "date", inString(parseDate))
	case o.Type == "string" && o.Format == "date-time":
		return jsonInteger(s, spec.TimestampTZ, "date-time", inString(parseDateTime))
	case o.Type == "string":
		s.Kind = spec.String
		return func(r *jsonReader, row *datafile.Row, level datafile.Level) error {
			text, err := unquote(r.raw())
			row.Bytes(s.Column, level, text)
			return err
		}
	case o.Type == "number":
		s.Kind = spec.Double
		return func(r *jsonReader, row *datafile.Row, level datafile.Level) error {
			text := r.raw()
			v, err := strconv.ParseFloat(string(text), 64)
			if err != nil {
				return fmt.Errorf("%.40q is out of range for a double", text)
			}
			row.Float(s.Column, level, v)
			return nil
		}
	}
	return jsonText(s)
}

func jsonText(s *Shape) jsonFunc {
	s.makeJSONText()
	return func(r *jsonReader, row *datafile.Row, level datafile.Level) error {
		row.Bytes(s.Column, level, r.raw())
		return nil
	}
}

// jsonInteger decodes the types that Parquet stores as integers.
func jsonInteger(s *Shape, kind spec.Kind, what string, parse func([]byte) (int64, bool)) jsonFunc {
	s.Kind = kind
	return func(r *jsonReader, row *datafile.Row, level datafile.Level) error {
		text := r.raw()
		v, ok := parse(text)
		if !ok {
			return fmt.Errorf("%.50q is not a %s", text, what)
		}
		row.Int(s.Column, level, v)
		return nil
	}
}

func parseBoolean(text []byte) (int64, bool) {
	if text[0] == 't' {
		return 1, true
	}
	return 0, true
}

// parseInteger also accepts 1.0 and 1e3, as JSON Schema does.
func parseInteger(text []byte) (int64, bool) {
	const maxDigits = 100 // bounds the work of big.Rat
	if v, err := strconv.ParseInt(string(text), 10, 64); err == nil {
		return v, true
	}
	_, suffix, _ := strings.Cut(strings.ToLower(string(text)), "e")
	if exponent, _ := strconv.Atoi(suffix); len(text) > maxDigits || exponent > maxDigits || exponent < -maxDigits {
		return 0, false
	}
	v, ok := new(big.Rat).SetString(string(text))
	if !ok {
		return 0, false
	}
	return v.Num().Int64(), v.IsInt() && v.Num().IsInt64()
}

// inString adapts a parser to a JSON value, which must be a string.
func inString(parse func([]byte) (int64, bool)) func([]byte) (int64, bool) {
	return func(value []byte) (int64, bool) {
		if value[0] != '"' {
			return 0, false
		}
		text, _ := unquote(value)
		return parse(text)
	}
}
