package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/recordfilter"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/admin/schemas"
	"github.com/streambus/streambus/admin/ui"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/text/timetext"
)

// recordSearch has the flags with which consume selects records as the console does, and counts the records that it cannot decode.
type recordSearch struct {
	filter, until string
	ranges        []string
	registry      *registryFlags

	undecoded int64
	firstErr  error
}

func addSearchFlags(c *cobra.Command) *recordSearch {
	s := &recordSearch{registry: addRecordRegistryFlags(c)}
	f := c.Flags()
	f.StringVar(&s.filter, "filter", "", "print only the records that match these terms; see above")
	f.StringVar(&s.until, "until", "", "omit the records after this offset or time: RFC 3339, or a duration ago such as 15m")
	f.StringSliceVar(&s.ranges, "range", nil, "read only these offsets, PARTITION:FIRST-END with END excluded, such as 0:100-150")
	return s
}

func (s *recordSearch) apply(ctx context.Context, c *cobra.Command, a *app, o *cli.ConsumeOptions) (err error) {
	for _, pair := range [][2]string{
		{"group", "filter"}, {"group", "until"}, {"group", "range"}, // a member would commit the records that it skips
		{"range", "partition"}, {"range", "offset"}, {"range", "timestamp"}, {"range", "since"}, {"range", "until"},
	} {
		if err := exclusive(c, pair[0], pair[1]); err != nil {
			return err
		}
	}
	offsets, times, err := timetext.CutRange(s.ranges)
	if err != nil {
		return usage(c, err)
	}
	inRange := func(r *kgo.Record) bool { return times.Contains(r.Timestamp.UnixMilli()) }
	if times != nil {
		o.Filter = inRange
	}
	o.Ranges, err = operations.ParseRanges(offsets)
	if err != nil {
		return err
	}
	if c.Flags().Changed("until") {
		if o.End, err = operations.ParseEnd(s.until, time.Now()); err != nil {
			return err
		}
	}
	o.UntilEnd = o.UntilEnd || s.until != "" || len(s.ranges) > 0
	if !c.Flags().Changed("filter") {
		return nil
	}
	filter, err := recordfilter.Parse(s.filter)
	if err != nil {
		return usage(c, err)
	}
	warned := ""
	warn := func() {
		if warning := filter.Warning(); warning != warned {
			warned = warning
			fmt.Fprintln(a.err, "warning: --filter:", operations.EscapeControl(warning))
		}
	}
	warn()
	registry, err := s.registry.connect(c, a.target())
	if err != nil {
		return err
	}
	decode := schemas.FromClient(registry, a.target().Timeout).NewDecoder(ctx)
	if o.Deserialize != nil {
		decode = withPrintedForm(decode, o.Deserialize)
	}
	decode = ui.WithSchemalessFormats(decode)
	o.Filter = func(r *kgo.Record) bool {
		if !inRange(r) {
			return false
		}
		matched, err := recordfilter.Match(filter, r.Key, r.Value, r.Headers, func(key bool) ([][]byte, error) { return decode(r, key) })
		if ctx.Err() != nil {
			return false
		}
		warn()
		if err != nil {
			if s.undecoded++; s.undecoded == 1 {
				s.firstErr = fmt.Errorf("partition %d, offset %d: %w", r.Partition, r.Offset, err)
				fmt.Fprintln(a.err, "warning: --filter cannot decode", operations.EscapeControl(s.firstErr.Error()))
			}
		}
		return matched
	}
	return nil
}

// withPrintedForm makes the output of --decode searchable too. It differs from the console's in union tags and Protobuf field names.
func withPrintedForm(decode rpc.RecordDecoder, deserialize func(*kgo.Record) error) rpc.RecordDecoder {
	return func(r *kgo.Record, key bool) ([][]byte, error) {
		texts, err := decode(r, key)
		if len(texts) == 0 {
			return nil, err
		}
		part := client.Value
		if key {
			part = client.Key
		}
		if printed := *r; deserialize(&printed) == nil && !bytes.Equal(*part.Of(&printed), *part.Of(r)) {
			texts = append(texts, *part.Of(&printed))
		}
		return texts, nil
	}
}

func (s *recordSearch) incomplete() error {
	if s.undecoded == 0 {
		return nil
	}
	return errors.New(recordfilter.Incomplete(s.undecoded, s.firstErr.Error()))
}
