package main

// The costs of a round of the headline, including the work that its records cause after the last acknowledgement.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/internal/testing/clickstream"
	"github.com/streambus/streambus/test/bench/internal/disk"
)

// Bytes are per node and per byte of the records' values. CPU is in microseconds on all nodes.
const (
	kernelCPU     = "CPU a record in kernel threads"
	compilerCPU   = "CPU a record in the JIT, not counted"
	machineIdle   = "idle share of the machine"
	finishSeconds = "seconds to finish"
	diskWritten   = "disk: written / byte"
	diskRead      = "disk: read / byte"
	diskTraffic   = "disk: written and read / byte"
	peakDiskUse   = "disk: peak use / byte"
	residentMB    = "resident MB"

	sortBacklogMetric = "streambus_log_sort_backlog_bytes"

	// sortIdleTime is when an idle StreamBus has begun to sort the WAL files that were too few for a step.
	sortIdleTime = 12 * time.Second
)

// withCosts runs a producer on a new topic, and adds its costs to its figures.
func (u *headlineRun) withCosts(ctx context.Context, y *system, load func() (values, error)) (v values, err error) {
	err = y.replaceTopic(ctx, stockPartitions, false)
	if err != nil {
		return nil, err
	}
	before, err := disk.TrafficOf(y.dirs())
	if err != nil {
		return nil, err
	}
	var highest footprint
	var writeBack time.Duration
	run := func() (err error) {
		idleShare := watchIdleShare()
		v, err = load()
		if err != nil {
			return err
		}
		v[machineIdle] = idleShare()
		var took time.Duration
		took, writeBack, err = y.finish(ctx)
		v[finishSeconds] = took.Seconds()
		return err
	}
	used, compiling, err := u.measureNodes(ctx, y, "produce", u.plan.idlePeriod(), func() error {
		stop := every(ctx, 250*time.Millisecond, func() error { return highest.raise(y) })
		return errors.Join(y.withSortedShare(ctx, &v, run), stop())
	})
	after, trafficErr := disk.TrafficOf(y.dirs())
	if err != nil || trafficErr != nil {
		return nil, errors.Join(err, trafficErr)
	}
	used.kernel += writeBack
	addCPU(v, used, compiling)
	stored := v[recordCount] * clickstream.MeanBytes * float64(len(y.racks))
	traffic := after.Sub(before)
	v[kernelCPU] = usage{kernel: used.kernel}.microsPer(int64(v[recordCount]))
	v[diskWritten] = float64(traffic.Written) / stored
	v[diskRead] = float64(traffic.Read) / stored
	v[diskTraffic] = v[diskWritten] + v[diskRead]
	v[peakDiskUse] = float64(highest.disk) / stored
	v[residentMB] = mb(highest.resident) / float64(len(y.racks))
	return v, nil
}

// withSortedShare adds the share of the bytes that StreamBus's first node has sorted to the figures that run sets.
func (y *system) withSortedShare(ctx context.Context, v *values, run func() error) error {
	if y.name == onKafka {
		return run()
	}
	shares, err := y.node.turnover(ctx, run)
	if err == nil {
		(*v)[sortedShare] = shares[sortedShare]
	}
	return err
}

// measureNodes is meter.measure without the time of Kafka's JIT compilers, which a broker that has run for days no longer spends.
func (u *headlineRun) measureNodes(ctx context.Context, y *system, phase string, idlePeriod time.Duration, work func() error) (used usage, compiling time.Duration, err error) {
	used, err = u.meter.measure(ctx, phase, y.node.pids(), idlePeriod, func() error {
		before := compilerTime(y.node.pids())
		defer func() { compiling = compilerTime(y.node.pids()) - before }()
		return work()
	})
	used.broker -= compiling
	return used, compiling, err
}

func addCPU(v values, used usage, compiling time.Duration) {
	v[cpuRecord] = used.microsPer(int64(v[recordCount]))
	if compiling > 0 {
		v[compilerCPU] = usage{broker: compiling}.microsPer(int64(v[recordCount]))
	}
}

// finish waits for the sorting and the write-back that a load has left. It returns how long they took, and the CPU time that this process
// spent on the write-back. It then also waits for the last few files, which StreamBus sorts only when producers have paused. Those count as
// costs, but not as time, because they would not delay the next load.
func (y *system) finish(ctx context.Context) (took, writeBack time.Duration, err error) {
	began := time.Now()
	err = y.awaitSorting(ctx)
	if err != nil {
		return 0, 0, err
	}
	reading, err := syncAndRead(nil)
	took = time.Since(began)
	if err == nil && y.name != onKafka {
		err = errors.Join(pause(ctx, max(sortIdleTime-took, 0)), y.awaitSorting(ctx))
	}
	return took, reading.sync, err
}

// awaitSorting returns when no step is due on any node. The last one may still run.
func (y *system) awaitSorting(ctx context.Context) error {
	if y.name == onKafka {
		return nil
	}
	for _, n := range y.node.nodes() {
		for {
			backlog, err := n.metric(ctx, sortBacklogMetric)
			if err != nil {
				return err
			}
			if backlog == 0 {
				break
			}
			err = pause(ctx, 500*time.Millisecond) // each request costs the node CPU
			if err != nil {
				return fmt.Errorf("%.0f MB are still unsorted: %w", backlog/1e6, err)
			}
		}
	}
	return nil
}

// footprint is the disk space and the resident memory of all nodes, in bytes.
type footprint struct{ disk, resident int64 }

// raise keeps the higher of each figure and its present value.
func (f *footprint) raise(y *system) error {
	var now footprint
	for _, n := range y.node.nodes() {
		allocated, diskErr := allocatedBytes(n.place.dir)
		memory, memoryErr := bench.Memory(n.PID())
		if diskErr != nil || memoryErr != nil {
			return errors.Join(diskErr, memoryErr)
		}
		now.disk += allocated
		now.resident += memory.RSS
	}
	*f = footprint{max(f.disk, now.disk), max(f.resident, now.resident)}
	return nil
}

// every calls sample at an interval until it fails, and once more when stop is called. That returns the error.
func every(ctx context.Context, interval time.Duration, sample func() error) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	result := make(chan error)
	go func() {
		var err error
		for stopped := false; !stopped && err == nil; {
			stopped = pause(ctx, interval) != nil
			err = sample()
		}
		result <- err
	}()
	return func() error {
		cancel()
		return <-result
	}
}

// watchIdleShare returns a function for the share of the processors' time that was unused since. A low share shows that they limit a rate.
func watchIdleShare() func() float64 {
	read := func() (idle, total float64) {
		text, _ := os.ReadFile("/proc/stat") // the nodes' CPU time fails without /proc
		line, _, _ := strings.Cut(string(text), "\n")
		const idleColumn, ioWaitColumn = 4, 5
		for column, field := range strings.Fields(line) {
			ticks, _ := strconv.ParseFloat(field, 64) // 0 for the label
			total += ticks
			if column == idleColumn || column == ioWaitColumn {
				idle += ticks
			}
		}
		return idle, total
	}
	idleBefore, totalBefore := read()
	return func() float64 {
		idle, total := read()
		return (idle - idleBefore) / max(total-totalBefore, 1)
	}
}
