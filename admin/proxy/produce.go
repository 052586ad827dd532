package proxy

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"mime"
	"net/http"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/registry/client"
)

// format is how keys and values stand in the JSON of a request or an answer.
type format string

const (
	binaryFormat format = "binary" // base64
	jsonFormat   format = "json"   // as they are
)

const formatNames = "binary, json, avro, protobuf, jsonschema"

// isJSON reports whether keys and values are embedded as JSON.
func (f format) isJSON() bool { return f == jsonFormat || schemaTypes[f] != "" }

func (f format) known() bool { return f == binaryFormat || f.isJSON() }

// formatOf reads a type of contents such as application/vnd.kafka.json.v2+json. Empty: it names no format.
func formatOf(contentType string) (format, error) {
	kind, _, err := mime.ParseMediaType(contentType)
	if err != nil && contentType != "" {
		return "", &failure{http.StatusUnsupportedMediaType, http.StatusUnsupportedMediaType, "HTTP 415 Unsupported Media Type: " + err.Error()}
	}
	switch kind {
	case "", "*/*", plainType, "application/json", "application/octet-stream", "application/x-www-form-urlencoded":
		return "", nil
	}
	name, ok := strings.CutPrefix(kind, typeStart)
	name, version := strings.CutSuffix(name, typeEnd)
	if f := format(name); ok && version && f.known() {
		return f, nil
	}
	return "", &failure{http.StatusUnsupportedMediaType, http.StatusUnsupportedMediaType,
		fmt.Sprintf("HTTP 415 Unsupported Media Type: %.100s is not supported (formats: %s)", kind, formatNames)}
}

// decode returns the bytes of a key or a value; nil for null.
func (f format) decode(v json.RawMessage) ([]byte, error) {
	if len(v) == 0 || string(v) == "null" {
		return nil, nil
	}
	if f.isJSON() {
		var compact bytes.Buffer
		err := json.Compact(&compact, v)
		return compact.Bytes(), err
	}
	var text string
	if err := json.Unmarshal(v, &text); err != nil {
		return nil, unprocessable("a key or value is not a base64 string")
	}
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, unprocessable("a key or value is not base64: %v", err)
	}
	return append([]byte{}, b...), nil
}

// encode is the other way round.
func (f format) encode(b []byte) (any, error) {
	switch {
	case b == nil:
		return nil, nil
	case !f.isJSON():
		return base64.StdEncoding.EncodeToString(b), nil
	case !json.Valid(b):
		return nil, &failure{http.StatusInternalServerError, codeKafka, fmt.Sprintf("Kafka error: a key or value is not JSON: %.40q; read it with the format binary", b)}
	}
	return json.RawMessage(b), nil
}

// produced says where a record was written, or why it was not.
type produced struct {
	Partition *int32  `json:"partition"`
	Offset    *int64  `json:"offset"`
	Code      *int    `json:"error_code"`
	Error     *string `json:"error"`
}

const maxRecords = 10_000 // in one request

func (s *Server) produce(r *http.Request) (any, error) {
	f, err := formatOf(r.Header.Get("Content-Type"))
	if err != nil {
		return nil, err
	}
	if err := checkLength("topic", r.PathValue("topic"), budget.MaxTopicBytes); err != nil {
		return nil, err
	}
	schemaType, depth := schemaTypes[f], listDepth
	if schemaType != "" {
		if err := s.checkFormat(f); err != nil {
			return nil, &failure{http.StatusUnsupportedMediaType, http.StatusUnsupportedMediaType, "HTTP 415 Unsupported Media Type: " + err.Error()}
		}
		depth = math.MaxInt // keys and values are decoded too
	}
	var body struct {
		requestSchemas
		Records []struct {
			Key, Value json.RawMessage
			Partition  *int32
		}
	}
	if err := readNestedBody(r, &body, false, depth); err != nil {
		return nil, err
	}
	if len(body.Records) == 0 || len(body.Records) > maxRecords {
		return nil, unprocessable("records: got %d, expected between 1 and %d", len(body.Records), maxRecords)
	}
	of := int32(-1) // the partition that the path names
	if text := r.PathValue("partition"); text != "" {
		if of, err = partitionOf(text); err != nil {
			return nil, err
		}
	}
	records := make([]*kgo.Record, len(body.Records))
	for i, given := range body.Records {
		record := &kgo.Record{Topic: r.PathValue("topic"), Partition: of}
		if given.Partition != nil && of < 0 {
			if record.Partition = *given.Partition; record.Partition < 0 {
				return nil, unprocessable("partition %d is negative", record.Partition)
			}
		}
		if record.Key, err = f.decode(given.Key); err != nil {
			return nil, err
		}
		if record.Value, err = f.decode(given.Value); err != nil {
			return nil, err
		}
		records[i] = record
	}
	var keyID, valueID *uint32
	if schemaType != "" {
		if keyID, err = s.serialize(r.Context(), schemaType, client.Key, body.KeySchema, body.KeySchemaID, records); err != nil {
			return nil, err
		}
		if valueID, err = s.serialize(r.Context(), schemaType, client.Value, body.ValueSchema, body.ValueSchemaID, records); err != nil {
			return nil, err
		}
	}
	offsets, err := s.write(r.Context(), records)
	if err != nil {
		return nil, err
	}
	return map[string]any{"offsets": offsets, "key_schema_id": keyID, "value_schema_id": valueID}, nil
}

func partitionOf(text string) (int32, error) {
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n < 0 {
		return 0, errNoPartition
	}
	return int32(n), nil
}

// write returns when each record is acknowledged or has failed.
func (s *Server) write(ctx context.Context, records []*kgo.Record) ([]produced, error) {
	target, release, err := s.api.Target(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	offsets := make([]produced, len(records))
	o := cli.NewProduceOptions(records[0].Topic)
	o.Timeout = target.Timeout
	o.PerRecord = func(p cli.ProducedRecord) {
		if p.Err == nil {
			offsets[p.Number] = produced{Partition: &p.Partition, Offset: &p.Offset}
			return
		}
		f := failureOf(p.Err)
		offsets[p.Number] = produced{Code: &f.Code, Error: &f.Message}
	}
	budget.Of(ctx).Yield()
	_, err = cli.ProduceRecords(context.WithoutCancel(ctx), target, o, cli.Each(records))
	return offsets, err
}
