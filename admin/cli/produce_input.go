package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/textfile"
)

// InputFormat is how produce reads records.
type InputFormat string

// Each line is a record, or each JSON object is one, as consume -o json writes them.
const (
	InputLine InputFormat = "line"
	InputJSON InputFormat = "json"
)

// InputFormats are the values of --format.
var InputFormats = []string{string(InputLine), string(InputJSON)}

// ProduceOptions specify the input and how to send it. Start from NewProduceOptions, which has the defaults.
type ProduceOptions struct {
	operations.SendOptions // without a Topic, each record of the JSON input names its own

	Input        InputFormat
	KeySeparator string   // for lines: separates key and value; empty: the whole line is the value
	KeyRequired  bool     // for lines: one without the separator is an error, not a value without a key
	Key          string   // key of records that have none; used if HasKey
	HasKey       bool     // distinguishes an empty Key from none
	Headers      []string // name=value, added to every record
	EmptyAsNull  bool     // for lines: an empty key or value is a null (a tombstone)
	SkipBlank    bool     // for lines: one with only white space is not a record
	MaxLine      int      // bytes; a longer line is an error

	// Serialize, if not nil, modifies each record that Produce has read. An error ends the input.
	Serialize func(*kgo.Record) error
}

// NewProduceOptions returns the defaults: each line is a value.
func NewProduceOptions(topic string) ProduceOptions {
	return ProduceOptions{SendOptions: operations.NewSendOptions(topic), Input: InputLine, MaxLine: 64 << 20}
}

// Produce reads records from in and sends them, until in or ctx ends. See ProduceRecords.
func Produce(ctx context.Context, t operations.Target, o ProduceOptions, in io.Reader) (*operations.ProduceSummary, error) {
	if o.Topic == "" && o.Input != InputJSON {
		return nil, operations.Usagef("a topic is required unless the input is JSON")
	}
	reader, err := newRecordReader(in, o)
	if err != nil {
		return nil, err
	}
	reader.warn = t.Warn
	o.WarnOfCreation = true
	return operations.ProduceRecords(ctx, t, o.SendOptions, reader.next)
}

// recordReader converts input to records, one at a time, so that input of any size needs little memory. It is not safe for
// concurrent use.
type recordReader struct {
	o       ProduceOptions
	headers []kgo.RecordHeader
	in      *bufio.Reader
	dec     *json.Decoder // nil for lines
	count   int           // of records or lines read, for errors

	warn func(problem, text string) // may be nil

	unfinished bool // the input is an export, and its last progress line so far is not its end
}

func newRecordReader(in io.Reader, o ProduceOptions) (*recordReader, error) {
	pairs, err := operations.ParsePairs("header", o.Headers)
	if err != nil {
		return nil, err
	}
	text := textfile.NewReader(in)
	if o.Input == InputJSON {
		text = textfile.RejectNUL(text)
	}
	r := &recordReader{o: o, in: bufio.NewReaderSize(text, 64<<10)}
	for _, p := range pairs {
		r.headers = append(r.headers, kgo.RecordHeader{Key: p[0], Value: []byte(p[1])})
	}
	switch o.Input {
	case InputLine, "":
	case InputJSON:
		r.dec = json.NewDecoder(r.in)
		r.dec.DisallowUnknownFields()
	default:
		return nil, operations.UnknownName("input format", string(o.Input), InputFormats)
	}
	return r, nil
}

// next returns the next record, or io.EOF.
func (r *recordReader) next() (*kgo.Record, error) {
	r.count++
	read := r.nextLine
	if r.dec != nil {
		read = r.nextJSON
	}
	rec, err := read()
	if err != nil || r.o.Serialize == nil {
		return rec, err
	}
	if err := r.o.Serialize(rec); err != nil {
		return nil, fmt.Errorf("record %d of the input: %v", r.count, err) // not %w: an io.EOF in it would pass for the end of the input
	}
	return rec, nil
}

