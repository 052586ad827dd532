package kafkatools

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// lineReader parses [HEADERS delimiter][KEY separator]VALUE, with the properties of Kafka's LineMessageReader.
type lineReader struct {
	lines  *bufio.Scanner
	number int
	prompt io.Writer // nil unless the input is a terminal

	parseKey, parseHeaders, ignoreError                 bool
	keySeparator, headersDelimiter, headersKeySeparator string
	headersSeparator                                    *regexp.Regexp
	nullMarker                                          *string
}

func newLineReader(c *call) (*lineReader, error) {
	s, err := c.settings([]string{"reader-config"}, []string{"property", "reader-property"})
	if err != nil {
		return nil, err
	}
	r := &lineReader{
		lines:    operations.NewLineScanner(c.In, maxInput),
		parseKey: s.flag("parse.key", false), parseHeaders: s.flag("parse.headers", false), ignoreError: s.flag("ignore.error", false),
		keySeparator: s.raw("key.separator", "\t"), headersDelimiter: s.raw("headers.delimiter", "\t"), headersKeySeparator: s.raw("headers.key.separator", ":"),
	}
	if f, ok := c.In.(*os.File); ok && cli.IsTerminal(f) {
		r.prompt = c.Out
	}
	separator := s.raw("headers.separator", ",")
	if r.headersSeparator, err = regexp.Compile(separator); err != nil {
		s.invalid("headers.separator", err.Error())
	}
	if separator == r.headersDelimiter || separator == r.headersKeySeparator || r.headersDelimiter == r.headersKeySeparator {
		s.fail(kafkaException("headers.delimiter, headers.separator and headers.key.separator may not be equal"))
	}
	if s.has("null.marker") {
		r.nullMarker = new(s.raw("null.marker", ""))
		switch *r.nullMarker {
		case separator, r.keySeparator, r.headersDelimiter, r.headersKeySeparator:
			s.invalid("null.marker", "it may not be equal to a separator")
		}
	}
	return r, s.finish()
}

// next returns the next record, or io.EOF.
func (r *lineReader) next() (*kgo.Record, error) {
	if r.prompt != nil {
		fmt.Fprint(r.prompt, ">")
	}
	r.number++
	if !r.lines.Scan() {
		if errors.Is(r.lines.Err(), bufio.ErrTooLong) {
			return nil, fmt.Errorf("line %d is longer than %d MiB", r.number, maxInput>>20)
		}
		return nil, cmp.Or(r.lines.Err(), io.EOF)
	}
	record := &kgo.Record{Partition: -1}
	rest := r.lines.Text()
	var headers []byte
	var err error
	if r.parseHeaders {
		if headers, rest, err = r.cut(rest, r.headersDelimiter, "headers delimiter"); err != nil {
			return nil, err
		}
	}
	if r.parseKey {
		if record.Key, rest, err = r.cut(rest, r.keySeparator, "key separator"); err != nil {
			return nil, err
		}
	}
	record.Value = r.nullable(rest)
	if headers != nil {
		record.Headers, err = r.headers(string(headers))
	}
	return record, err
}

func (r *lineReader) cut(text, separator, name string) (field []byte, rest string, err error) {
	if before, after, ok := strings.Cut(text, separator); ok {
		return r.nullable(before), after, nil
	}
	if r.ignoreError {
		return nil, text, nil
	}
	return nil, "", kafkaException("No %s found on line number %d: '%s'", name, r.number, r.lines.Text())
}

func (r *lineReader) nullable(text string) []byte {
	if r.nullMarker != nil && text == *r.nullMarker {
		return nil
	}
	return []byte(text)
}

func (r *lineReader) headers(text string) (headers []kgo.RecordHeader, err error) {
	pairs := r.headersSeparator.Split(text, -1)
	for len(pairs) > 1 && pairs[len(pairs)-1] == "" { // Java drops trailing empty strings
		pairs = pairs[:len(pairs)-1]
	}
	for _, pair := range pairs {
		switch key, value, ok := strings.Cut(pair, r.headersKeySeparator); {
		case !ok && !r.ignoreError:
			return nil, kafkaException("No header key separator found in pair '%s' on line number %d", pair, r.number)
		case !ok:
			headers = append(headers, kgo.RecordHeader{Key: pair})
		case r.nullable(key) == nil:
			return nil, kafkaException("Header keys should not be equal to the null marker '%s' as they can't be null", key)
		default:
			headers = append(headers, kgo.RecordHeader{Key: key, Value: r.nullable(value)})
		}
	}
	return headers, nil
}
