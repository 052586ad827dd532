package main

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// consumeFlags has the flags whose text must be parsed.
type consumeFlags struct {
	partitions                                         []string
	offset, since, isolation, keyEncoding, valEncoding string
	member                                             cli.ConsumeGroupOptions
	share                                              bool
}

var isolations = []string{"read_uncommitted", "read_committed"}

const consumeHelp = `Prints the records of a topic, from the beginning by default. Without --until-end or --count, it waits for new records
until interrupted. With either, an interrupt makes the exit code 1.

It warns of records that were deleted before it could read them, and continues. With --until-end, the exit code is then 1.

With --group, it joins a consumer group and resumes from the committed offsets. Partitions without one start at --offset
(earliest, latest) or --timestamp. Offsets of printed records are committed periodically and on exit.

With --group and --share, it joins a share group and acknowledges each printed record. The group property
share.auto.offset.reset sets the starting position.

Text output (-o text, --format) prints keys and values unchanged. JSON and YAML encode non-UTF-8 data as base64 and set
keyEncoding or valueEncoding; "produce --format json" reads this format. Tables escape control characters as \n, \x1b.

--decode prints keys or values that have a schema id as JSON. The command fails at a record that it cannot decode.

--filter prints the records that match all of its terms: text, -text, key:text, value:text, header.NAME:text and
value.FIELD>10 (also : = < <= >=). It decodes keys and values that have a schema id. If it cannot decode a record, it
searches the stored bytes, continues, and exits with 1. OR between two terms separates alternatives: "a b OR c"
matches both a and b, or else c.

key:42 matches keys that contain 42. key=42 matches the key 42, and key.FIELD=42 compares a field of the key. These two
also match records that contain the term as text, with a warning. To avoid a match of ?key=42 in a value, write key==42.
Any other term that looks like a condition, such as status=paid, is searched as text, with a warning unless it is in
double quotes.

Placeholders for --format:
  %s value      %S its length (-1: null)   %R its length as 4 bytes
  %k key        %K its length (-1: null)   %h headers, name=value,...
  %t topic      %p partition               %o offset
  %T timestamp in ms                       %e leader epoch
  \n \r \t \0 \\ \xNN as in C              %% a percent sign`

func newConsume(a *app) *cobra.Command {
	o := cli.NewConsumeOptions("")
	var flags consumeFlags
	c := &cobra.Command{
		Use:   "consume TOPIC...",
		Short: "Consume records from topics",
		Long:  consumeHelp,
		Example: `  streambus consume orders
  streambus consume orders --offset -10 --until-end
  streambus consume orders --partition 0,3-5 --offset 1500 --count 20
  streambus consume orders --decode value --filter 'PAID value.total>100'
  streambus consume orders --since 15m --until-end -o json
  streambus consume orders --timestamp 2026-01-31T12:00:00Z --format '%p:%o %k=%s\n'
  streambus consume orders payments --group billing --count 100
  streambus consume orders --group billing --offset latest --instance-id worker-1 --no-commit
  streambus consume jobs --group workers --share --count 1`,
		Args:              takes(1, -1),
		ValidArgsFunction: a.topicNames(true),
	}
	flags.add(c)
	f := c.Flags()
	f.StringSliceVarP(&flags.partitions, "partition", "p", nil, "partitions to read, such as 0,3-5; all by default")
	f.StringVarP(&flags.offset, "offset", "O", "earliest", "start position: earliest, latest, an offset, or -N for N before the end")
	f.StringVar(&flags.since, "timestamp", "", "start at this time: RFC 3339, epoch milliseconds, or a duration ago such as 15m")
	f.StringVar(&flags.since, "since", "", "alias for --timestamp")
	f.BoolVarP(&o.UntilEnd, "until-end", "e", false, "stop at the current end offsets")
	f.Int64VarP(&o.Count, "count", "n", 0, "stop after this many records; 0: unlimited")
	f.StringVarP(&o.Template, "format", "f", o.Template, "output format for each record; see the placeholders above")
	choice(c, &flags.keyEncoding, "key-encoding", "", string(cli.String), "output encoding of keys", cli.Encodings)
	choice(c, &flags.valEncoding, "value-encoding", "", string(cli.String), "output encoding of values", cli.Encodings)
	choice(c, &flags.isolation, "isolation-level", "", isolations[0], "transaction isolation level", isolations)
	a.cluster(c)
	search := addSearchFlags(c)
	deserializer := addDeserializerFlags(c, search.registry)
	format := a.output(c, cli.Text, cli.Text, cli.Table, cli.JSON, cli.YAML)
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		if o.Output, err = format(); err != nil {
			return err
		}
		o.Topic = args[0]
		if err := flags.read(c, &o); err != nil {
			return err
		}
		if err := flags.checkGroup(c, args); err != nil {
			return err
		}
		if o.Count > 0 && o.Output == cli.Text && !cli.IsTerminal(a.out) {
			o.Progress = a.progress("records", o.Count)
			defer o.Progress.Done()
		}
		ctx, stop := interruptible()
		defer stop()
		if o.Deserialize, err = deserializer(ctx, a.target()); err != nil {
			return err
		}
		if err := search.apply(ctx, c, a, &o); err != nil {
			return err
		}
		o.Skipped = func(skip error) { a.say("warning: " + operations.Explain(skip)) }
		if flags.member.Group != "" {
			consume := cli.ConsumeGroup
			if flags.share {
				consume = cli.ConsumeShare
			}
			flags.member.ReadOptions = o.ReadOptions
			flags.member.PrintOptions = o.PrintOptions
			flags.member.Topics = args
			ctx, std, done := asGroupMember(ctx, a.stdio)
			defer done()
			if _, err = consume(ctx, a.target(), flags.member, std.out); errors.Is(err, syscall.EPIPE) {
				return errSilent
			}
			return err
		}
		_, err = cli.Consume(ctx, a.target(), o, a.out)
		return errors.Join(err, search.incomplete())
	}
	return c
}

