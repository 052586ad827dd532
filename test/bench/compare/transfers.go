package main

// The benchmark of tiered storage and backups on a store with a cloud's latency (`make bench-transfers`). test/bench/README.md has its method.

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
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/bench"
)

const (
	transferTopic       = "bench"
	transferRecordBytes = 10_000
	transferBudget      = 1 << 30
	chartCacheBytes     = 10 << 30 / 20 // 5% of the Helm chart's default volume
)

type transferPlan struct {
	rows         string
	scale        float64
	connectionMB float64
}

func (p *transferPlan) addFlags() {
	flag.StringVar(&p.rows, "transfers", "", "measure a slow object store: a regular expression of the rows replay, partitions, bandwidth and aged")
	flag.Float64Var(&p.scale, "scale", 1, "-transfers: a factor for the partitions, the disk cache and the size of the backup")
	flag.Float64Var(&p.connectionMB, "connection-rate", 2, "-transfers: the MB/s of one connection in the row bandwidth")
}

func (p transferPlan) scaled(n int) int { return max(int(float64(n)*p.scale), 1) }

// transferRun is one row, on a new node with a new store.
type transferRun struct {
	settings
	plan  transferPlan
	proxy *storeProxy
	node  *running
	table *strings.Builder
}

// transfers measures the selected rows, and writes a table of the steps that succeeded.
func (s settings) transfers(ctx context.Context, p transferPlan, minio string, rowTimeout time.Duration) error {
	selected, err := regexp.Compile(p.rows)
	if err != nil {
		return err
	}
	if err := s.prepareForStore(ctx, minio); err != nil {
		return err
	}
	var table strings.Builder
	for _, row := range []struct {
		name string
		run  func(*transferRun, context.Context) error
	}{
		{"replay", (*transferRun).seekAndReplay}, {"partitions", (*transferRun).restorePartitions}, {"bandwidth", (*transferRun).bandwidth},
		{"aged", (*transferRun).agedBackup},
	} {
		if !selected.MatchString(row.name) {
			continue
		}
		fmt.Fprintln(s.log, row.name)
		ctx, cancel := context.WithTimeout(ctx, rowTimeout)
		r := &transferRun{settings: s, plan: p, table: &table}
		if rowErr := r.onNewNode(ctx, minio, row.run); rowErr != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", row.name, rowErr))
		}
		cancel()
	}
	if err == nil && table.Len() == 0 {
		err = errors.New("-transfers matches no row")
	}
	return errors.Join(err, s.identity.remove(), s.write(func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s\n\n| Step | Result | Time | Requests | Max in flight | Downloaded | Uploaded | Peak memory |\n|%s\n%s",
			machine(s.dir, s.device), strings.Repeat("---|", 8), table.String())
		return err
	}))
}

func (r *transferRun) onNewNode(ctx context.Context, minio string, work func(*transferRun, context.Context) error) (err error) {
	store, certificate, err := r.startStore(ctx, minio)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.stop(err != nil)) }()
	r.proxy = newStoreProxy(store.place.address(0), certificate)
	defer r.proxy.Close()
	r.proxy.setNetwork(0, 0)
	r.node, err = r.startNew(ctx, subject{command: func(_ settings, p place) *exec.Cmd { return r.serve(p) }})
	if err != nil {
		return err
	}
	err = work(r, ctx)
	return errors.Join(err, r.node.stop(err != nil))
}

func (r *transferRun) url(prefix string) string {
	return "s3://bucket/" + prefix + "?region=us-east-1&path-style=true&endpoint=" + r.proxy.URL
}

func (r *transferRun) serve(p place, flags ...string) *exec.Cmd {
	cmd := streambusCommand(append(flags,
		"--set", "node.memory.bytes="+strconv.Itoa(transferBudget), "--set", "log.retention.check.interval.ms=2000",
		"--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url="+r.url("first"),
		"--set", "remote.log.storage.read.back=false", "--set", "remote.log.storage.cache.bytes="+strconv.Itoa(r.plan.scaled(chartCacheBytes)),
	)...)(r.settings, p)
	cmd.Env = r.storeEnvironment()
	return cmd
}

