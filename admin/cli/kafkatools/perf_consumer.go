package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

func consumerPerfTool() *tool {
	return &tool{
		name: "kafka-consumer-perf-test", class: "org.apache.kafka.tools.ConsumerPerformance", short: "measure the throughput of a consumer",
		example: "--bootstrap-server 127.0.0.1:9092 --topic perf --num-records 100000",
		about:   "This tool is used to verify the consumer performance.",
		options: []option{
			bootstrapOrBrokerList,
			{name: "command-config", aliases: []string{"consumer.config"}, value: "file", text: commandConfig.text},
			{name: "command-property", value: "key=value", text: "Client property. May be repeated."},
			{name: "topic", value: "name", text: "The topic."},
			{name: "include", value: "regex", text: "The topics, instead of --topic."},
			{name: "num-records", aliases: []string{"messages"}, value: "count", text: "Required. The number of records."},
			{name: "group", value: "name", text: "The group. Default: a new one."},
			{name: "from-latest", text: "Start at the end of partitions without a committed offset."},
			{name: "fetch-size", value: "bytes", text: "The maximum to fetch from a partition per request. Default: 1048576."},
			{name: "timeout", value: "ms", optional: true, text: "The maximum time between records. Default: 10000."},
			{name: "show-detailed-stats", text: "Print a line per reporting interval instead of a summary."},
			{name: "reporting-interval", value: "ms", text: "Default: 5000."},
			{name: "date-format", value: "pattern", text: "The format of times, with the letters y, M, d, H, m, s, S, X and Z. Default: yyyy-MM-dd HH:mm:ss:SSS."},
			{name: "hide-header", text: "Do not print the header."},
			{name: "print-metrics", unsupported: noClientMetrics},
			{name: "socket-buffer-size", unsupported: "the operating system sizes socket buffers"},
		},
		run: runJob(parseConsumerPerf), fail: failTerse,
	}
}

// consumerPerf is a operations.RecordSink that counts records.
type consumerPerf struct {
	target            operations.Target
	options           operations.MemberOptions
	timeout, interval time.Duration
	detailed, header  bool
	formatTime        func(time.Time) string

	out               io.Writer
	idle              *time.Timer
	joining           joinTimer
	current, reported consumed
	flushed           int64 // records at the end of the previous poll
}

// consumed is the progress up to a point in time.
type consumed struct {
	at             time.Time
	records, bytes int64
	joining        time.Duration
}

func parseConsumerPerf(r *optionReader) job {
	g := r.given
	r.fail(g.require("bootstrap-server"))
	if g.count("topic", "include") != 1 {
		r.fail(usageError("Exactly one of the following arguments is required: [topic], [include]"))
	}
	r.fail(g.require("num-records"))
	r.rejectBlank("topic", "include", "group")
	p := &consumerPerf{
		timeout: r.millis("timeout", 10_000), interval: r.millis("reporting-interval", 5000), detailed: g.has("show-detailed-stats"), header: !g.has("hide-header"),
		options: operations.MemberOptions{
			ReadOptions: operations.NewReadOptions(""), Topics: []string{r.text("topic", "")}, Regex: g.has("include"),
			Group: r.text("group", fmt.Sprint("perf-consumer-", rand.IntN(100_000))),
		},
	}
	p.options.Count = r.atLeast("num-records", 0, 1, 64)
	var err error
	p.formatTime, err = parseDateFormat(r.text("date-format", "yyyy-MM-dd HH:mm:ss:SSS"))
	r.fail(err)
	start := "earliest"
	if g.has("from-latest") {
		start = "latest"
	}
	p.options.Start, err = operations.ParseStart(start)
	r.fail(err)
	if p.options.Regex {
		pattern, err := wholeMatch(r.text("include", ""))
		if r.fail(err); err == nil {
			p.options.Topics = []string{pattern.String()}
		}
	}
	if s := r.clientSettings(); s != nil {
		s.override("max.partition.fetch.bytes", "fetch-size")
		s.values["check.crcs"] = "false"
		p.options.NoCommit = !s.flag("enable.auto.commit", true)
		p.options.ReadCommitted = s.choice("isolation.level", "read_uncommitted", "read_committed") == "read_committed"
		p.target = s.target()
		p.target.ClientID = cmp.Or(p.target.ClientID, "perf-consumer-client")
		p.target.Options = append(append(p.target.Options, s.fetchOptions()...), s.groupOptions()...)
		r.fail(s.finish())
	}
	return job{run: p.run}
}

