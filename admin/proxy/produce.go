package proxy

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/internal/schema/client"
)

const maxRecords = 10_000 // in one request

// maxTimestamp is the last millisecond that delivery.CheckTimestamp accepts, in the year 2262.
const maxTimestamp = math.MaxInt64 / int64(time.Millisecond)

type produceBody struct {
	requestSchemas
	Records []*recordBody `json:"records"`
}

// recordBody is a record of a produce request. The timestamp and the headers are Strimzi's.
type recordBody struct {
	Key       json.RawMessage `json:"key"`
	Value     json.RawMessage `json:"value"`
	Partition *integer[int32] `json:"partition"`
	Timestamp *integer[int64] `json:"timestamp"`
	Headers   json.RawMessage `json:"headers"` // decoded after their memory is reserved
}

func (b *produceBody) check() error {
	if len(b.Records) == 0 || len(b.Records) > maxRecords {
		return unprocessable("records: got %d, expected between 1 and %d", len(b.Records), maxRecords)
	}
	if i := slices.Index(b.Records, nil); i >= 0 {
		return unprocessable("records[%d] is null", i)
	}
	return nil
}

func (s *Server) produce(r *http.Request) (any, error) {
	f, err := s.checkProduce(r)
	if err != nil {
		return nil, err
	}
	schemas, records, err := readRecords(r, f)
	if err != nil {
		return nil, err
	}
	var result produceResult
	if typ := schemaTypes[f]; typ != "" {
		if result.KeySchemaID, err = s.serialize(r.Context(), typ, client.Key, schemas.KeySchema, schemas.KeySchemaID, records); err != nil {
			return nil, err
		}
		if result.ValueSchemaID, err = s.serialize(r.Context(), typ, client.Value, schemas.ValueSchema, schemas.ValueSchemaID, records); err != nil {
			return nil, err
		}
	} else if schemas != (requestSchemas{}) {
		return nil, unprocessable("the format %s has no schemas: remove key_schema, value_schema and their ids, or change the Content-Type", f)
	}
	if result.Offsets, err = s.write(r.Context(), records); err != nil {
		return nil, err
	}
	return &response{status: result.status(), contentType: plainType, body: result}, nil
}

// checkProduce validates the URL and headers of a produce request, and returns its format.
func (s *Server) checkProduce(r *http.Request) (format, error) {
	f, err := formatOf(r.Header.Get("Content-Type"))
	if err != nil {
		return "", err
	}
	if err := s.checkFormat(f); err != nil {
		return "", unsupportedType(err)
	}
	async, err := queryBool(r, "async")
	if err != nil {
		return "", err
	}
	if async {
		return "", unprocessable("async=true is not supported, because it would hide failed records")
	}
	return f, checkLength("topic", r.PathValue("topic"), budget.MaxTopicBytes)
}

// readRecords reads the body of a produce request. In a format with schemas, the keys and values are still JSON.
func readRecords(r *http.Request, f format) (requestSchemas, []*kgo.Record, error) {
	body, err := readProduceBody(r, f)
	if err != nil {
		return requestSchemas{}, nil, err
	}
	partition := int32(-1)
	if text := r.PathValue("partition"); text != "" {
		if partition, err = partitionOf(text); err != nil {
			return requestSchemas{}, nil, err
		}
	}
	records := make([]*kgo.Record, len(body.Records))
	for i, given := range body.Records {
		records[i] = &kgo.Record{Topic: r.PathValue("topic"), Partition: partition}
		if err := given.fill(records[i], f); err != nil {
			invalid := *failureOf(err)
			invalid.Message = fmt.Sprintf("records[%d].%s", i, invalid.Message)
			return requestSchemas{}, nil, &invalid
		}
	}
	return body.requestSchemas, records, nil
}

// readProduceBody is readBody that also reserves memory for the nested JSON that will be decoded.
func readProduceBody(r *http.Request, f format) (*produceBody, error) {
	text, err := readText(r)
	if err != nil {
		return nil, err
	}
	depth := listDepth
	if schemaTypes[f] != "" {
		depth = math.MaxInt
	}
	elements := budget.JSONElements(text, depth)
	if err := reserve(r, len(text), elements); err != nil {
		return nil, err
	}
	var body produceBody
	if err := decodeStrictly(text, &body); err != nil {
		return nil, err
	}
	headers := 0
	for _, record := range body.Records {
		headers += budget.JSONElements(record.Headers, 1)
	}
	if depth == listDepth && headers > 0 {
		return &body, reserve(r, len(text), elements+headers)
	}
	return &body, nil
}

