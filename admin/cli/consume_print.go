package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
)

// PrintOptions specify how to print records.
type PrintOptions struct {
	Output        Format // Text (by Template), Table, JSON or YAML
	Template      string // see RecordFormat
	KeyEncoding   Encoding
	ValueEncoding Encoding
	// Deserialize, if not nil, modifies a copy of each record before it is printed. An error ends the reading.
	Deserialize func(*kgo.Record) error

	Progress *Progress // counts the records; may be nil

	topicColumn bool // print the topic in tables, because there are several
}

// ConsumeOptions specify which records to read and how to print them.
type ConsumeOptions struct {
	operations.ReadOptions
	PrintOptions
}

// NewConsumeOptions returns the defaults: all records, old and new, with one value in each line.
func NewConsumeOptions(topic string) ConsumeOptions {
	return ConsumeOptions{
		ReadOptions:  operations.NewReadOptions(topic),
		PrintOptions: PrintOptions{Output: Text, Template: `%s\n`, KeyEncoding: String, ValueEncoding: String},
	}
}

// ConsumeGroupOptions specify how to read as a member of a group, and how to print the records.
type ConsumeGroupOptions struct {
	operations.MemberOptions
	PrintOptions
}

// Consume prints records to out. See ReadRecords.
func Consume(ctx context.Context, t operations.Target, o ConsumeOptions, out io.Writer) (operations.ConsumeSummary, error) {
	printer, err := newRecordPrinter(o.PrintOptions, out)
	if err != nil {
		return operations.ConsumeSummary{}, err
	}
	return operations.ReadRecords(ctx, t, o.ReadOptions, printer)
}

// ConsumeGroup prints records to out as a member of a group. See ReadAsMember.
func ConsumeGroup(ctx context.Context, t operations.Target, o ConsumeGroupOptions, out io.Writer) (operations.ConsumeSummary, error) {
	o.topicColumn = len(o.Topics) > 1
	printer, err := newRecordPrinter(o.PrintOptions, out)
	if err != nil {
		return operations.ConsumeSummary{}, err
	}
	return operations.ReadAsMember(ctx, t, o.MemberOptions, printer)
}

// ConsumeShare prints records to out as a member of a share group. See ReadAsSharer.
func ConsumeShare(ctx context.Context, t operations.Target, o ConsumeGroupOptions, out io.Writer) (operations.ConsumeSummary, error) {
	o.topicColumn = len(o.Topics) > 1
	printer, err := newRecordPrinter(o.PrintOptions, out)
	if err != nil {
		return operations.ConsumeSummary{}, err
	}
	return operations.ReadAsSharer(ctx, t, o.MemberOptions, printer)
}

// recordPrinter writes records in one of the formats.
type recordPrinter struct {
	o      PrintOptions
	format *RecordFormat
	out    *bufio.Writer
	buf    []byte
	header bool // the header of the table has been written
}

func newRecordPrinter(o PrintOptions, out io.Writer) (*recordPrinter, error) {
	p := &recordPrinter{o: o, out: bufio.NewWriterSize(out, 64<<10)}
	template := o.Template
	if o.Output == Table {
		template = tableRow
		if o.topicColumn {
			template = `%t\t` + tableRow
		}
	}
	var err error
	if p.format, err = ParseRecordFormat(template, o.KeyEncoding, o.ValueEncoding); err != nil {
		return nil, err
	}
	p.format.escape = o.Output == Table
	return p, nil
}

// tableRow separates cells by tabs, because the widths of later records are unknown.
const tableRow = `%p\t%o\t%T\t%k\t%s\n`

// Record implements RecordSink.
func (p *recordPrinter) Record(r *kgo.Record) error {
	if p.o.Deserialize != nil {
		r = new(*r)
		if err := p.o.Deserialize(r); err != nil {
			return errors.Join(err, p.Flush())
		}
	}
	p.o.Progress.Add(1)
	switch p.o.Output {
	case JSON:
		return operations.WriteJSON(p.out, newJSONRecord(r, p.o.KeyEncoding, p.o.ValueEncoding), "")
	case YAML:
		if _, err := p.out.WriteString("---\n"); err != nil {
			return err
		}
		return writeYAML(p.out, newJSONRecord(r, p.o.KeyEncoding, p.o.ValueEncoding))
	case Table:
		if !p.header {
			p.header = true
			if p.o.topicColumn {
				fmt.Fprint(p.out, "TOPIC\t")
			}
			fmt.Fprintln(p.out, "PARTITION\tOFFSET\tTIMESTAMP\tKEY\tVALUE")
		}
	}
	p.buf = p.format.Append(p.buf[:0], r)
	_, err := p.out.Write(p.buf)
	return err
}

// Flush implements RecordSink.
func (p *recordPrinter) Flush() error { return p.out.Flush() }