// transferStep does the measured work, and returns the peak memory of its process.
type transferStep func() (peak int64, err error)

// measure runs a step on the slow store, and adds its line to the table. result may be nil.
func (r *transferRun) measure(title string, bandwidth float64, step transferStep, result func(time.Duration, storeCounts) string) error {
	r.proxy.setNetwork(storeLatency, bandwidth)
	began := time.Now()
	peak, err := step()
	if err != nil {
		return fmt.Errorf("%s: %w", title, err)
	}
	took, counts, text := time.Since(began), r.proxy.read(), ""
	if result != nil {
		text = result(took, counts)
	}
	_, err = fmt.Fprintf(io.MultiWriter(r.table, r.log), "| %s | %s | %.1f s | %d | %d | %d MB | %d MB | %d MiB |\n",
		title, text, took.Seconds(), counts.requests, counts.maxInFlight, counts.downloaded/1e6, counts.uploaded/1e6, peak>>20)
	return err
}

func (r *transferRun) onNode(ctx context.Context, work func(context.Context) error) transferStep {
	return func() (int64, error) {
		if err := work(ctx); err != nil {
			return 0, err
		}
		memory, err := bench.Memory(r.node.PID())
		if err != nil {
			return 0, err
		}
		return memory.Peak, nil
	}
}

// backupCommand runs `streambus backup` with the node's memory budget.
func (r *transferRun) backupCommand(ctx context.Context, args ...string) transferStep {
	return func() (int64, error) {
		cmd := exec.CommandContext(ctx, r.streambus, append([]string{"backup"}, args...)...)
		cmd.Env = append(r.storeEnvironment(), "GOMEMLIMIT="+strconv.Itoa(transferBudget))
		if out, err := cmd.CombinedOutput(); err != nil {
			return 0, fmt.Errorf("%w: %s", err, out)
		}
		return cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss << 10, nil
	}
}

func (r *transferRun) restore(ctx context.Context, prefix string) transferStep {
	return r.backupCommand(ctx, "restore", r.url(prefix), "--data-dir", filepath.Join(r.node.place.dir, "restored"))
}

// fill creates the topic with that many records in each partition. If it is tiered, they then leave the disk.
func (r *transferRun) fill(ctx context.Context, partitions, records int, tiered bool) error {
	client, err := r.node.place.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(128<<10), kgo.MaxBufferedBytes(32<<20), kgo.RequestTimeoutOverhead(time.Minute))
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	if _, err := admin.CreateTopic(ctx, int32(partitions), 1, nil, transferTopic); err != nil {
		return err
	}
	next := bench.DistinctValues(transferRecordBytes)
	var produced kgo.FirstErrPromise
	for i := range partitions * records {
		client.Produce(ctx, &kgo.Record{Topic: transferTopic, Partition: int32(i % partitions), Value: next()}, produced.Promise())
	}
	if err := produced.Err(); err != nil || !tiered {
		return err
	}
	altered, err := admin.AlterTopicConfigs(ctx,
		[]kadm.AlterConfig{{Name: "remote.storage.enable", Value: new("true")}, {Name: "local.retention.ms", Value: new("1")}}, transferTopic)
	if err != nil {
		return err
	}
	return until(ctx, func() (bool, error) {
		starts, err := admin.ListLocalLogStartOffsets(ctx, transferTopic)
		return countAt(starts, int64(records)) == partitions, cmp.Or(altered[0].Err, err, pause(ctx, 2*time.Second))
	})
}

func countAt(offsets kadm.ListedOffsets, want int64) (n int) {
	offsets.Each(func(o kadm.ListedOffset) {
		if o.Err == nil && o.Offset == want {
			n++
		}
	})
	return n
}

