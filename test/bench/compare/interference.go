package main

// The interference rows measure a steady producer twice in each round: alone, and while the broker does one kind of background work.
// This file has the measurement, interference_work.go the kinds of work, and interference_report.go the table.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/test/bench/internal/paced"
)

const (
	aloneP50    = "p50 alone"
	aloneP99    = "p99 alone"
	aloneP999   = "p99.9 alone"
	p99Ratio    = "p99 / p99 alone"
	workRate    = "work MB/s"
	workWindow  = "window"
	bareSync    = "bare sync"
	p50LessSync = "p50, for StreamBus less one sync"

	steadyTopic      = "steady"
	steadyPartitions = 12
	steadyRate       = 2000 // requests/s

	// pollInterval is the time between two readings of the work's progress.
	pollInterval = 200 * time.Millisecond
	// workTimeout limits the wait for the first progress.
	workTimeout = 40 * time.Second
)

// work is a kind of background work.
type work struct {
	name, title string
	properties  []string
	// prepare writes the data that the work will process, without causing the work.
	prepare func(*scene, context.Context) error
	// cold restarts the broker after prepare and empties the page cache, so that the work reads from the disk.
	cold bool
	// enable are properties that cause the work. The broker restarts with them after the baseline.
	enable []string
	// trigger causes the work. The window begins after it returns.
	trigger func(*scene, context.Context) error
	// client is a load that runs during the window, until its context ends.
	client func(*scene, context.Context) error
	// observe returns the bytes that the work has processed since any fixed time, and whether the broker reports a backlog.
	observe func(*scene, context.Context) (bytes float64, pending bool, err error)
}

// observation is one result of work.observe.
type observation struct {
	from, to time.Time
	bytes    float64
	pending  bool
}

// minProgress between two observations shows activity. Less can be due to the steady producer's own records.
const minProgress = 512 << 10

// observations are in time order. The first one is from the end of the trigger.
type observations []observation

// window returns the first and the last observation of the time in which the work was active. ok is false until it has made progress.
func (o observations) window() (first, last int, ok bool) {
	first = -1
	for i := 1; i < len(o); i++ {
		progressed := o[i].bytes-o[i-1].bytes >= minProgress
		if progressed || o[i-1].pending || o[i].pending {
			if first < 0 {
				first = i - 1
			}
			last = i
		}
		ok = ok || progressed
	}
	return first, last, ok
}

// complete returns the observations that make up the measured window, or nil if it is still open. It closes when it has reached the longest
// duration, or a second after the last activity. Idle time at its end counts only to reach the shortest duration.
func (o observations) complete(shortest, longest time.Duration) observations {
	first, last, ok := o.window()
	if !ok {
		return nil
	}
	now := o[len(o)-1].to
	if now.Sub(o[first].to) < longest && now.Sub(o[last].to) < shortest {
		return nil
	}
	for last < len(o)-1 && o[last].to.Sub(o[first].to) < shortest {
		last++
	}
	return o[first : last+1]
}

func (o observations) seconds() float64 { return o[len(o)-1].from.Sub(o[0].to).Seconds() }

func (o observations) megabytesPerSecond() float64 {
	return (o[len(o)-1].bytes - o[0].bytes) / 1e6 / o.seconds()
}

// latencies returns the percentiles of the requests that were due between two observations. Those that were due during one are left out,
// because serving the metrics takes a processor for some milliseconds.
func (o observations) latencies(samples []paced.Sample) (values, error) {
	var counted []time.Duration
	for i := 1; i < len(o); i++ {
		for _, s := range samples {
			if s.Due.After(o[i-1].to) && s.Due.Before(o[i].from) {
				counted = append(counted, s.Latency)
			}
		}
	}
	if len(counted) == 0 {
		return nil, errors.New("no request was due in the measured window")
	}
	slices.Sort(counted)
	millis := func(permille int) float64 { return counted[len(counted)*permille/1000].Seconds() * 1e3 }
	return values{p50: millis(500), p99: millis(990), p999: millis(999)}, nil
}

