package operations

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/streambus/streambus/internal/text/textfile"
)

// maxResetLine bounds a line of an offsets file. The longest valid one has a group of 32 KiB.
const maxResetLine = 1 << 20

// noOffsetInFile stands for NoOffsetText in the result of readResetFile. The number -1 is clamped there, as in Kafka.
const noOffsetInFile = math.MinInt64

// readResetFile reads an offsets file: lines of TOPIC,PARTITION,OFFSET, which are those of group, or of
// GROUP,TOPIC,PARTITION,OFFSET. Both --export and kafka-consumer-groups --export write them. group is empty if several are
// to be reset; then each line must name its own.
//
// Files that went through an editor or a spreadsheet mean the same: with a byte order mark, also of UTF-16, with Windows line
// ends, separated by semicolons, tabs or blanks, with quotes, and with a header, which may also give the columns
// another order.
func readResetFile(r io.Reader, group string) (map[string]map[topicPartition]int64, error) {
	in := scanLines(textfile.RejectNUL(textfile.NewReader(r)), maxResetLine)
	f := &resetFile{group: group, plan: map[string]map[topicPartition]int64{}}
	number := 0
	for in.Scan() {
		number++
		line := strings.TrimFunc(in.Text(), isBlank)
		if isEmptyRow(line) || number == 1 && strings.HasPrefix(strings.ToLower(line), "sep=") { // Excel's note of the separator
			continue
		}
		if err := f.read(line); err != nil {
			return nil, fmt.Errorf("line %d, %s: %w", number, Excerpt(line), err)
		}
	}
	if err := in.Err(); errors.Is(err, bufio.ErrTooLong) {
		return nil, fmt.Errorf("line %d is longer than %s: not an offsets file", number+1, FormatBytes(maxResetLine))
	} else if err != nil {
		return nil, err
	}
	return f.plan, nil
}

// isBlank also matches a byte order mark, which occurs in the middle of concatenated files.
func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' }

// isEmptyRow reports whether a line has only empty cells, as a spreadsheet saves an empty row.
func isEmptyRow(line string) bool {
	return strings.TrimFunc(strings.ReplaceAll(line, `""`, ""), func(r rune) bool { return r == ',' || r == ';' || isBlank(r) }) == ""
}

// Excerpt quotes a line in an error.
func Excerpt(line string) string {
	const maxBytes = 100
	if len(line) > maxBytes {
		return strconv.Quote(line[:maxBytes]) + "..."
	}
	return strconv.Quote(line)
}

// resetFile is the parser state for an offsets file.
type resetFile struct {
	group     string
	separator rune     // of the whole file; 0 until the first line
	columns   []string // of the header; nil without one
	plan      map[string]map[topicPartition]int64
}

// Columns that a header can name. Others are ignored.
const (
	columnGroup     = "group"
	columnTopic     = "topic"
	columnPartition = "partition"
	columnOffset    = "offset"
)

func (f *resetFile) read(line string) error {
	if !utf8.ValidString(line) {
		return errors.New("is not UTF-8: save the file as UTF-8")
	}
	if f.separator == 0 {
		f.separator = separatorOf(line)
	}
	fields, err := splitFields(line, f.separator)
	if err != nil {
		return err
	}
	if columns := header(fields); columns != nil {
		f.columns = columns
		return nil
	}
	if f.columns != nil {
		if len(fields) < len(f.columns) {
			return fmt.Errorf("has %d fields, but the header has %d", len(fields), len(f.columns))
		}
		return f.add(f.columns, fields)
	}
	switch fields = trimEmptyColumns(fields); len(fields) {
	case 3:
		return f.add([]string{columnTopic, columnPartition, columnOffset}, fields)
	case 4:
		return f.add([]string{columnGroup, columnTopic, columnPartition, columnOffset}, fields)
	}
	return errors.New("is neither TOPIC,PARTITION,OFFSET nor GROUP,TOPIC,PARTITION,OFFSET")
}

// trimEmptyColumns drops the empty columns that a spreadsheet adds.
func trimEmptyColumns(fields []string) []string {
	for len(fields) > 3 && fields[len(fields)-1] == "" {
		fields = fields[:len(fields)-1]
	}
	return fields
}

func (f *resetFile) add(columns, fields []string) error {
	field := func(column string) string {
		if i := slices.Index(columns, column); i >= 0 {
			return fields[i]
		}
		return ""
	}
	group := unescapeName(field(columnGroup))
	if !slices.Contains(columns, columnGroup) {
		group = f.group
	}
	switch {
	case group == "" && f.group == "":
		return errors.New("has no group, which is required when resetting several groups: use GROUP,TOPIC,PARTITION,OFFSET")
	case group == "":
		return errors.New("has an empty group")
	case field(columnTopic) == "":
		return errors.New("has an empty topic")
	}
	partition, err := strconv.ParseInt(field(columnPartition), 10, 32)
	if err != nil || partition < 0 {
		return fmt.Errorf("%q is not a partition", field(columnPartition))
	}
	offset, err := parseFileOffset(field(columnOffset))
	if err != nil {
		return fmt.Errorf("%q is not an offset", field(columnOffset))
	}
	if f.plan[group] == nil {
		f.plan[group] = map[topicPartition]int64{}
	}
	f.plan[group][topicPartition{unescapeName(field(columnTopic)), int32(partition)}] = offset
	return nil
}

