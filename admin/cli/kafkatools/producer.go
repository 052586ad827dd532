package kafkatools

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
)

// producerFlags are the options that set a producer property. A later one takes precedence.
var producerFlags = []struct{ option, property string }{
	{"request-required-acks", "acks"}, {"timeout", "linger.ms"}, {"batch-size", "batch.size"}, {"max-partition-memory-bytes", "batch.size"},
	{"message-send-max-retries", "retries"}, {"retry-backoff-ms", "retry.backoff.ms"}, {"request-timeout-ms", "request.timeout.ms"},
	{"metadata-expiry-ms", "metadata.max.age.ms"}, {"max-block-ms", "max.block.ms"}, {"max-memory-bytes", "buffer.memory"},
}

func producerTool() *tool {
	t := &tool{
		name: "kafka-console-producer", class: "org.apache.kafka.tools.ConsoleProducer", short: "write lines of standard input to a topic",
		example: "--bootstrap-server 127.0.0.1:9092 --topic orders",
		about:   "This tool helps to read data from standard input and publish it to Kafka.",
		options: []option{
			bootstrapOrBrokerList, commandConfig,
			{name: "producer.config", value: "file", text: "Deprecated alias for --command-config."},
			{name: "command-property", value: "key=value", text: "Client property: acks, compression.type, linger.ms, or any that --command-config accepts. May be repeated."},
			{name: "producer-property", value: "key=value", text: "Deprecated alias for --command-property."},
			{name: "topic", value: "name", text: "Required. The topic."},
			{name: "sync", text: "Wait for each acknowledgement, and stop at the first error."},
			{name: "compression-codec", value: "codec", optional: true, text: "none, gzip, snappy, lz4 or zstd; gzip if no value is given."},
			{name: "reader-property", value: "key=value", text: "Reader property: parse.key, key.separator, parse.headers, headers.delimiter, headers.separator, " +
				"headers.key.separator, null.marker, ignore.error. May be repeated."},
			{name: "property", value: "key=value", text: "Deprecated alias for --reader-property."},
			{name: "reader-config", value: "file", text: "File with reader properties."},
			{name: "line-reader", unsupported: noClasses},
			{name: "socket-buffer-size", unsupported: "the operating system sizes socket buffers"},
		},
		run: runProducer, runsUntilStopped: true,
		fail: func(c *call, err error) int {
			e := asJava(err)
			fmt.Fprintf(c.Err, "%[2]s\n%[1]s: %[2]s\n", e.class, operations.EscapeControl(e.message))
			return 1
		},
	}
	for _, f := range producerFlags {
		t.options = append(t.options, option{name: f.option, value: "value", text: "Sets " + f.property + "."})
	}
	return t
}

func runProducer(c *call) error {
	if err := c.require("bootstrap-server", "topic"); err != nil {
		return err
	}
	for _, name := range [][2]string{{"property", "reader-property"}, {"producer-property", "command-property"}, {"producer.config", "command-config"}} {
		if c.has(name[0]) && c.has(name[1]) {
			return usagef("Options --%s and --%s cannot be specified together.", name[0], name[1])
		}
		if c.has(name[0]) {
			fmt.Fprintf(c.Out, "Warning: --%s is deprecated and will be removed in a future version. Use --%s instead.\n", name[0], name[1])
		}
	}
	topic, err := c.one("topic", "")
	if err != nil {
		return err
	}
	s, err := c.clientSettings([]string{"producer.config", "command-config"}, []string{"producer-property", "command-property"})
	if err != nil {
		return err
	}
	for _, f := range producerFlags {
		s.override(f.property, f.option)
	}
	if c.has("compression-codec") {
		s.values["compression.type"] = "gzip"
		if !slices.Equal(c.values["compression-codec"], []string{""}) { // like no value, as in Kafka
			s.override("compression.type", "compression-codec")
		}
	}
	t := s.target()
	t.ClientID = cmp.Or(t.ClientID, "console-producer")
	o := s.producerOptions(&t, topic)
	if err := s.finish(); err != nil {
		return err
	}
	reader, err := newLineReader(c)
	if err != nil {
		return err
	}
	if err := c.reach(c.ctx, t, "metadata"); err != nil {
		return err
	}
	return c.produce(t, o, reader)
}

// produce sends the input. Unlike in Kafka, a failed record makes the exit code 1 even without --sync.
func (c *call) produce(t operations.Target, o operations.SendOptions, reader *lineReader) error {
	next := reader.next
	if c.has("sync") {
		previous := make(chan error, 1)
		previous <- nil
		o.Linger = 0
		o.PerRecord = func(r operations.ProducedRecord) { previous <- r.Err }
		next = func() (*kgo.Record, error) {
			if <-previous != nil {
				return nil, io.EOF // the summary has the error
			}
			return reader.next()
		}
	}
	summary, err := operations.ProduceRecords(c.ctx, t, o, next)
	if summary == nil || summary.Failed == 0 {
		return err
	}
	for _, text := range summary.Errors {
		c.logError(asJava(kafkaException("Error when sending message to topic %s: %s", o.Topic, text)))
	}
	return cmp.Or[error](err, exit(1))
}
