package main

// The benchmark of diskless topics (`make bench-diskless`). test/bench/README.md has its method and targets.

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/test/bench/internal/kafkajars"
)

const (
	disklessTopic       = "bench"
	disklessRecordBytes = 1024
	disklessKey         = "diskless.enable"
)

// The figures. Bytes are relative to the values produced.
const (
	producedMB     = "Produced"
	betweenNodes   = "Bytes between nodes"
	toLogs         = "Bytes written to the logs"
	toCache        = "Growth of the disk cache"
	toDisks        = "All bytes written to files"
	walUploads     = "WAL uploads/s, busiest node"
	walUploadLimit = "Limit: 5/s + 1 per 2 MiB"
	maxDownloads   = "Max downloads of an object per node"
	allRequests    = "Store requests since the start"
	cpuGBTiered    = "CPU per GB, with the tiered upload"
	loadAverage    = "Load average"
)

var disklessFigures = []struct{ name, format string }{
	{producedMB, "%.1f MB/s"}, {betweenNodes, "%.2f%%"}, {toLogs, "%.2f%%"}, {toCache, "%.0f%%"}, {toDisks, "%.0f%%"},
	{walUploads, "%.1f"}, {walUploadLimit, "%.1f"}, {maxDownloads, "%.0f"}, {allRequests, "%.0f"},
	{p50, "%.0f ms"}, {p99, "%.0f ms"}, {cpuGB, "%.1f s"}, {cpuGBTiered, "%.1f s"}, {loadAverage, "%.1f"},
}

type disklessRow struct {
	name       string
	enable     string // the topic config that is true, if any
	partitions int32  // 0: as many as -partitions says
	gateway    bool

	// For one unthrottled Java producer, in place of the paced load.
	javaRecords    int64
	javaProperties string
}

const tunedProducer = "batch.size=1000000 linger.ms=100 max.request.size=8388608 buffer.memory=134217728"

var disklessRows = []disklessRow{
	{name: "ordinary"},
	{name: "tiered", enable: "remote.storage.enable"},
	{name: "direct", enable: disklessKey},
	{name: "gateway", enable: disklessKey, gateway: true},
	{name: "java-default-1", enable: disklessKey, partitions: 1, javaRecords: 4000},
	{name: "java-default-12", enable: disklessKey, partitions: 12, javaRecords: 50_000},
	{name: "java-tuned-1", enable: disklessKey, partitions: 1, javaRecords: 400_000, javaProperties: tunedProducer},
	{name: "java-tuned-12", enable: disklessKey, partitions: 12, javaRecords: 1_000_000, javaProperties: tunedProducer},
}

type disklessPlan struct {
	rows       string
	minio      string // binary
	batchKiB   int
	rateMB     float64
	partitions int
	tiering    bool
}

func (p *disklessPlan) addFlags() {
	flag.StringVar(&p.rows, "diskless", "", "measure diskless topics: a regular expression of the rows ordinary, tiered, direct, gateway and java-*")
	flag.StringVar(&p.minio, "minio", "minio", "-diskless and -transfers: the binary of the MinIO server")
	flag.IntVar(&p.batchKiB, "batch", 16, "-diskless: the size of a batch in KiB")
	flag.Float64Var(&p.rateMB, "rate", 20, "-diskless: the load in MB/s")
	flag.IntVar(&p.partitions, "partitions", 1000, "-diskless: the partitions of the paced load")
	flag.BoolVar(&p.tiering, "tiering", true, "-diskless: also measure the later upload to tiered storage")
}