func (r *recordReader) nextLine() (*kgo.Record, error) {
	line, err := r.line()
	for err == nil && r.o.SkipBlank && len(bytes.TrimSpace(line)) == 0 {
		r.count++ // errors keep naming the line
		line, err = r.line()
	}
	if err != nil {
		return nil, err
	}
	rec := r.record()
	rec.Value = line
	if r.o.KeySeparator != "" {
		// A line without the separator is a value without a key, as in kcat.
		if key, value, ok := bytes.Cut(line, []byte(r.o.KeySeparator)); ok {
			rec.Key, rec.Value = key, value
		} else if r.o.KeyRequired {
			return nil, &missingKeyError{r.count, line}
		}
	}
	if r.o.EmptyAsNull {
		rec.Key, rec.Value = nullIfEmpty(rec.Key), nullIfEmpty(rec.Value)
	}
	return rec, nil
}

// missingKeyError reports that a line has no key, in the words of Kafka's console producer, which scripts may look for.
type missingKeyError struct {
	number int
	line   []byte
}

func (e *missingKeyError) Error() string {
	return fmt.Sprintf("No key separator found on line number %d: '%s'", e.number, e.line)
}

func nullIfEmpty(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return b
}

// line returns a copy of the next line without its end, \n or \r\n; the last line needs none.
func (r *recordReader) line() ([]byte, error) {
	line := []byte{} // never nil: an empty line is an empty value, not a null
	for {
		part, err := r.in.ReadSlice('\n')
		line = append(line, part...)
		ended := err == nil
		if ended {
			line = bytes.TrimSuffix(line[:len(line)-1], []byte("\r"))
		}
		if len(line) > r.o.MaxLine && r.o.MaxLine > 0 {
			return nil, fmt.Errorf("line %d is longer than %d bytes", r.count, r.o.MaxLine)
		}
		switch {
		case ended:
			return line, nil
		case errors.Is(err, bufio.ErrBufferFull):
		case errors.Is(err, io.EOF) && len(line) > 0:
			if r.count == 1 && r.warn != nil && bytes.ContainsRune(line, '\r') && utf8.Valid(line) {
				r.warn("line ends", "the input has CR but no LF, and so is one record; add --split-cr for a record per line")
			}
			return line, nil
		default:
			return nil, err
		}
	}
}

var errUnfinishedExport = errors.New(`the export is incomplete: its last progress line does not have "done":true`)

// decodeRecord skips the progress lines of an export.
func (r *recordReader) decodeRecord() (jsonRecord, error) {
	for {
		var j jsonRecord
		err := r.dec.Decode(&j)
		switch {
		case errors.Is(err, io.EOF) && r.unfinished:
			return j, errUnfinishedExport
		case err != nil || j.Progress == nil:
			return j, err
		case j.Progress["cursor"] == nil || j.Key != nil || j.Value != nil:
			return j, errors.New(`unknown field "progress"`)
		}
		r.unfinished = string(j.Progress["done"]) != "true"
	}
}

func (r *recordReader) nextJSON() (*kgo.Record, error) {
	j, err := r.decodeRecord()
	if err != nil {
		if errors.Is(err, io.EOF) {
			return nil, io.EOF
		}
		var mismatch *json.UnmarshalTypeError
		if errors.As(err, &mismatch) {
			err = fmt.Errorf("field %q can't be a JSON %s", mismatch.Field, mismatch.Value)
			if mismatch.Field == "" {
				err = fmt.Errorf("found a JSON %s, expected one object per record (jq -c '.[]' unpacks an array)", mismatch.Value)
			}
		} else if strings.HasPrefix(err.Error(), "json: unknown field") { // package json has no type for it
			err = fmt.Errorf(`%w; this format has whole records, such as {"key":"k","value":"v"}: to send each line as a value, omit --format json`, err)
		}
		return nil, fmt.Errorf("record %d of the input: %w", r.count, err)
	}
	rec, err := j.record(r.record())
	if err != nil {
		return nil, fmt.Errorf("record %d of the input: %w", r.count, err)
	}
	return rec, nil
}

// record makes a record with the properties that flags give to all records.
func (r *recordReader) record() *kgo.Record {
	rec := &kgo.Record{Topic: r.o.Topic, Partition: r.o.Partition, Headers: r.headers}
	if r.o.HasKey {
		rec.Key = []byte(r.o.Key)
	}
	return rec
}
