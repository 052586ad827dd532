package spec

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"
)

// avroName replaces the characters that Avro does not allow in a name.
func avroName(name string) string {
	name = strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' {
			return r
		}
		return '_'
	}, name)
	if name == "" || name[0] <= '9' {
		return "_" + name
	}
	return name
}

func avroRecord(name string, fields ...string) string {
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))
}

func avroRequired(id int, name, schema string) string {
	return fmt.Sprintf(`{"name":%q,"type":%s,"field-id":%d}`, name, schema, id)
}

func avroOptional(id int, name, schema string) string {
	return fmt.Sprintf(`{"name":%q,"type":["null",%s],"default":null,"field-id":%d}`, name, schema, id)
}

func avroList(elementID int, element string) string {
	return fmt.Sprintf(`{"type":"array","items":%s,"element-id":%d}`, element, elementID)
}

// avroColumnMap is a map from column ids. Avro's own maps allow only string keys.
func avroColumnMap(keyID, valueID int, value string) string {
	pair := avroRecord(fmt.Sprintf("k%d_v%d", keyID, valueID), avroRequired(keyID, "key", `"int"`), avroRequired(valueID, "value", value))
	return fmt.Sprintf(`{"type":"array","logicalType":"map","items":%s}`, pair)
}

// maxParsedSchemas bounds parsedSchemas, which gains an entry for each partition spec.
const maxParsedSchemas = 256

// parsedSchemas maps the schemas that this package writes to their *avro.Schema. Parsing costs more than encoding a small file.
var (
	parsedSchemas sync.Map
	parseCount    atomic.Int64
)

func parseOnce(schema string) (*avro.Schema, error) {
	if parsed, ok := parsedSchemas.Load(schema); ok {
		return parsed.(*avro.Schema), nil
	}
	parsed, err := avro.Parse(schema)
	if parseCount.Add(1)%maxParsedSchemas == 0 {
		parsedSchemas.Clear()
	}
	if err == nil {
		parsedSchemas.Store(schema, parsed)
	}
	return parsed, err
}

// encodeAvro does not compress, so that a file's length bounds the memory that decoding it takes.
func encodeAvro[T any](schema string, header map[string]string, marker [16]byte, records []T) ([]byte, error) {
	parsed, err := parseOnce(schema)
	if err != nil {
		return nil, err
	}
	metadata := map[string][]byte{"format-version": []byte(strconv.Itoa(FormatVersion))}
	for key, value := range header {
		metadata[key] = []byte(value)
	}
	var out bytes.Buffer
	w, err := ocf.NewWriter(&out, parsed, ocf.WithMetadata(metadata), ocf.WithSyncMarker(marker))
	if err != nil {
		return nil, err
	}
	for i := range records {
		if err := w.Encode(&records[i]); err != nil {
			return nil, err
		}
	}
	err = w.Close()
	return declareNullCodec(out.Bytes()), err
}

// declareNullCodec adds the header entry that package ocf omits as the default. PyIceberg cannot read a file without it.
func declareNullCodec(file []byte) []byte {
	const magicBytes = 4
	entries, n := binary.Varint(file[magicBytes:])
	return slices.Concat(file[:magicBytes], binary.AppendVarint(nil, entries+1), []byte("\x14avro.codec\x08null"), file[magicBytes+n:])
}

// decodeAvro calls visit with each record of a file.
func decodeAvro[T any](data []byte, visit func(T) error) error {
	r, err := ocf.NewReader(bytes.NewReader(data), ocf.WithSchemaOpts(avro.WithLaxNames(nil)))
	if err != nil {
		return err
	}
	defer r.Close()
	for {
		var record T
		if err := r.Decode(&record); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := visit(record); err != nil {
			return err
		}
	}
}

// required returns the field of a decoded record that has one of the names, or sets *err.
func required[T any](err *error, record map[string]any, names ...string) T {
	for _, name := range names {
		if value, ok := record[name].(T); ok {
			return value
		}
	}
	*err = fmt.Errorf("field %s is missing or has the wrong type", names[0])
	var zero T
	return zero
}

func optional[T any](record map[string]any, name string) *T {
	if value, ok := record[name].(T); ok {
		return &value
	}
	return nil
}