func parseFileOffset(text string) (int64, error) {
	if text == NoOffsetText {
		return noOffsetInFile, nil
	}
	offset, err := strconv.ParseInt(text, 10, 64)
	return max(offset, noOffsetInFile+1), err
}

// header returns the columns that fields name, or nil if they are not a header.
func header(fields []string) []string {
	columns := make([]string, len(fields))
	for i, name := range fields {
		columns[i] = strings.ToLower(name)
		if columns[i] == "new-offset" { // as the table of a reset calls it
			columns[i] = columnOffset
		}
	}
	for _, needed := range []string{columnTopic, columnPartition, columnOffset} {
		if !slices.Contains(columns, needed) {
			return nil
		}
	}
	return columns
}

// separatorOf detects the field separator from a file's first line: the character that makes it a header or makes it end in two numbers. A
// space stands for any run of white space.
func separatorOf(line string) rune {
	isNumber := func(s string) bool { _, err := parseFileOffset(s); return err == nil }
	for _, separator := range ",;\t " {
		fields, err := splitFields(line, separator)
		if err != nil || len(fields) < 3 {
			continue
		}
		data := trimEmptyColumns(fields)
		if header(fields) != nil || isNumber(data[len(data)-1]) && isNumber(data[len(data)-2]) {
			return separator
		}
	}
	return ','
}

// splitFields splits a line of CSV. White space around a field is trimmed. Inside quotes it is kept, and "" is an escaped quote.
func splitFields(line string, separator rune) ([]string, error) {
	var fields []string
	isEnd := func(r rune) bool { return r == separator || separator == ' ' && isBlank(r) }
	blank := func(r rune) bool { return r != separator && isBlank(r) }
	for {
		line = strings.TrimLeftFunc(line, blank)
		if separator == ' ' {
			line = strings.TrimLeftFunc(line, isBlank)
		}
		var field string
		if strings.HasPrefix(line, `"`) {
			var ok bool
			if field, line, ok = cutQuoted(line[1:]); !ok {
				return nil, errors.New("unterminated quote")
			}
			line = strings.TrimLeftFunc(line, blank)
			if end := strings.IndexFunc(line, isEnd); line != "" && end != 0 {
				return nil, errors.New("unexpected text after a closing quote")
			}
		} else {
			end := strings.IndexFunc(line, isEnd)
			if end < 0 {
				end = len(line)
			}
			field, line = strings.TrimFunc(line[:end], isBlank), line[end:]
		}
		fields = append(fields, field)
		if line == "" {
			return fields, nil
		}
		_, size := utf8.DecodeRuneInString(line)
		line = line[size:]
	}
}

// cutQuoted returns the text before and after the closing quote.
func cutQuoted(s string) (field, rest string, ok bool) {
	var b strings.Builder
	for {
		part, after, found := strings.Cut(s, `"`)
		b.WriteString(part)
		if !found {
			return "", "", false
		}
		if !strings.HasPrefix(after, `"`) {
			return b.String(), after, true
		}
		b.WriteByte('"')
		s = after[1:]
	}
}

// WriteResetCSV writes the reset as --from-file reads it: without the group if there is only one, as Kafka writes it.
func WriteResetCSV(w io.Writer, r *OffsetReset) error {
	out := csv.NewWriter(w)
	for _, o := range r.Offsets {
		row := []string{escapeName(o.Group), escapeName(o.Topic), strconv.Itoa(int(o.Partition)), o.OffsetText()}
		if r.oneGroup {
			row = row[1:]
		}
		if err := out.Write(row); err != nil {
			return err
		}
	}
	out.Flush()
	return out.Error()
}

// formulaCell matches text in which a spreadsheet would find a formula. Some locales separate cells with semicolons.
var formulaCell = regexp.MustCompile(`(^|;)[\pZ"]*[-+=@]`)

func needsEscape(name string) bool {
	return EscapeControl(name) != name || strings.HasPrefix(name, "$'") || formulaCell.MatchString(name)
}

// escapeName writes a name with control characters or a formula as $'a\x1b', which is plain text in a terminal and in a spreadsheet. Any
// client can choose such a group id, and CSV has no escapes. Other names are unchanged, unless they look like an escaped one.
func escapeName(name string) string {
	if !needsEscape(name) {
		return name
	}
	quoted := strconv.Quote(name)
	return "$'" + strings.ReplaceAll(quoted[1:len(quoted)-1], ";", `\x3b`) + "'"
}

// unescapeName reverses escapeName, and leaves every other field unchanged.
func unescapeName(field string) string {
	inner, opened := strings.CutPrefix(field, "$'")
	inner, closed := strings.CutSuffix(inner, "'")
	name, err := strconv.Unquote(`"` + inner + `"`)
	if !opened || !closed || err != nil || !needsEscape(name) {
		return field
	}
	return name
}