func (p *consumerPerf) run(s *session) error {
	if p.header {
		first := "start.time, end.time"
		if p.detailed {
			first = "time, threadId"
		}
		fmt.Fprintln(s.out, first+", data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec")
	}
	if err := s.reach(p.target); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(s.ctx)
	defer stop()
	start := consumed{at: time.Now()}
	p.out = s.out
	p.reported = start
	p.joining.since = start.at
	p.idle = time.AfterFunc(p.timeout, stop)
	defer p.idle.Stop()
	p.target.Options = append(p.target.Options, kgo.WithHooks(&p.joining))
	_, err := operations.ReadAsMember(ctx, p.target, p.options, p)
	incomplete := p.current.records < p.options.Count
	if err != nil && (!incomplete || ctx.Err() == nil) { // otherwise the timeout or an interrupt has ended the reading
		return err
	}
	if incomplete {
		if s.ctx.Err() != nil {
			return terse("Interrupted after %d of %d records.", p.current.records, p.options.Count)
		}
		p.stamp()
		fmt.Fprintf(s.out, "WARNING: Exiting before consuming the expected number of records: timeout (%d ms) exceeded. "+
			"You can use the --timeout option to increase the timeout.\n", p.timeout.Milliseconds())
	}
	if !p.detailed {
		p.print(p.formatTime(start.at)+", "+p.formatTime(p.current.at), start)
	}
	if incomplete {
		return terse("Timed out after %d of %d records.", p.current.records, p.options.Count)
	}
	return nil
}

// Record implements operations.RecordSink.
func (p *consumerPerf) Record(r *kgo.Record) error {
	p.current.records++
	p.current.bytes += int64(len(r.Key) + len(r.Value))
	return nil
}

// Flush implements operations.RecordSink. It is called after each poll.
func (p *consumerPerf) Flush() error {
	if p.current.records == p.flushed {
		return nil
	}
	p.flushed = p.current.records
	p.stamp()
	if p.detailed && p.current.at.Sub(p.reported.at) >= p.interval {
		p.print(p.formatTime(p.current.at)+", 0", p.reported)
		p.reported = p.current
	}
	p.idle.Reset(p.timeout)
	return nil
}

func (p *consumerPerf) stamp() {
	p.current.joining = p.joining.elapsed()
	p.current.at = time.Now()
}

// print prints the totals, and the rates since an earlier point.
func (p *consumerPerf) print(prefix string, since consumed) {
	elapsed := p.current.at.Sub(since.at)
	joining := p.current.joining - since.joining
	fetching := elapsed - joining
	megabytes := float64(p.current.bytes-since.bytes) / perfMB
	records := float64(p.current.records - since.records)
	rate := func(amount float64, d time.Duration) float64 {
		if d <= 0 {
			return 0
		}
		return amount / d.Seconds()
	}
	fmt.Fprintf(p.out, "%s, %.4f, %.4f, %d, %.4f, %d, %d, %.4f, %.4f\n", prefix, float64(p.current.bytes)/perfMB, rate(megabytes, elapsed),
		p.current.records, rate(records, elapsed), joining.Milliseconds(), fetching.Milliseconds(), rate(megabytes, fetching), rate(records, fetching))
}

// joinTimer sums the time that a member spends joining its group, by watching its requests.
type joinTimer struct {
	mu    sync.Mutex
	since time.Time // zero while the member is not joining
	sum   time.Duration
}

// OnBrokerWrite implements kgo.HookBrokerWrite. A member fetches offsets or sends a heartbeat once it has its assignment.
func (j *joinTimer) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch request := kmsg.Key(key); {
	case request == kmsg.JoinGroup && j.since.IsZero():
		j.since = time.Now()
	case (request == kmsg.OffsetFetch || request == kmsg.Heartbeat) && !j.since.IsZero():
		j.sum += time.Since(j.since)
		j.since = time.Time{}
	}
}

func (j *joinTimer) elapsed() time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.sum
}

var (
	dateToken   = regexp.MustCompile(`'[^']*'|y+|M+|d+|H+|m+|s+|S+|X+|Z+|[A-Za-z]+|'`)
	dateLayouts = map[string]string{
		"yyyy": "2006", "yy": "06", "MMM": "Jan", "MM": "01", "M": "1", "dd": "02", "d": "2", "HH": "15", "mm": "04", "m": "4", "ss": "05", "s": "5",
		"SSS": ".000", "X": "Z07", "XX": "Z0700", "XXX": "Z07:00", "Z": "-0700",
	}
)

// parseDateFormat supports the common part of Java's SimpleDateFormat.
func parseDateFormat(pattern string) (func(time.Time) string, error) {
	quoted := func(token string) bool { return len(token) > 1 && token[0] == '\'' }
	for _, token := range dateToken.FindAllString(pattern, -1) {
		if dateLayouts[token] == "" && !quoted(token) {
			return nil, usagef("%s is not supported in --date-format", token)
		}
	}
	return func(t time.Time) string {
		return dateToken.ReplaceAllStringFunc(pattern, func(token string) string {
			if quoted(token) {
				return cmp.Or(token[1:len(token)-1], "'")
			}
			return strings.TrimPrefix(t.Format(dateLayouts[token]), ".")
		})
	}, nil
}