func (r *transferRun) seekAndReplay(ctx context.Context) error {
	const records = 250 // so the topic has five times the size of the cache
	partitions := r.plan.scaled(1000)
	if err := r.fill(ctx, partitions, records, true); err != nil {
		return err
	}
	client, err := r.node.place.client(kgo.RequestTimeoutOverhead(5 * time.Minute))
	if err != nil {
		return err
	}
	defer client.Close()
	err = r.measure(fmt.Sprintf("Seek by time, %d partitions", partitions), 0, r.onNode(ctx, func(ctx context.Context) error {
		offsets, err := kadm.NewClient(client).ListOffsetsAfterMilli(ctx, 1, transferTopic)
		if countAt(offsets, 0) != partitions {
			return cmp.Or(err, offsets.Error(), errors.New("wrong offsets"))
		}
		return nil
	}), nil)
	if err != nil {
		return err
	}
	return r.measure(fmt.Sprintf("Replay, %d partitions", partitions), 0, r.onNode(ctx, func(ctx context.Context) error {
		client.AddConsumeTopics(transferTopic)
		for left := partitions * records; left > 0; {
			fetches := client.PollFetches(ctx)
			// A consumer that is slower than the store lets downloads pile up. This one handles 50 MB/s.
			if err := cmp.Or(fetches.Err(), pause(ctx, time.Duration(fetches.NumRecords())*transferRecordBytes*20)); err != nil {
				return err
			}
			left -= fetches.NumRecords()
		}
		return nil
	}), func(_ time.Duration, c storeCounts) string {
		return fmt.Sprintf("%.2f bytes per byte", float64(c.downloaded)/float64(partitions*records*transferRecordBytes))
	})
}

func (r *transferRun) stopNode() {
	_ = r.node.Stop(context.Background(), os.Interrupt) // it may have exited
}

func (r *transferRun) restartWithBackups(ctx context.Context) error {
	r.stopNode()
	return r.node.exec(ctx, r.serve(r.node.place, "--set", "backup.enable=true", "--set", "backup.omit.credentials=true", "--set", "backup.interval.ms=5000"))
}

// awaitRound waits until the node has finished a round that began after a time.
func (r *transferRun) awaitRound(ctx context.Context, after time.Time) error {
	return until(ctx, func() (bool, error) {
		at, _ := r.node.metric(ctx, "streambus_backup_last_timestamp_seconds") // the node may be starting
		return at > float64(after.Unix()), nil
	})
}

func (r *transferRun) restorePartitions(ctx context.Context) error {
	partitions := r.plan.scaled(10_000)
	if err := r.restartWithBackups(ctx); err != nil {
		return err
	}
	if err := r.fill(ctx, partitions, 1, true); err != nil {
		return err
	}
	if err := r.awaitRound(ctx, time.Now()); err != nil {
		return err
	}
	r.stopNode()
	return r.measure(fmt.Sprintf("Restore, %d tiered partitions", partitions), 0, r.restore(ctx, "first"), nil)
}

func (r *transferRun) bandwidth(ctx context.Context) error {
	const partitions = 10
	records, rate := r.plan.scaled(10_000), r.plan.connectionMB*1e6
	bytes := float64(partitions * records * transferRecordBytes)
	measure := func(name string, step transferStep) error {
		return r.measure(fmt.Sprintf("%s, %.0f MB", name, bytes/1e6), rate, step, func(took time.Duration, _ storeCounts) string {
			return fmt.Sprintf("%.1f times one connection", bytes/took.Seconds()/rate)
		})
	}
	if err := r.fill(ctx, partitions, records, false); err != nil {
		return err
	}
	r.proxy.setNetwork(storeLatency, rate)
	restarted := time.Now()
	if err := r.restartWithBackups(ctx); err != nil {
		return err
	}
	roundBegan := func() (bool, error) { return r.proxy.read().uploaded > transferRecordBytes, nil }
	if err := until(ctx, roundBegan); err != nil {
		return err
	}
	if err := measure("Backup", r.onNode(ctx, func(ctx context.Context) error { return r.awaitRound(ctx, restarted) })); err != nil {
		return err
	}
	r.stopNode()
	if err := measure("Copy", r.backupCommand(ctx, "copy", r.url("first"), r.url("second"))); err != nil {
		return err
	}
	return measure("Restore", r.restore(ctx, "second"))
}