func interferenceRow(w work) row {
	ms := unit("%.2f ms")
	return row{
		name: "steady-" + w.name, title: w.title, sides: [columns]string{ours: withStore}, metersItself: true, interference: true,
		figures: []figure{
			{p50, ms, nil}, {p99, ms, nil}, {p999, ms, nil}, {aloneP50, ms, nil}, {aloneP99, ms, nil}, {aloneP999, ms, nil},
			{p99Ratio, unit("%.2f"), nil}, {workRate, unit("%.0f"), nil}, {workWindow, unit("%.1f s"), nil}, {bareSync, ms, nil},
		},
		round: func(ctx context.Context, u *suite, side string) (values, error) {
			sync, err := syncMillis(u.dir)
			if err != nil {
				return nil, err
			}
			const noScrubbing = "log.scrub.bytes.per.second=0" // each start would begin a pass
			properties := append([]string{fmt.Sprint("log.wal.file.bytes=", u.plan.walFileBytes()), noScrubbing}, w.properties...)
			v, err := u.onNewBroker(ctx, side, func(s *scene) (values, error) { return s.interfere(ctx, w) }, properties...)
			if err != nil {
				return nil, err
			}
			v[bareSync] = sync
			return v, nil
		},
	}
}

// interfere is one round.
func (s *scene) interfere(ctx context.Context, w work) (values, error) {
	if _, err := s.b.load(ctx, steadyTopic, steadyPartitions, createTopic); err != nil {
		return nil, err
	}
	if err := w.prepare(s, ctx); err != nil {
		return nil, fmt.Errorf("prepare the work: %w", err)
	}
	if w.cold {
		if err := s.restartCold(ctx); err != nil {
			return nil, err
		}
	}
	syscall.Sync()
	alone, err := s.withSteadyProducer(ctx, func(ctx context.Context) (observations, error) { return s.observeIdle(ctx, w) })
	if err != nil {
		return nil, fmt.Errorf("baseline: %w", err)
	}
	if w.enable != nil {
		if err := s.restartCold(ctx, w.enable...); err != nil {
			return nil, err
		}
	}
	v, err := s.withSteadyProducer(ctx, func(ctx context.Context) (observations, error) { return s.observeWork(ctx, w) })
	if err != nil {
		return nil, err
	}
	v[aloneP50] = alone[p50]
	v[aloneP99] = alone[p99]
	v[aloneP999] = alone[p999]
	v[p99Ratio] = v[p99] / alone[p99]
	return v, nil
}

// withSteadyProducer runs the steady producer, and returns the figures of the window that watch selects.
func (s *scene) withSteadyProducer(ctx context.Context, watch func(context.Context) (observations, error)) (values, error) {
	return s.b.produceWhile(ctx, steadyTopic, steadyRate, s.plan.warmUp/8, watch)
}

