package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/system/env"
)

func consumerTool() *tool {
	return &tool{
		name: "kafka-console-consumer", class: "org.apache.kafka.tools.consumer.ConsoleConsumer", short: "print the records of topics",
		example: "--bootstrap-server 127.0.0.1:9092 --topic orders --from-beginning",
		about:   "This tool helps to read data from Kafka topics and outputs it to standard output.",
		options: []option{
			bootstrapOption, commandConfig,
			{name: "consumer.config", value: "file", text: "Deprecated alias for --command-config."},
			{name: "command-property", value: "key=value", text: "Client property: auto.offset.reset, group.id, or any that --command-config accepts. May be repeated."},
			{name: "consumer-property", value: "key=value", text: "Deprecated alias for --command-property."},
			{name: "topic", value: "name", text: "The topic."},
			{name: "include", aliases: []string{"whitelist"}, value: "regex", text: "Regular expression of topics to consume, instead of --topic."},
			{name: "group", value: "id", text: "Consumer group id. Without one, no offsets are committed."},
			{name: "from-beginning", text: "Start at the earliest offset instead of the latest if there is no committed offset."},
			{name: "partition", value: "number", text: "Only this partition, without a group."},
			{name: "offset", value: "offset", text: "Start offset in --partition: earliest, latest (default) or a number."},
			{name: "max-messages", value: "n", text: "Exit after this many records."},
			{name: "timeout-ms", value: "ms", text: "Exit if no record arrives for this long."},
			{name: "isolation-level", value: "level", text: "read_committed omits uncommitted records; read_uncommitted is the default."},
			{name: "formatter", value: "class", text: "Kafka's DefaultMessageFormatter, NoOpMessageFormatter or OffsetsMessageFormatter."},
			{name: "formatter-property", value: "key=value", text: "Formatter property: print.key, print.value, print.headers, print.timestamp, print.partition, print.offset=true, " +
				"key.separator, line.separator, headers.separator, null.literal, and key.deserializer, value.deserializer with a " +
				"built-in Kafka class. May be repeated."},
			{name: "property", value: "key=value", text: "Deprecated alias for --formatter-property."},
			{name: "formatter-config", value: "file", text: "File with properties for the formatter or reader."},
			{name: "key-deserializer", value: "class", text: "The same as --formatter-property key.deserializer=CLASS."},
			{name: "value-deserializer", value: "class", text: "The same as --formatter-property value.deserializer=CLASS."},
			{name: "skip-message-on-error", text: "Skip records that cannot be formatted."},
			{name: "enable-systest-events", unsupported: "it is for Kafka's own tests"},
		},
		run: runConsumer, runsUntilStopped: true,
		fail: func(c *call, err error) int {
			c.logError(asJava(err))
			return 1
		},
	}
}

func runConsumer(c *call) error {
	if c.count("topic", "include") != 1 {
		return usagef("Exactly one of the following arguments is required: [topic], [include]")
	}
	switch {
	case c.has("partition") && !c.has("topic"):
		return usagef("The topic is required when partition is specified.")
	case c.has("partition") && c.has("from-beginning") && c.has("offset"):
		return usagef("Options from-beginning and offset cannot be specified together.")
	case !c.has("partition") && c.has("offset"):
		return usagef("The partition is required when offset is specified.")
	}
	if err := c.require("bootstrap-server"); err != nil {
		return err
	}
	for _, name := range [][2]string{{"consumer-property", "command-property"}, {"consumer.config", "command-config"}, {"property", "formatter-property"}} {
		if c.has(name[0]) && c.has(name[1]) {
			return usagef("Options --%s and --%s cannot be specified together.", name[0], name[1])
		}
		if c.has(name[0]) {
			fmt.Fprintf(c.Out, "Option --%s is deprecated and will be removed in a future version. Use --%s instead.\n", name[0], name[1])
		}
	}
	p, err := c.clientSettings([]string{"consumer.config", "command-config"}, []string{"consumer-property", "command-property"})
	if err != nil {
		return err
	}
	printer, err := newRecordPrinter(c)
	if err != nil {
		return err
	}
	o, err := consumeOptions(c, p)
	if err != nil {
		return err
	}
	t := p.target()
	t.Options = append(t.Options, p.fetchOptions()...)
	if !c.has("partition") {
		t.Options = append(t.Options, p.groupOptions()...)
	}
	if c.has("include") {
		if err := c.subscribePattern(&t, &o, p.flag("exclude.internal.topics", true)); err != nil {
			return err
		}
	}
	if err := p.finish(); err != nil {
		return err
	}
	if t.ClientID == "" {
		t.ClientID = "console-consumer"
	}
	idleTimeout, err := c.number("timeout-ms", -1)
	if err != nil {
		return err
	}
	defer func() { fmt.Fprintf(c.Err, "Processed a total of %d messages\n", printer.count) }()
	if c.has("max-messages") && o.Count != -1 && o.Count <= 0 {
		return nil
	}
	return c.consume(t, o, printer, time.Duration(idleTimeout)*time.Millisecond)
}