// diskless measures each selected row on a new cluster, and writes a table of those that succeeded.
func (s settings) diskless(ctx context.Context, p disklessPlan, rowTimeout time.Duration) (err error) {
	selected, err := regexp.Compile(p.rows)
	if err != nil {
		return err
	}
	rows := slices.DeleteFunc(slices.Clone(disklessRows), func(r disklessRow) bool { return !selected.MatchString(r.name) })
	if len(rows) == 0 || p.batchKiB <= 0 || p.rateMB <= 0 || p.partitions <= 0 {
		return errors.New("-diskless must match a row, and -batch, -rate and -partitions must be positive")
	}
	if err := s.prepareForStore(ctx, p.minio); err != nil {
		return err
	}
	results := make([]values, len(rows))
	for i, row := range rows {
		fmt.Fprintln(s.log, row.name)
		row.partitions = cmp.Or(row.partitions, int32(p.partitions))
		ctx, cancel := context.WithTimeout(ctx, s.duration+rowTimeout)
		rowErr := s.onStoreCluster(ctx, p.minio, func(c storeCluster) (err error) {
			results[i], err = (&disklessRun{settings: s, plan: p, row: row, cluster: c}).measure(ctx)
			return err
		})
		cancel()
		if rowErr != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", row.name, rowErr))
		}
	}
	return errors.Join(err, s.identity.remove(), s.write(func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s\nThe paced load has %d partitions and batches of %d KiB.\n\n%s",
			machine(s.dir, s.device), p.partitions, p.batchKiB, disklessTable(rows, results))
		return err
	}))
}

func disklessTable(rows []disklessRow, results []values) string {
	table := "| |"
	for _, row := range rows {
		table += " " + row.name + " |"
	}
	table += "\n|---|" + strings.Repeat("---|", len(rows))
	for _, f := range disklessFigures {
		table += "\n| " + f.name + " |"
		for _, v := range results {
			if x, ok := v[f.name]; ok {
				table += " " + fmt.Sprintf(f.format, x)
			}
			table += " |"
		}
	}
	return table + "\n"
}

// disklessRun is one row on its cluster.
type disklessRun struct {
	settings
	plan     disklessPlan
	row      disklessRow
	cluster  storeCluster
	admin    *kadm.Client
	consumed atomic.Int64 // records
}

func (r *disklessRun) measure(ctx context.Context) (v values, err error) {
	if r.admin, err = r.cluster.place.admin(); err != nil {
		return nil, err
	}
	defer r.admin.Close()
	if err := r.createTopic(ctx); err != nil {
		return nil, err
	}
	load := r.produceAndTail
	if r.row.javaRecords > 0 {
		load = r.produceWithJava
	}
	if v, err = load(ctx); err != nil {
		return nil, err
	}
	average, err := readLoadAverage()
	v[loadAverage] = average
	if err != nil || !r.plan.tiering || r.row.enable == "" || r.row.javaRecords > 0 {
		return v, err
	}
	used, err := r.cpuOf(ctx, "tiering", func() error { return r.tierAll(ctx) })
	if err == nil {
		v[cpuGBTiered] = v[cpuGB] + used.broker.Seconds()*1e9/float64(r.consumed.Load()*disklessRecordBytes)
	}
	return v, err
}

func readLoadAverage() (average float64, err error) {
	text, err := os.ReadFile("/proc/loadavg")
	if err == nil {
		_, err = fmt.Sscan(string(text), &average)
	}
	return average, err
}

// createTopic returns once the new leaders have set up their manifests.
func (r *disklessRun) createTopic(ctx context.Context) error {
	configs := map[string]*string{"min.insync.replicas": new("2")}
	if r.row.enable != "" {
		configs[r.row.enable] = new("true")
	}
	if _, err := r.admin.CreateTopic(ctx, r.row.partitions, 3, configs, disklessTopic); err != nil {
		return err
	}
	return until(ctx, func() (bool, error) {
		before := r.cluster.storeRequests()
		err := pause(ctx, 2*time.Second)
		return r.cluster.storeRequests()-before < 20, err // idle nodes also send a few
	})
}

