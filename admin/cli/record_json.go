package cli

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/timetext"
)

// jsonRecord is a record as consume -o json writes it and produce --format json reads it. Bytes that are not UTF-8 are written
// as base64, and a field beside them names this encoding. Reading always gives the same bytes again.
type jsonRecord struct {
	Topic         string        `json:"topic,omitempty"` // read only if produce was given no topic
	Partition     *int32        `json:"partition,omitempty"`
	Offset        *int64        `json:"offset,omitempty"`        // ignored when read
	LeaderEpoch   *int32        `json:"leaderEpoch,omitempty"`   // ignored when read
	Timestamp     jsonTime      `json:"timestamp,omitzero"`      // read as milliseconds or RFC 3339, written as milliseconds
	TimestampType string        `json:"timestampType,omitempty"` // ignored when read
	Key           *jsonText     `json:"key"`
	KeyEncoding   Encoding      `json:"keyEncoding,omitempty"`
	Value         *jsonText     `json:"value"`
	ValueEncoding Encoding      `json:"valueEncoding,omitempty"`
	Headers       []*jsonHeader `json:"headers,omitempty"`

	Error    json.RawMessage            `json:"error,omitempty"`    // never written; in an export of the admin API, it marks missing records
	Progress map[string]json.RawMessage `json:"progress,omitempty"` // likewise; it shows whether the export is complete
}

type jsonHeader struct {
	Key         *jsonText `json:"key"`
	KeyEncoding Encoding  `json:"keyEncoding,omitempty"`
	Value       *jsonText `json:"value"`
	Encoding    Encoding  `json:"encoding,omitempty"` // of the value
}

// jsonText is a string that rejects invalid input, which encoding/json would replace with U+FFFD.
type jsonText string

// UnmarshalJSON implements json.Unmarshaler. The decoder has checked the syntax of b.
func (t *jsonText) UnmarshalJSON(b []byte) error {
	if len(b) < 2 || b[0] != '"' {
		return fmt.Errorf("%s is not a string", operations.Excerpt(string(b)))
	}
	const remedy = "encode the bytes as base64 and set the encoding field"
	if !utf8.Valid(b) {
		return errors.New("a string is not UTF-8: save the input as UTF-8, or " + remedy)
	}
	text, err := jsontext.AppendUnquote(nil, b)
	if err != nil {
		return errors.New(`unpaired surrogate (\ud800 to \udfff): ` + remedy)
	}
	*t = jsonText(text)
	return nil
}

// Encoding is a way to write bytes as text.
type Encoding string

// String writes the bytes unchanged.
const (
	String Encoding = "string"
	Base64 Encoding = "base64"
	Hex    Encoding = "hex"
)

// Encodings lists all encodings.
var Encodings = []string{string(String), string(Base64), string(Hex)}

// ParseEncoding reads the value of a flag. The error is a UsageError.
func ParseEncoding(s string) (Encoding, error) {
	switch e := Encoding(s); e {
	case String, Base64, Hex:
		return e, nil
	}
	return "", operations.UnknownName("encoding", s, Encodings)
}

// encode appends b in the encoding e.
func (e Encoding) encode(dst, b []byte) []byte {
	switch e {
	case Base64:
		return base64.StdEncoding.AppendEncode(dst, b)
	case Hex:
		return hex.AppendEncode(dst, b)
	}
	return append(dst, b...)
}

func (e Encoding) decode(s *jsonText) ([]byte, error) {
	if s == nil {
		return nil, nil
	}
	var b []byte
	var err error
	switch e {
	case "", String:
		b = []byte(*s)
	case Base64:
		b, err = base64.StdEncoding.DecodeString(string(*s))
	case Hex:
		b, err = hex.DecodeString(string(*s))
	default:
		return nil, fmt.Errorf("unknown encoding %q", e)
	}
	if b == nil && err == nil {
		b = []byte{}
	}
	return b, err
}

// text returns b as a JSON string, and the encoding to name beside it, which is empty for plain text.
func (e Encoding) text(b []byte) (*jsonText, Encoding) {
	if b == nil {
		return nil, ""
	}
	if e == String || e == "" {
		if utf8.Valid(b) {
			s := jsonText(b)
			return &s, ""
		}
		e = Base64
	}
	s := jsonText(e.encode(nil, b))
	return &s, e
}

func newJSONRecord(r *kgo.Record, key, value Encoding) *jsonRecord {
	j := &jsonRecord{
		Topic: r.Topic, Partition: &r.Partition, Offset: &r.Offset,
		Timestamp: jsonTime{r.Timestamp}, TimestampType: "CreateTime",
	}
	if r.LeaderEpoch >= 0 {
		j.LeaderEpoch = &r.LeaderEpoch
	}
	if r.Attrs.TimestampType() == 1 {
		j.TimestampType = "LogAppendTime"
	}
	j.Key, j.KeyEncoding = key.text(r.Key)
	j.Value, j.ValueEncoding = value.text(r.Value)
	for _, h := range r.Headers {
		jh := &jsonHeader{}
		jh.Key, jh.KeyEncoding = String.text([]byte(h.Key))
		jh.Value, jh.Encoding = String.text(h.Value)
		j.Headers = append(j.Headers, jh)
	}
	return j
}

// record adds the fields of j to r, which already has the properties of all records of the input.
func (j *jsonRecord) record(r *kgo.Record) (*kgo.Record, error) {
	if j.Error != nil {
		return nil, fmt.Errorf("the export is incomplete here: %.300s; to continue, produce the lines after this one", j.Error)
	}
	if r.Topic == "" {
		r.Topic = j.Topic
	}
	if r.Topic == "" {
		return nil, errors.New("no topic: neither on the command line nor in the record")
	}
	if j.Partition != nil && *j.Partition >= 0 {
		r.Partition = *j.Partition
	}
	r.Timestamp = j.Timestamp.Time
	if j.Key != nil {
		key, err := j.KeyEncoding.decode(j.Key)
		if err != nil {
			return nil, fmt.Errorf("key: %w", err)
		}
		r.Key = key
	}
	value, err := j.ValueEncoding.decode(j.Value)
	if err != nil {
		return nil, fmt.Errorf("value: %w", err)
	}
	r.Value = value
	// A copy, because all records share the slice of the headers that flags give.
	headers := append([]kgo.RecordHeader(nil), r.Headers...)
	for _, h := range j.Headers {
		if h == nil {
			return nil, errors.New("a header is null instead of an object with a key and a value")
		}
		key, err := h.KeyEncoding.decode(h.Key)
		if err != nil {
			return nil, fmt.Errorf("header key: %w", err)
		}
		value, err := h.Encoding.decode(h.Value)
		if err != nil {
			return nil, fmt.Errorf("header %s: %w", key, err)
		}
		headers = append(headers, kgo.RecordHeader{Key: string(key), Value: value})
	}
	r.Headers = headers
	return r, nil
}

// jsonTime is written as milliseconds since 1970. It is also read in the form of RFC 3339.
type jsonTime struct{ time.Time }

func (t jsonTime) MarshalJSON() ([]byte, error) {
	return json.Marshal(t.UnixMilli())
}

func (t *jsonTime) UnmarshalJSON(b []byte) error {
	if bytes.Equal(b, []byte("null")) {
		return nil
	}
	parsed, err := timetext.ParseIn(strings.Trim(string(b), `"`), time.Time{}, time.Local)
	t.Time = parsed
	return err
}