// fill completes a record that has the topic and partition of the path. The message of an error starts with the field's name.
func (b *recordBody) fill(record *kgo.Record, f format) (err error) {
	if b.Partition != nil {
		switch p := b.Partition.value; {
		case p < 0:
			return unprocessable("partition %d is negative", p)
		case record.Partition >= 0 && record.Partition != p:
			return unprocessable("partition %d differs from partition %d in the path", p, record.Partition)
		}
		record.Partition = b.Partition.value
	}
	if b.Timestamp != nil {
		if b.Timestamp.value < 0 || b.Timestamp.value > maxTimestamp {
			return unprocessable("timestamp %d is not between 0 and %d milliseconds", b.Timestamp.value, maxTimestamp)
		}
		record.Timestamp = time.UnixMilli(b.Timestamp.value)
	}
	if record.Key, err = f.decode(b.Key); err != nil {
		return badRequest("key is %v", err)
	}
	if record.Value, err = f.decode(b.Value); err != nil {
		return badRequest("value is %v", err)
	}
	record.Headers, err = decodeHeaders(b.Headers)
	return err
}

// decodeHeaders decodes a list of headers, whose values are base64 in every format.
func decodeHeaders(text json.RawMessage) ([]kgo.RecordHeader, error) {
	if len(text) == 0 {
		return nil, nil
	}
	var list []struct {
		Key   *string         `json:"key"`
		Value json.RawMessage `json:"value"`
	}
	if err := decodeStrictly(text, &list); err != nil {
		return nil, statusError(failureOf(err).status, "headers: %v", err)
	}
	headers := make([]kgo.RecordHeader, len(list))
	for i, h := range list {
		if h.Key == nil {
			return nil, unprocessable("headers[%d].key is required", i)
		}
		value, err := binaryFormat.decode(h.Value)
		if err != nil {
			return nil, badRequest("headers[%d].value is %v", i, err)
		}
		headers[i] = kgo.RecordHeader{Key: *h.Key, Value: value}
	}
	return headers, nil
}

func partitionOf(text string) (int32, error) {
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n < 0 {
		return 0, errNoPartition
	}
	return int32(n), nil
}

type produceResult struct {
	KeySchemaID   *uint32    `json:"key_schema_id"`
	Offsets       []produced `json:"offsets"`
	ValueSchemaID *uint32    `json:"value_schema_id"`
}

// produced is the position of a record, or its error.
type produced struct {
	Partition   *int32  `json:"partition"`
	Offset      *int64  `json:"offset"`
	Code        *int    `json:"error_code"`
	Error       *string `json:"error"`
	MayBeStored *bool   `json:"may_be_stored,omitempty"`
}

// status is 200 even if records have failed, unless one failed authentication or authorization.
func (p *produceResult) status() int {
	for _, record := range p.Offsets {
		switch {
		case record.Code == nil:
		case *record.Code == codeUnauthenticated:
			return http.StatusUnauthorized
		case *record.Code == codeForbidden:
			return http.StatusForbidden
		}
	}
	return http.StatusOK
}

// write returns when each record is acknowledged or has failed. After an error, no record is stored.
func (s *Server) write(ctx context.Context, records []*kgo.Record) ([]produced, error) {
	results, err := s.api.Produce(ctx, records)
	if err != nil {
		return nil, err
	}
	offsets := make([]produced, len(records))
	for i, r := range records {
		if results[i] == nil {
			offsets[i] = produced{Partition: &r.Partition, Offset: &r.Offset}
		} else {
			offsets[i] = failedRecord(results[i])
		}
	}
	return offsets, nil
}

// failedRecord uses only the four codes that Confluent's proxy gives to records, because clients decide by them whether to retry.
func failedRecord(err error) produced {
	detail := rpc.DetailOf(rpc.Error(err))
	code := failureOf(err).Code
	switch {
	case code == codeUnauthenticated || code == codeForbidden:
	case detail.Retriable:
		code = codeRetriable
	default:
		code = codeKafka
	}
	return produced{Code: &code, Error: &detail.Message, MayBeStored: detail.MayBeStored}
}