// cpuOf measures only the brokers' processes. A meter's sync(2) would stall the running load.
func (r *disklessRun) cpuOf(ctx context.Context, phase string, work func() error) (used usage, err error) {
	pids := r.cluster.pids()
	measure := func() (err error) {
		before, beforeErr := cpuTime(pids)
		used, err = timeOnly(work)
		after, afterErr := cpuTime(pids)
		used.broker = after - before
		return errors.Join(err, beforeErr, afterErr)
	}
	if r.perfDir == "" {
		err = measure()
	} else {
		err = profile(ctx, filepath.Join(r.perfDir, r.row.name+"-"+phase+".data"), pids, measure)
	}
	fmt.Fprintf(r.log, "  %s: %.1f s, CPU %.2f s\n", phase, used.elapsed.Seconds(), used.broker.Seconds())
	return used, err
}

// addresses returns the clients' bootstrap addresses: all gateways, or one broker.
func (r *disklessRun) addresses() (all []string) {
	if !r.row.gateway {
		return []string{r.cluster.place.address(0)}
	}
	for _, node := range r.cluster.nodes() {
		all = append(all, node.place.address(3))
	}
	return all
}

// produceAndTail measures the paced load. It returns once the consumers have read every record.
func (r *disklessRun) produceAndTail(ctx context.Context) (v values, err error) {
	const consumers = 6
	all, ctx := errgroup.WithContext(ctx)
	tailing, stop := context.WithCancel(ctx)
	defer stop()
	addresses := r.addresses()
	for i := range int32(consumers) {
		all.Go(func() error {
			return r.tail(tailing, addresses[int(i)%len(addresses)], i*r.row.partitions/consumers, (i+1)*r.row.partitions/consumers)
		})
	}
	all.Go(func() (err error) {
		defer stop()
		if v, err = r.produce(ctx); err != nil {
			return err
		}
		return until(ctx, func() (bool, error) {
			records, err := sumOffsets(r.admin.ListEndOffsets(ctx, disklessTopic))
			return records == r.consumed.Load(), err
		})
	})
	err = all.Wait()
	return v, err
}

func sumOffsets(offsets kadm.ListedOffsets, err error) (sum int64, _ error) {
	offsets.Each(func(o kadm.ListedOffset) { sum += o.Offset })
	return sum, errors.Join(err, offsets.Error())
}

// tail consumes a range of partitions until ctx ends.
func (r *disklessRun) tail(ctx context.Context, address string, from, to int32) error {
	offsets := map[int32]kgo.Offset{}
	for p := from; p < to; p++ {
		offsets[p] = kgo.NewOffset().AtStart()
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.FetchMaxWait(500*time.Millisecond),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{disklessTopic: offsets}))
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consume: %w", err)
		}
		r.consumed.Add(int64(fetches.NumRecords()))
	}
}

// produce runs the producers while it observes the cluster. With gateways, each percentile is that of the slowest one.
func (r *disklessRun) produce(ctx context.Context) (v values, err error) {
	all, ctx := errgroup.WithContext(ctx)
	producing, stop := context.WithCancel(ctx)
	defer stop()
	addresses := r.addresses()
	results := make([]*bench.Result, len(addresses))
	for i, address := range addresses {
		all.Go(func() (err error) {
			results[i], err = bench.Produce(producing, bench.ProduceOptions{
				Target:     bench.Target{Bootstrap: []string{address}, Topic: disklessTopic},
				RecordSize: disklessRecordBytes, BatchRecords: r.plan.batchKiB, Acks: -1, Connections: 12, InFlight: 32,
				Rate: r.plan.rateMB * 1e6 / disklessRecordBytes / float64(len(addresses)), WarmUp: r.warmUp, Duration: r.duration + time.Hour,
			})
			return err
		})
	}
	all.Go(func() (err error) {
		defer stop()
		v, err = r.observe(ctx)
		return err
	})
	if err := all.Wait(); err != nil {
		return nil, err
	}
	for _, result := range results {
		if result.Errors > 0 || result.Latency == nil {
			return nil, fmt.Errorf("%d requests succeeded and %d failed: %s", result.Requests, result.Errors, result.FirstError)
		}
		v[producedMB] += result.BytesSec / 1e6
		v[p50] = max(v[p50], float64(result.Latency.P50)/1e3)
		v[p99] = max(v[p99], float64(result.Latency.P99)/1e3)
	}
	return v, nil
}

