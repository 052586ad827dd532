package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/textfile"
)

func newProduce(a *app) *cobra.Command {
	o := cli.NewProduceOptions("")
	var file, input string
	var report bool
	c := &cobra.Command{
		Use:   "produce [TOPIC]",
		Short: "Produce records to a topic, one per line",
		Long: `Reads records from standard input or a file and produces them to a topic. A summary of successes and failures is printed
on standard error (on standard output with -o json or yaml). The exit code is 1 if any record failed, or if an interrupt
ended the input. If the broker creates a topic that did not exist, a warning says so.

A record fails if it is not acknowledged within --delivery-timeout, or within --timeout if only that is given. The error says
whether it may have been stored. After an interrupt, pending records fail once none has been acknowledged for 5 seconds.

Lines end with \n or \r\n, which is not part of the value. All other bytes are sent unchanged, except that a leading
byte order mark is dropped and UTF-16 or UTF-32 with one is converted to UTF-8. With --split-cr, a \r alone also ends a line.

With --format json, each record is an object as printed by "consume -o json":
  {"partition":0, "key":"k", "value":"v", "headers":[{"key":"h","value":"x"}], "timestamp":1700000000000}
All fields are optional. A record's topic field is used if TOPIC is omitted. For binary data, set
"valueEncoding":"base64" (or keyEncoding, or a header's encoding).

With --value-subject or --key-subject, that part is JSON and is encoded with the subject's Avro, Protobuf or JSON schema.
The command stops at the first record that does not match.`,
		Example: `  echo 'hello' | streambus produce orders
  streambus produce orders --file orders.txt --key-separator : --compression zstd
  streambus consume orders --until-end -o json | streambus produce copy --format json --acks all
  echo '{"id":7}' | streambus produce orders --value-subject orders-value
  printf 'a\nb\n' | streambus produce orders --partition 3 --header source=test`,
		Args:              takes(0, 1),
		ValidArgsFunction: a.topicNames(false),
	}
	f := c.Flags()
	f.StringVarP(&file, "file", "f", "-", "input file; -: standard input")
	choice(c, &input, "format", "", string(cli.InputLine), "input format", cli.InputFormats)
	f.StringVarP(&o.KeySeparator, "key-separator", "K", "", "separates key and value of a line; a line without it has no key")
	f.StringVarP(&o.Key, "key", "k", "", "default key for records without one")
	f.StringArrayVarP(&o.Headers, "header", "H", nil, "header to add to every record, name=value; repeatable")
	f.BoolVarP(&o.EmptyAsNull, "null", "Z", false, "send empty keys and values as null (a null value is a tombstone in a compacted topic)")
	f.Int32VarP(&o.Partition, "partition", "p", -1, "target partition; -1: use the partitioner")
	choice(c, &o.Partitioner, "partitioner", "", o.Partitioner, "partitioning strategy", operations.Partitioners)
	choice(c, &o.Compression, "compression", "z", o.Compression, "compression codec", operations.Compressions)
	choice(c, &o.Acks, "acks", "", o.Acks, "required acknowledgements", operations.AcksValues)
	f.BoolVar(&o.Idempotence, "idempotence", true, "enable the idempotent producer; off unless --acks is all")
	f.DurationVar(&o.Linger, "linger", o.Linger, "how long to wait for a batch to fill (linger.ms)")
	f.Int32Var(&o.BatchBytes, "batch-bytes", o.BatchBytes, "size of a full batch in bytes; a larger record is sent alone, up to the topic's max.message.bytes")
	f.DurationVar(&o.Timeout, "delivery-timeout", o.Timeout, "time after which an unacknowledged record fails; follows --timeout if that is given")
	splitCR := f.Bool("split-cr", false, "also end a line at a CR without LF")
	f.BoolVar(&report, "offsets", false, "also print a JSON line for each record, with its partition and offset")
	a.cluster(c)
	serializer := addSerializerFlags(c)
	format := a.read(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		o.Input = cli.InputFormat(input)
		if len(args) > 0 {
			o.Topic = args[0]
		}
		o.HasKey = c.Flags().Changed("key")
		if !c.Flags().Changed("idempotence") && o.Acks != "all" {
			o.Idempotence = false
		}
		if c.Flags().Changed("timeout") && !c.Flags().Changed("delivery-timeout") && a.timeout > 0 {
			o.Timeout = a.timeout
		}
		var outputErr error
		if report {
			enc := json.NewEncoder(a.out)
			o.PerRecord = func(r operations.ProducedRecord) { outputErr = cmp.Or(outputErr, enc.Encode(r)) }
		}
		if o.Serialize, err = serializer(c.Context(), a.target()); err != nil {
			return err
		}
		o.SkipBlank = !o.EmptyAsNull && (c.Flags().Changed("value-subject") || o.Serialize != nil && o.KeySeparator != "")
		err = a.produce(o, file, *splitCR, f)
		return errors.Join(err, outputErr)
	}
	return c
}

func (a *app) produce(o cli.ProduceOptions, file string, splitCR bool, f cli.Format) error {
	in, done, err := openInput(a.in, file)
	if err != nil {
		return err
	}
	defer done()
	var bar *cli.Progress
	if file != "-" && o.PerRecord == nil {
		bar = a.progress("B", fileSize(file))
		in = bar.Reader(in)
	}
	if splitCR {
		in = &crConverter{Reader: textfile.NewReader(in)}
	}
	ctx, stop := interruptible()
	defer stop()
	summary, err := cli.Produce(ctx, a.target(), o, in)
	bar.Done()
	if summary == nil {
		return err
	}
	out := a.out
	if f == cli.Table {
		out = a.err
	}
	err = errors.Join(err, cli.Print(out, f, cli.WithTable(summary, cli.WriteProduceSummary)))
	for _, text := range summary.Errors {
		a.say(text)
	}
	if summary.Failed > 0 {
		err = errors.Join(err, errSilent)
	}
	return err
}

func openInput(stdin io.Reader, file string) (io.Reader, func(), error) {
	if file == "-" {
		if _, consumed := stdin.(consumedInput); consumed { // fail before connecting: the password may be the records
			return nil, nil, errInputConsumed
		}
		return stdin, func() {}, nil
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, nil, err
	}
	return f, func() { _ = f.Close() }, nil
}

// fileSize returns 0 for files without a size, such as pipes and devices.
func fileSize(name string) int64 {
	info, err := os.Stat(name)
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	return info.Size()
}