func (r *running) produceWhile(ctx context.Context, topic string, rate int, warmUp time.Duration, watch func(context.Context) (observations, error)) (values, error) {
	var window observations
	var samples []paced.Sample
	err := alongside(ctx, func(ctx context.Context) (err error) {
		samples, err = paced.Topic{Broker: r.place.address(0), Name: topic, Partitions: steadyPartitions}.Produce(ctx, rate)
		return err
	}, func(ctx context.Context) (err error) {
		if err = pause(ctx, warmUp); err == nil {
			window, err = watch(ctx)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	v, err := window.latencies(samples)
	if err == nil {
		v[workRate] = window.megabytesPerSecond()
		v[workWindow] = window.seconds()
	}
	return v, err
}

// alongside runs a load until main returns. An error of either ends both.
func alongside(ctx context.Context, load, main func(context.Context) error) error {
	group, ctx := errgroup.WithContext(ctx)
	loading, stop := context.WithCancel(ctx)
	defer stop()
	group.Go(func() error { return load(loading) })
	group.Go(func() error {
		err := main(ctx)
		if err == nil {
			stop()
		}
		return err
	})
	return group.Wait()
}

// poll observes the work until done returns a window or an error.
func (s *scene) poll(ctx context.Context, w work, done func(observations) (observations, error)) (observations, error) {
	var seen observations
	for {
		from := time.Now()
		bytes, pending, err := w.observe(s, ctx)
		if err != nil {
			return nil, err
		}
		seen = append(seen, observation{from, time.Now(), bytes, pending})
		if window, err := done(seen); window != nil || err != nil {
			return window, err
		}
		if err := pause(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}

// observeIdle returns a window of half the duration without the work. It starts over when it sees activity, such as that left from prepare.
func (s *scene) observeIdle(ctx context.Context, w work) (observations, error) {
	return s.poll(ctx, w, func(seen observations) (observations, error) {
		_, last, _ := seen.window()
		if idle := seen[last:]; len(idle) > 1 && idle.seconds() >= s.duration.Seconds()/2 {
			return idle, nil
		}
		if seen[last].to.Sub(seen[0].to) > workTimeout {
			return nil, errors.New("the background work runs without its trigger")
		}
		return nil, nil
	})
}

// observeWork causes the work, and returns the window in which it ran.
func (s *scene) observeWork(ctx context.Context, w work) (window observations, err error) {
	if w.trigger != nil {
		if err := w.trigger(s, ctx); err != nil {
			return nil, fmt.Errorf("trigger the work: %w", err)
		}
	}
	watch := func(ctx context.Context) (err error) {
		window, err = s.poll(ctx, w, func(seen observations) (observations, error) {
			if _, _, ok := seen.window(); !ok && seen.seconds() > workTimeout.Seconds() {
				return nil, fmt.Errorf("the background work made no progress within %s", workTimeout)
			}
			return seen.complete(min(time.Second, s.duration), s.duration), nil
		})
		return err
	}
	if w.client == nil {
		err = watch(ctx)
	} else {
		err = alongside(ctx, func(ctx context.Context) error { return w.client(s, ctx) }, watch)
	}
	return window, err
}

// restartCold restarts the broker with further properties, and without its files in memory.
func (s *scene) restartCold(ctx context.Context, properties ...string) error {
	s.properties = append(s.properties, properties...)
	if err := s.b.Stop(ctx, syscall.SIGTERM); err != nil {
		return err
	}
	if err := cmp.Or(emptyCache(s.b.place.dir), s.b.exec(ctx, s.command(withStore)(s.with, s.b.place))); err != nil {
		return fmt.Errorf("restart: %w", err)
	}
	_, err := s.b.load(ctx, steadyTopic, steadyPartitions, createTopic) // waits for the leaders
	return err
}

func setFlags(properties []string) (args []string) {
	for _, property := range properties {
		args = append(args, "--set", property)
	}
	return args
}

// syncMillis returns the median time to overwrite a block in dir and sync it, which is the least that a durable write costs.
func syncMillis(dir string) (median float64, err error) {
	const block, count = 4096, 100
	scratch, err := os.MkdirTemp(dir, "streambus-sync-")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	f, err := env.System().FS.Create(filepath.Join(scratch, "blocks"))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	times := make([]float64, 2*count) // the first pass allocates the blocks
	for i := range times {
		began := time.Now()
		_, err := f.WriteVAt([][]byte{make([]byte, block)}, int64(i%count*block))
		if err := cmp.Or(err, f.SyncData()); err != nil {
			return 0, err
		}
		times[i] = time.Since(began).Seconds() * 1e3
	}
	return bench.QuartilesOf(times[count:]).Median, nil
}

// steadyAlone compares the steady producer's latency with Kafka's.
var steadyAlone = row{
	name: "steady-alone", title: "2,000 requests/s of 500 B without background work; only StreamBus syncs",
	sides: [columns]string{ours: "streambus", theirs: "kafka-tidy"}, warmUps: 1, metersItself: true,
	figures: []figure{
		{p50, unit("%.2f ms"), nil}, {p99, unit("%.2f ms"), nil}, {p999, unit("%.2f ms"), nil}, {bareSync, unit("%.2f ms"), nil},
		{p50LessSync, unit("%.2f ms"), []goal{atMost(theirs, 1, "Kafka's")}},
	},
	round: func(ctx context.Context, u *suite, side string) (v values, err error) {
		sync, err := syncMillis(u.dir)
		if err != nil {
			return nil, err
		}
		b, err := u.broker(ctx, side)
		if err != nil {
			return nil, err
		}
		isKafka := b.isKafka()
		rate := steadyRate
		if u.warms && isKafka {
			rate *= 2 // the JVM optimizes a method after a number of calls
		}
		_, err = u.load(ctx, side, steadyTopic, steadyPartitions, func(ctx context.Context, t bench.Target) (*bench.Result, error) {
			r, err := createTopic(ctx, t)
			if err != nil {
				return nil, err
			}
			began := time.Now()
			v, err = b.produceWhile(ctx, t.Topic, rate, u.plan.warmUp/8, func(ctx context.Context) (observations, error) {
				from := time.Now()
				err := pause(ctx, u.duration/2)
				return observations{{to: from}, {from: time.Now()}}, err
			})
			r.Seconds = time.Since(began).Seconds()
			return r, err
		})
		if err != nil {
			return nil, err
		}
		if isKafka && !u.warms && v[p50] > 100 {
			return nil, fmt.Errorf("the median latency is %.0f ms, so the broker does not sustain the rate: raise -kafka-warm-up", v[p50])
		}
		u.filled[side] = steadyTopic
		v[bareSync] = sync
		if v[p50LessSync] = v[p50]; !isKafka {
			v[p50LessSync] -= sync
		}
		return v, nil
	},
}