// observe measures a period after the warm-up. Only records that reach a consumer count, so a backlog cannot improve a figure.
func (r *disklessRun) observe(ctx context.Context) (values, error) {
	started := func() (bool, error) { return r.consumed.Load() > 0, nil }
	if err := errors.Join(until(ctx, started), pause(ctx, r.warmUp)); err != nil {
		return nil, err
	}
	var bytes float64
	before, beforeErr := r.cluster.counters(ctx)
	used, err := r.cpuOf(ctx, "load", func() error {
		from := r.consumed.Load()
		err := pause(ctx, r.duration)
		bytes = float64(r.consumed.Load()-from) * disklessRecordBytes
		return err
	})
	after, afterErr := r.cluster.counters(ctx)
	if err := errors.Join(beforeErr, err, afterErr); err != nil {
		return nil, err
	}
	v, err := after.since(before, bytes/used.elapsed.Seconds())
	if err == nil {
		v[cpuGB] = used.broker.Seconds() * 1e9 / bytes
	}
	return v, err
}

// tierAll returns once all records are in tiered objects, and every replica has verified those and emptied its log.
func (r *disklessRun) tierAll(ctx context.Context) error {
	altered, err := r.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "local.retention.ms", Value: new("1")}, {Name: "segment.ms", Value: new("1")}}, disklessTopic)
	if err != nil {
		return err
	}
	if err := altered[0].Err; err != nil {
		return err
	}
	for _, node := range r.cluster.nodes() {
		err := until(ctx, func() (bool, error) {
			live, err := node.metric(ctx, "streambus_directory_log_bytes")
			if err != nil || live == 0 {
				return true, err
			}
			return false, pause(ctx, 2*time.Second) // a scrape costs the broker CPU
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// produceWithJava reports no latency, because an unthrottled producer's is the time in its own buffer.
func (r *disklessRun) produceWithJava(ctx context.Context) (values, error) {
	if err := kafkajars.Fetch(ctx, r.jars, r.log); err != nil {
		return nil, err
	}
	payload := filepath.Join(r.cluster.place.dir, "payload") // generating random values would limit the rate
	// The producer draws from the values at random, so few repeat within the 64 KiB of LZ4's window.
	const payloadValues = 1000
	var text []byte
	for next := bench.DistinctValues(disklessRecordBytes); len(text) < payloadValues*disklessRecordBytes; {
		text = append(append(text, next()...), '\n')
	}
	if err := os.WriteFile(payload, text, 0o600); err != nil {
		return nil, err
	}
	java := exec.CommandContext(ctx, "java", "-Xmx1g", "-XX:+UseParallelGC", "-cp", filepath.Join(r.jars, "*"), "org.apache.kafka.tools.ProducerPerformance",
		"--bootstrap-server", r.addresses()[0], "--topic", disklessTopic, "--num-records", fmt.Sprint(r.row.javaRecords),
		"--throughput", "-1", "--payload-file", payload, "--command-property", "acks=all")
	java.Args = append(java.Args, strings.Fields(r.row.javaProperties)...)
	java.Stderr = r.log
	out, err := java.Output()
	if err != nil {
		return nil, fmt.Errorf("ProducerPerformance: %w", err)
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	summary := lines[len(lines)-1]
	var sent int64
	var rate float64
	_, err = fmt.Sscanf(summary, "%d records sent, %f records/sec", &sent, &rate)
	if err != nil || sent < r.row.javaRecords {
		return nil, fmt.Errorf("ProducerPerformance did not report %d records: %q", r.row.javaRecords, summary)
	}
	return values{producedMB: rate * disklessRecordBytes / 1e6}, nil
}
