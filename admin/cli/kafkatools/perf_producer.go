package kafkatools

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/system/env"
)

const noClientMetrics = "the metrics are those of the Java client"

func producerPerfTool() *tool {
	return &tool{
		name: "kafka-producer-perf-test", class: "org.apache.kafka.tools.ProducerPerformance", short: "measure the throughput and latency of a producer",
		example: "--bootstrap-server 127.0.0.1:9092 --topic perf --num-records 100000 --record-size 1000 --throughput -1",
		about:   "This tool is used to verify the producer performance.",
		options: []option{
			{name: "bootstrap-server", value: bootstrapOption.value, text: "The bootstrap servers, unless a client property has them."},
			{name: "command-config", aliases: []string{"producer.config"}, value: "file", text: commandConfig.text},
			{name: "command-property", aliases: []string{"producer-props"}, value: "key=value...", text: "Client properties."},
			{name: "topic", value: "name", text: "Required. The topic."},
			{name: "num-records", value: "count", text: "Required. The number of records."},
			{name: "throughput", value: "records/s", text: "Required. The maximum rate, or -1."},
			{name: "record-size", value: "bytes", text: "Send random values of this size."},
			{name: "payload-file", value: "file", text: "Send values chosen at random from this file."},
			{name: "payload-delimiter", value: "regex", text: "The separator in --payload-file. Default: a line break."},
			{name: "payload-monotonic", text: "Send increasing numbers."},
			{name: "key-distribution", value: "none|range|random", text: "The keys. Default: none."},
			{name: "record-key-range", value: "count", text: "The number of distinct keys."},
			{name: "random-seed", value: "number", text: "The seed of values and keys. Default: 0."},
			{name: "transactional-id", value: "id", text: "Use transactions with this ID."},
			{name: "transaction-duration-ms", value: "ms", text: "Use transactions of this duration. Default: 3000."},
			{name: "warmup-records", value: "count", text: "Also print a summary without the first records."},
			{name: "reporting-interval", value: "ms", text: "The time between progress lines. Default: 5000."},
			{name: "print-metrics", unsupported: noClientMetrics},
		},
		rewrite: repeatPropertyOption, run: runJob(parseProducerPerf), fail: failTerse,
	}
}

// repeatPropertyOption turns "--producer-props a=1 b=2" into one option per property.
func repeatPropertyOption(args []string) (expanded []string) {
	option := ""
	for i, arg := range args {
		switch {
		case arg == "--producer-props" || arg == "--command-property":
			option = arg
		case looksLikeOption(arg):
			option = ""
		case option != "" && args[i-1] != option:
			expanded = append(expanded, option)
		}
		expanded = append(expanded, arg)
	}
	return expanded
}

// producerPerf is one run of the load.
type producerPerf struct {
	target          operations.Target
	options         operations.SendOptions
	records         *perfRecords
	count, warmup   int64
	rate            float64       // records per second; negative: unlimited
	interval        time.Duration // between progress lines
	transactionTime time.Duration // 0: no transactions

	client           *kgo.Client
	start            time.Time
	sent             int64
	transactionStart time.Time // zero outside a transaction

	mu            sync.Mutex // guards the fields below
	pending       map[int64]pendingRecord
	total, steady *latencyReport
	failed        bool
}

type pendingRecord struct {
	sent time.Time
	size int
}

func parseProducerPerf(r *optionReader) job {
	r.require("topic", "num-records", "throughput")
	r.rejectBlank("topic", "transactional-id")
	p := &producerPerf{
		count: r.atLeast("num-records", 0, 1, 64), warmup: max(0, r.integer("warmup-records", 0, 64)), interval: r.millis("reporting-interval", 5000),
		records: parsePerfRecords(r), pending: map[int64]pendingRecord{},
	}
	if p.warmup >= p.count {
		r.fail(usageError("The value for --warmup-records must be strictly fewer than the number of records in the test, --num-records."))
	}
	var err error
	if p.rate, err = strconv.ParseFloat(r.text("throughput", ""), 64); err != nil || p.rate == 0 || math.IsNaN(p.rate) {
		r.fail(usageError("Option --throughput must be a positive number, or -1"))
	}
	for i, property := range r.given.values["command-property"] {
		if !strings.Contains(property, "=") {
			r.fail(usagef("Invalid property %d: it is not key=value", i+1)) // by position: it may be part of a password
		}
	}
	if s := r.clientSettings(); s != nil {
		p.configure(r, s)
	}
	return job{run: p.run}
}