var errNoRecords = errors.New("timed out waiting for a record")

// consume reads until the end that the options specify, or until no record arrives for idleTimeout. A negative timeout is disabled.
func (c *call) consume(t operations.Target, o operations.MemberOptions, to *recordPrinter, idleTimeout time.Duration) error {
	ctx, stop := context.WithCancelCause(c.ctx)
	defer stop(nil)
	var sink operations.RecordSink = to
	if idleTimeout >= 0 {
		idle := &idleSink{RecordSink: to, timeout: idleTimeout, timer: time.AfterFunc(idleTimeout, func() { stop(errNoRecords) })}
		defer idle.timer.Stop()
		sink = idle
	}
	o.Skipped = func(skip error) { c.warn(c.tool.class, operations.Explain(skip)) }
	err := c.read(ctx, t, o, sink)
	if errors.Is(context.Cause(ctx), errNoRecords) { // Kafka's tool exits with 0, too
		c.logError(javaError{"org.apache.kafka.common.errors.TimeoutException", "Error processing message, terminating consumer process"})
	}
	switch {
	case ctx.Err() != nil && errors.Is(err, ctx.Err()) && (c.ctx.Err() == nil || o.Count <= 0):
		return nil
	case errors.Is(err, syscall.EPIPE): // as in Kafka, the end of `| head` is no error
		fmt.Fprintln(c.Err, "Unable to write to standard out, closing consumer.")
		return nil
	}
	return err
}

// idleSink runs a timer only while the consumer waits for records, and not while it writes them to a reader that may be slow.
type idleSink struct {
	operations.RecordSink
	timeout time.Duration
	timer   *time.Timer
	writing bool
}

func (s *idleSink) Record(r *kgo.Record) error {
	if !s.writing {
		s.writing = true
		s.timer.Stop()
	}
	return s.RecordSink.Record(r)
}

// Flush follows every poll, also an empty one.
func (s *idleSink) Flush() error {
	err := s.RecordSink.Flush()
	if s.writing && err == nil {
		s.writing = false
		s.timer.Reset(s.timeout)
	}
	return err
}

// read waits for a topic that does not exist yet, as Kafka's consumer does.
func (c *call) read(ctx context.Context, t operations.Target, o operations.MemberOptions, to operations.RecordSink) error {
	for warned := false; ; warned = true {
		summary, err := c.readOnce(ctx, t, o, to)
		if !is(err, kerr.UnknownTopicOrPartition) {
			return err
		}
		if o.Count > 0 { // the topic was deleted after some records
			if o.Count -= summary.Records; o.Count == 0 {
				return nil
			}
		}
		if !warned {
			c.warn(networkClient, c.diagnosis.Explain(err))
		}
		if !env.Sleep(ctx, env.System().Clock, 200*time.Millisecond) {
			return ctx.Err()
		}
	}
}

func (c *call) readOnce(ctx context.Context, t operations.Target, o operations.MemberOptions, to operations.RecordSink) (operations.ConsumeSummary, error) {
	if err := c.reach(ctx, t, "metadata"); err != nil {
		return operations.ConsumeSummary{}, err
	}
	if c.has("partition") {
		return operations.ReadRecords(ctx, t, o.ReadOptions, to)
	}
	return operations.ReadAsMember(ctx, t, o, to)
}

// subscribePattern subscribes to the topics that match --include, also to those created later.
func (c *call) subscribePattern(t *operations.Target, o *operations.MemberOptions, excludeInternal bool) error {
	text, err := c.one("include", "")
	if err != nil {
		return err
	}
	if strings.TrimSpace(text) == "" {
		return usageError("Option --include has an empty value")
	}
	pattern, err := wholeMatch(text)
	if err != nil {
		return err
	}
	if !excludeInternal {
		return configError("exclude.internal.topics", "false", "it is not supported with --include; name the internal topic with --topic")
	}
	o.Topics = []string{pattern.String()}
	o.Regex = true
	refresh := []kgo.Opt{kgo.MetadataMaxAge(5 * time.Second), kgo.MetadataMinAge(time.Second)}
	t.Options = append(refresh, t.Options...) // metadata.max.age.ms overrides it
	return nil
}

