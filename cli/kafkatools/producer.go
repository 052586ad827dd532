package kafkatools

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/cli"
)

func producerTool() *tool {
	const byProperty = "set it with --command-property"
	return &tool{
		name: "kafka-console-producer", class: "org.apache.kafka.tools.ConsoleProducer", short: "write lines of standard input to a topic",
		example: "--bootstrap-server 127.0.0.1:9092 --topic orders",
		about:   "This tool helps to read data from standard input and publish it to Kafka.",
		options: []option{
			bootstrapOption, commandConfig,
			{name: "producer.config", value: "file", text: "Deprecated alias for --command-config."},
			{name: "command-property", value: "key=value", text: "Client property: acks, compression.type, linger.ms, or any that --command-config accepts. May be repeated."},
			{name: "producer-property", value: "key=value", text: "Deprecated alias for --command-property."},
			{name: "topic", value: "name", text: "Required. The topic."},
			{name: "sync", text: "Send each line immediately."},
			{name: "compression-codec", value: "codec", optional: true, text: "none, gzip, snappy, lz4 or zstd; gzip if no value is given."},
			{name: "request-required-acks", value: "acks", text: "Required acknowledgements: -1 (all in-sync replicas), 1 or 0."},
			{name: "timeout", value: "ms", text: "How long to wait for a batch to fill (linger.ms)."},
			{name: "reader-property", value: "key=value", text: "Reader property: parse.key=true, key.separator=TEXT (default: tab). May be repeated."},
			{name: "property", value: "key=value", text: "Deprecated alias for --reader-property."},
			{name: "reader-config", refused: "use --reader-property"}, {name: "line-reader", refused: "Java classes can't be loaded"},
			{name: "batch-size", refused: byProperty}, {name: "message-send-max-retries", refused: byProperty}, {name: "retry-backoff-ms", refused: byProperty},
			{name: "request-timeout-ms", refused: byProperty}, {name: "metadata-expiry-ms", refused: byProperty}, {name: "max-block-ms", refused: byProperty},
			{name: "max-memory-bytes", refused: byProperty}, {name: "max-partition-memory-bytes", refused: byProperty}, {name: "socket-buffer-size", refused: byProperty},
		},
		run: runProducer,
		fail: func(c *call, err error) int {
			e := asJava(err)
			fmt.Fprintf(c.Err, "%[2]s\n%[1]s: %[2]s\n", e.class, cli.EscapeControl(e.message))
			return 1
		},
	}
}

// merged returns the properties of a file, and over them those of options with key=value.
func (c *call) merged(files, pairs []string) (properties, error) {
	p := properties{}
	for _, file := range files {
		if !c.has(file) {
			continue
		}
		var err error
		if p, err = c.readProperties(file); err != nil {
			return nil, err
		}
	}
	for _, name := range pairs {
		for _, pair := range c.values[name] {
			key, value, _ := strings.Cut(pair, "=")
			p[key] = value
		}
	}
	return p, nil
}

func runProducer(c *call) error {
	if err := c.require("bootstrap-server", "topic"); err != nil {
		return err
	}
	for _, name := range [][2]string{{"property", "reader-property"}, {"producer-property", "command-property"}, {"producer.config", "command-config"}} {
		if c.has(name[0]) {
			fmt.Fprintf(c.Out, "Warning: --%s is deprecated and will be removed in a future version. Use --%s instead.\n", name[0], name[1])
		}
	}
	p, err := c.merged([]string{"producer.config", "command-config"}, []string{"producer-property", "command-property"})
	if err != nil {
		return err
	}
	o, err := produceOptions(c, p)
	if err != nil {
		return err
	}
	bootstrap, err := c.one("bootstrap-server", "")
	if err != nil {
		return err
	}
	t, err := c.target(p, bootstrap)
	if err != nil {
		return err
	}
	if err := c.reach(t, "metadata"); err != nil {
		return err
	}
	in := c.In
	if f, ok := in.(*os.File); ok && cli.IsTerminal(f) {
		in = &prompter{f, c.Out}
	}
	summary, err := cli.Produce(c.ctx, t, o, in)
	if summary != nil {
		for _, text := range summary.Errors { // Kafka's tool goes on and ends with 0, too
			c.logError(javaError{"org.apache.kafka.common.KafkaException", "Error when sending message to topic " + o.Topic + ": " + text})
		}
	}
	return err
}

// prompter shows a prompt before each line that a terminal is asked for.
type prompter struct {
	in  io.Reader
	out io.Writer
}

func (p *prompter) Read(b []byte) (int, error) {
	fmt.Fprint(p.out, ">")
	return p.in.Read(b)
}

// produceOptions reads how lines become records, and how they are sent.
func produceOptions(c *call, p properties) (cli.ProduceOptions, error) {
	topic, err := c.one("topic", "")
	if err != nil {
		return cli.ProduceOptions{}, err
	}
	o := cli.NewProduceOptions(topic)
	reader, err := c.merged(nil, []string{"property", "reader-property"})
	if err != nil {
		return o, err
	}
	for key, value := range reader {
		if key != "parse.key" && key != "key.separator" && !(key == "parse.headers" && !strings.EqualFold(value, "true")) {
			return o, usagef("The reader property %s is not supported; use streambus produce for headers and nulls", key)
		}
	}
	if strings.EqualFold(strings.TrimSpace(reader["parse.key"]), "true") {
		o.KeyRequired = true
		if o.KeySeparator = reader["key.separator"]; o.KeySeparator == "" {
			o.KeySeparator = "\t"
		}
	}
	codec, err := c.one("compression-codec", "gzip")
	if err != nil {
		return o, err
	}
	if !c.has("compression-codec") {
		codec = p["compression.type"]
	}
	if codec != "" {
		o.Compression = codec
	}
	if !slices.Contains(cli.Compressions, o.Compression) {
		return o, configError("compression.type", o.Compression, "it must be one of "+strings.Join(cli.Compressions, ", "))
	}
	acks, err := c.one("request-required-acks", p["acks"])
	if err != nil {
		return o, err
	}
	switch acks {
	case "", "-1", "all":
	case "0", "1":
		o.Acks, o.Idempotence = acks, false
	default:
		return o, configError("acks", acks, "it must be one of all, -1, 0, 1")
	}
	linger, err := p.number("linger.ms", 1000)
	if err != nil {
		return o, err
	}
	if linger, err = c.number("timeout", linger); err != nil {
		return o, err
	}
	if o.Linger = time.Duration(linger) * time.Millisecond; c.has("sync") {
		o.Linger = 0
	}
	return o, nil
}