// configure applies the client properties, with the defaults of Kafka's producer.
func (p *producerPerf) configure(r *optionReader, s *settings) {
	for name, value := range map[string]string{"client.id": "perf-producer-client", "linger.ms": "5", "batch.size": "16384", "buffer.memory": "33554432"} {
		if !s.has(name) {
			s.values[name] = value
		}
	}
	id := r.text("transactional-id", s.text("transactional.id", ""))
	delete(s.values, "transactional.id")
	p.target = s.target()
	if len(p.target.Bootstrap) == 0 {
		s.fail(usageError("Specify --bootstrap-server, or the client property bootstrap.servers."))
	}
	p.options = s.producerOptions(&p.target, r.text("topic", ""))
	p.target.Options = append(p.target.Options, kgo.MaxBufferedRecords(1<<20))

	// batch.size limits each partition's batch, as in Kafka. Flushing at that size, as the console producer does, would limit the result.
	const minBatch, overhead = 512, 400 // the overhead covers the headers of a request, a batch and a record, and a topic's name
	batch := max(minBatch, p.options.FlushBytes, p.records.maxSize()+overhead)
	p.options.BatchBytes = int32(min(int(p.options.BatchBytes), batch))
	p.options.FlushBytes = 0

	if id != "" || r.given.has("transaction-duration-ms") {
		p.transactionTime = r.millis("transaction-duration-ms", 3000)
		timeout, ok := s.millis("transaction.timeout.ms", time.Millisecond, maxTimeout)
		if !ok {
			timeout = time.Minute
		}
		p.target.Options = append(p.target.Options, kgo.TransactionalID(cmp.Or(id, "performance-producer-"+rand.Text())), kgo.TransactionTimeout(timeout))
	}
	r.fail(s.finish())
}

// OnNewClient implements kgo.HookNewClient. Transactions need the client that operations.ProduceRecords creates.
func (p *producerPerf) OnNewClient(client *kgo.Client) { p.client = client }

// drainTimeout limits the wait for acknowledgements after an interrupt.
const drainTimeout = 5 * time.Second

func (p *producerPerf) run(s *session) error {
	if err := p.records.describe(s.out); err != nil {
		return err
	}
	if err := s.reach(p.target); err != nil {
		return err
	}
	if p.warmup > 0 {
		fmt.Fprintf(s.out, "Warmup first %d records. Steady state results will print after the complete test summary.\n", p.warmup)
	}
	p.target.Options = append(slices.Clip(p.target.Options), kgo.WithHooks(p))
	p.options.PerRecord = p.acknowledge
	// An interrupt ends the load in next, which still completes the transaction if the broker responds in time.
	drain, abandon := context.WithCancel(context.WithoutCancel(s.ctx))
	defer abandon()
	defer context.AfterFunc(s.ctx, func() { time.AfterFunc(drainTimeout, abandon) })()
	summary, err := operations.ProduceRecords(drain, p.target, p.options, func() (*kgo.Record, error) { return p.next(s.ctx, drain, s.out) })
	if summary == nil {
		return err
	}
	for _, report := range []*latencyReport{p.total, p.steady} {
		if report != nil {
			report.printTotal()
		}
	}
	switch {
	case summary.Failed > 0:
		return terse("%d records failed: %s", summary.Failed, strings.Join(summary.Errors, "; "))
	case err == nil && p.sent < p.count:
		return terse("Interrupted after %d of %d records.", p.sent, p.count)
	}
	return err
}

// next returns the next record when it is due. The first failed record ends the load.
func (p *producerPerf) next(ctx, drain context.Context, out io.Writer) (*kgo.Record, error) {
	if p.sent == 0 {
		p.start = time.Now()
	}
	if p.rate > 0 && p.sent < p.count {
		if early := float64(p.sent)/p.rate - time.Since(p.start).Seconds(); early > 0.001 {
			env.Sleep(ctx, env.System().Clock, time.Duration(min(early, 1e9)*float64(time.Second)))
		}
	}
	done := p.sent == p.count || ctx.Err() != nil || p.hasFailed()
	if err := p.cycleTransaction(drain, done); err != nil || done {
		return nil, cmp.Or(err, io.EOF)
	}
	record := p.records.record(p.sent)
	p.mu.Lock()
	defer p.mu.Unlock()
	switch p.sent {
	case 0:
		p.total = newLatencyReport(out, "", p.interval)
	case p.warmup:
		p.total.quiet = true
		p.steady = newLatencyReport(out, " steady state", p.interval)
	}
	p.pending[p.sent] = pendingRecord{time.Now(), len(record.Value)}
	p.sent++
	return record, nil
}

func (p *producerPerf) hasFailed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failed
}

// cycleTransaction ends a transaction that is due, and begins the next one unless the load is done.
func (p *producerPerf) cycleTransaction(ctx context.Context, done bool) error {
	if p.transactionTime == 0 {
		return nil
	}
	if !p.transactionStart.IsZero() && (done || time.Since(p.transactionStart) >= p.transactionTime) {
		ctx, cancel := context.WithTimeout(ctx, p.options.Timeout)
		defer cancel()
		if err := p.client.Flush(ctx); err != nil {
			return err
		}
		if err := p.client.EndTransaction(ctx, kgo.TransactionEndTry(!p.hasFailed())); err != nil {
			return err
		}
		p.transactionStart = time.Time{}
	}
	if done || !p.transactionStart.IsZero() {
		return nil
	}
	err := p.client.BeginTransaction()
	p.transactionStart = time.Now()
	return err
}

func (p *producerPerf) acknowledge(r operations.ProducedRecord) {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	record := p.pending[r.Number]
	delete(p.pending, r.Number)
	if r.Err != nil {
		p.failed = true
		return
	}
	p.total.add(now, now.Sub(record.sent), record.size)
	if p.steady != nil && r.Number >= p.warmup {
		p.steady.add(now, now.Sub(record.sent), record.size)
	}
}