// wholeMatch compiles a pattern that must match a whole name.
func wholeMatch(text string) (*regexp.Regexp, error) {
	if _, err := regexp.Compile(text); err != nil { // alone, because the anchors' parentheses would balance a)|(b
		return nil, javaError{"java.util.regex.PatternSyntaxException", err.Error()}
	}
	return regexp.Compile("^(?:" + text + ")$")
}

// consumeOptions parses the options that select records. Without a group ID, the consumer joins a randomly named group and by default
// commits no offsets.
func consumeOptions(c *call, p *settings) (o operations.MemberOptions, err error) {
	topic, err := c.one("topic", "")
	if err != nil {
		return o, err
	}
	o.ReadOptions = operations.NewReadOptions(topic)
	o.Topics = []string{topic}
	if o.Count, err = c.number("max-messages", 0); err != nil {
		return o, err
	}
	if o.Group, err = c.one("group", p.text("group.id", "")); err != nil {
		return o, err
	}
	if other := p.text("group.id", ""); other != "" && other != o.Group {
		return o, usagef("The group ids provided in different places (directly using '--group', via '--consumer-property', or via '--consumer.config') do not match. "+
			"Detected group ids: '%s', '%s'", o.Group, other)
	}
	if c.has("group") && strings.TrimSpace(o.Group) == "" {
		return o, configError("group.id", o.Group, "it must not be empty or blank")
	}
	if o.Group != "" && c.has("partition") {
		return o, usagef("Options group and partition cannot be specified together.")
	}
	o.NoCommit = !p.flag("enable.auto.commit", o.Group != "")
	if o.Group == "" {
		o.Group = fmt.Sprintf("console-consumer-%d", rand.IntN(100_000))
	}
	o.InstanceID = p.text("group.instance.id", "")
	p.override("isolation.level", "isolation-level")
	o.ReadCommitted = p.choice("isolation.level", "read_uncommitted", "read_committed") == "read_committed"
	err = c.parseStartOffset(&o, strings.ToLower(p.text("auto.offset.reset", "")))
	return o, err
}

// parseStartOffset sets the start offset, and the partition if --partition is given.
func (c *call) parseStartOffset(o *operations.MemberOptions, reset string) (err error) {
	switch {
	case reset == "" && c.has("from-beginning"):
		reset = "earliest"
	case reset == "":
		reset = "latest"
	case c.has("from-beginning") && reset != "earliest":
		fmt.Fprintf(c.Err, "Can't simultaneously specify --from-beginning and 'auto.offset.reset=%s', please remove one option\n", operations.EscapeControl(reset))
		return exit(1)
	case reset != "earliest" && reset != "latest":
		return configError("auto.offset.reset", reset, "only earliest and latest are supported")
	}
	if c.has("partition") {
		partition, err := c.number32("partition", 0)
		if err != nil {
			return err
		}
		o.Partitions = []int32{partition}
		if reset = "latest"; c.has("from-beginning") {
			reset = "earliest"
		}
		if reset, err = c.one("offset", reset); err != nil {
			return err
		}
		if reset = strings.ToLower(reset); reset != "earliest" && reset != "latest" {
			if n, err := strconv.ParseInt(reset, 10, 64); err != nil || n < 0 {
				return usagef("The provided offset value '%s' is incorrect. Valid values are 'earliest', 'latest', or a non-negative long.", reset)
			}
		}
	}
	o.Start, err = operations.ParseStart(reset)
	return err
}

// recordPrinter is a operations.RecordSink.
type recordPrinter struct {
	c           *call
	format      recordFormat
	line        []byte
	count       int
	pending     []byte // formatted records that are not written yet
	writeErr    error  // after a failed write, nothing more counts as written
	skipOnError bool
}

// Record implements operations.RecordSink.
func (p *recordPrinter) Record(r *kgo.Record) error {
	p.count++
	var err error
	if p.line, err = p.format.append(p.line[:0], r); err != nil {
		if p.skipOnError {
			p.c.logError(asJava(err))
			return nil
		}
		return err
	}
	if p.pending = append(p.pending, p.line...); len(p.pending) < maxPendingBytes {
		return nil
	}
	return p.Flush()
}

const maxPendingBytes = 64 << 10

// Flush implements operations.RecordSink.
func (p *recordPrinter) Flush() error {
	if p.writeErr == nil && len(p.pending) > 0 {
		_, p.writeErr = p.c.Out.Write(p.pending)
		p.pending = p.pending[:0]
	}
	return p.writeErr
}