// add adds the flags for members of groups.
func (flags *consumeFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.StringVarP(&flags.member.Group, "group", "g", "", "read as a member of this consumer group")
	f.StringVar(&flags.member.InstanceID, "instance-id", "", "static member id (group.instance.id)")
	choice(c, &flags.member.Assignor, "assignor", "", operations.Assignors[0], "partition assignment strategy", operations.Assignors)
	f.BoolVar(&flags.member.NoCommit, "no-commit", false, "do not commit offsets")
	f.BoolVar(&flags.share, "share", false, "join --group as a share group")
}

// checkGroup refuses flags that need --group, and flags that exclude it.
func (flags *consumeFlags) checkGroup(c *cobra.Command, topics []string) error {
	if c.Flags().Changed("group") {
		if flags.member.Group == "" {
			return usage(c, errors.New("--group is empty"))
		}
		for _, name := range []string{"offset", "timestamp", "since", "until-end", "isolation-level", "instance-id", "assignor", "no-commit"} {
			if flags.share && c.Flags().Changed(name) {
				return usage(c, fmt.Errorf("--%s cannot be used with a share group", name))
			}
		}
		return exclusive(c, "group", "partition")
	}
	for _, name := range []string{"instance-id", "assignor", "no-commit", "share"} {
		if c.Flags().Changed(name) {
			return usage(c, fmt.Errorf("--%s requires --group", name))
		}
	}
	if len(topics) > 1 {
		return usage(c, errors.New("consuming several topics requires --group"))
	}
	return nil
}

func (flags *consumeFlags) read(c *cobra.Command, o *cli.ConsumeOptions) (err error) {
	if o.Partitions, err = operations.ParsePartitions(flags.partitions); err != nil {
		return err
	}
	if o.Start, err = operations.ParseStart(flags.offset); err != nil {
		return err
	}
	if flags.since != "" {
		if c.Flags().Changed("offset") {
			return usage(c, errors.New("--offset and --timestamp are mutually exclusive"))
		}
		if o.Start, err = operations.StartAtTime(flags.since, time.Now()); err != nil {
			return err
		}
	}
	if o.KeyEncoding, err = cli.ParseEncoding(flags.keyEncoding); err != nil {
		return err
	}
	if o.ValueEncoding, err = cli.ParseEncoding(flags.valEncoding); err != nil {
		return err
	}
	switch flags.isolation {
	case "read_committed":
		o.ReadCommitted = true
	case "read_uncommitted":
	default:
		return usage(c, errors.New("--isolation-level must be read_uncommitted or read_committed"))
	}
	if c.Flags().Changed("format") && o.Output != cli.Text {
		return usage(c, errors.New("--format requires -o text"))
	}
	return nil
}
