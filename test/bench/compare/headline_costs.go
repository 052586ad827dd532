package main

// The costs of a round of the headline, including the work that its records cause after the last acknowledgement.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/test/bench/internal/disk"
)

// The figures, by their titles. Bytes are per node and per byte of the records' values. CPU is that of all nodes.
const (
	kernelCPU    = "CPU per record in kernel threads, µs"
	compilerCPU  = "CPU per record in the JIT, not counted, µs"
	othersCPU    = "CPU of the idle systems, % of the machine"
	machineIdle  = "Unused CPU, % of the machine"
	producedRate = "Records/s until the last acknowledgement"
	diskWritten  = "Bytes written per byte"
	diskRead     = "Bytes read per byte"
	diskHeld     = "Disk space held per byte"
	logSize      = "Log size per byte"
	replicated   = "Bytes sent to each follower per byte"
	peakDiskUse  = "Highest disk use per byte"
	residentMB   = "Memory of a node, MB"
)

const (
	sortBacklogMetric = "streambus_log_sort_backlog_bytes"

	// sortIdleTime is when an idle StreamBus has begun to sort the WAL files that were too few for a step.
	sortIdleTime = 12 * time.Second
	// settlePeriod is how long nodes must use no CPU to count as idle.
	settlePeriod = 500 * time.Millisecond
)

// withCosts runs a producer on a new topic, and adds its costs to its figures. Its rate becomes the sustained one: the time to sort its
// backlog counts, and the volume must be able to transfer its bytes.
func (u *headlineRun) withCosts(ctx context.Context, y *system, load func() (values, error)) (values, error) {
	err := y.createTopic(ctx)
	if err != nil {
		return nil, err
	}
	before, err := y.counters(ctx)
	if err != nil {
		return nil, err
	}
	var highest footprint
	stop := every(ctx, 500*time.Millisecond, func() error { return highest.raise(y) })
	v, err := u.withCPU(ctx, y, "produce", settlePeriod, func() (values, error) {
		v, err := withIdleShare(load)
		if err != nil {
			return nil, err
		}
		sorting, writeBack, err := y.finish(ctx)
		v[producedRate] = v[recordsSec]
		v[recordsSec] = v[recordCount] / (v[recordCount]/v[producedRate] + sorting.Seconds())
		v[kernelCPU] = usage{kernel: writeBack}.microsPer(int64(v[recordCount]))
		return v, err
	})
	err = errors.Join(err, stop())
	if err != nil {
		return nil, err
	}
	err = y.addBytes(ctx, v, before)
	if err != nil {
		return nil, err
	}
	nodes := float64(len(y.dirs))
	v[peakDiskUse] = float64(highest.disk) / nodes / v[valueBytes]
	v[residentMB] = mb(highest.resident) / nodes
	if u.onCloudDisk() { // the page cache hides a backlog of write-back for longer than a round
		diskBytesPerRecord := (v[diskWritten] + v[diskRead]) * v[valueBytes] / v[recordCount]
		v[recordsSec] = min(v[recordsSec], disk.CloudBytesPerSecond/diskBytesPerRecord)
	}
	return v, nil
}

// byteCounters are the kernel's, so that they mean the same for all systems.
type byteCounters struct {
	disks    disk.Traffic
	received map[connection]int64 // from other nodes
}

func (y *system) counters(ctx context.Context) (byteCounters, error) {
	disks, diskErr := disk.TrafficOf(y.dirs)
	sockets, socketErr := listSockets(ctx)
	return byteCounters{disks, receivedBetween(sockets, y.node.pids())}, errors.Join(diskErr, socketErr)
}

// addBytes adds the bytes since a reading to a producer's figures, and checks that the topic has its records.
func (y *system) addBytes(ctx context.Context, v values, before byteCounters) error {
	after, countersErr := y.counters(ctx)
	records, stored, err := y.topicSize(ctx)
	if err != nil || countersErr != nil {
		return errors.Join(err, countersErr)
	}
	if records != v[recordCount]+stockPartitions {
		return fmt.Errorf("the topic has %.0f of %.0f records", records-stockPartitions, v[recordCount])
	}
	nodes, traffic := float64(len(y.dirs)), after.disks.Sub(before.disks)
	v[diskWritten] = float64(traffic.Written) / nodes / v[valueBytes]
	v[diskRead] = float64(traffic.Read) / nodes / v[valueBytes]
	v[logSize] = stored / v[valueBytes]
	for _, n := range y.node.nodes() {
		held, heldErr := diskBytes(n.place.dir)
		reserve, reserveErr := diskBytes(filepath.Join(n.place.dir, "data", "reserve"))
		err = errors.Join(err, heldErr, reserveErr)
		v[diskHeld] += float64(held-reserve) / nodes / v[valueBytes]
	}
	for c, n := range after.received {
		v[replicated] += float64(n-before.received[c]) / (nodes - 1) / v[valueBytes]
	}
	if nodes > 1 && v[replicated] < 0.98*v[logSize] {
		return fmt.Errorf("the open connections between the nodes carried %.0f%% of the log, so one was closed during the round", 100*v[replicated]/v[logSize])
	}
	return err
}

// withCPU adds the CPU time of a system's nodes and of the kernel to the figures of some work, which may have put its own write-back in
// kernelCPU. Kafka's JIT compilers do not count, because a broker that has run for days no longer needs them.
func (u *headlineRun) withCPU(ctx context.Context, y *system, phase string, idlePeriod time.Duration, work func() (values, error)) (v values, err error) {
	var others []int
	for _, other := range u.clusters {
		if other != y && other.node != nil {
			others = append(others, other.node.pids()...)
		}
	}
	began, compilerBefore := time.Now(), compilerTime(y.node.pids())
	othersBefore, beforeErr := cpuTime(others)
	used, err := u.meter.measure(ctx, phase, y.node.pids(), idlePeriod, func() (err error) {
		v, err = work()
		return err
	})
	othersAfter, afterErr := cpuTime(others)
	err = errors.Join(err, beforeErr, afterErr)
	if err != nil {
		return nil, err
	}
	compiling, records := compilerTime(y.node.pids())-compilerBefore, int64(v[recordCount])
	v[othersCPU] = 100 * (othersAfter - othersBefore).Seconds() / time.Since(began).Seconds() / float64(runtime.NumCPU())
	v[compilerCPU] = usage{broker: compiling}.microsPer(records)
	v[kernelCPU] += usage{kernel: used.kernel}.microsPer(records)
	v[cpuRecord] = usage{broker: used.broker - compiling}.microsPer(records) + v[kernelCPU]
	return v, nil
}

// finish waits for the sorting and the write-back that a load has left. It returns how long the sorting took, and the CPU time that this
// process spent on the write-back. It then also waits for the last few files, which StreamBus sorts only when producers have paused. Those
// count as costs, but not as time, because they would not delay the next load.
func (y *system) finish(ctx context.Context) (sorting, writeBack time.Duration, err error) {
	began := time.Now()
	err = y.awaitSorting(ctx)
	if err != nil {
		return 0, 0, err
	}
	sorting = time.Since(began)
	reading, err := syncAndRead(nil)
	if err == nil && y.name != onKafka {
		err = errors.Join(pause(ctx, max(sortIdleTime-time.Since(began), 0)), y.awaitSorting(ctx))
	}
	return sorting, reading.sync, err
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
			err = pause(ctx, 200*time.Millisecond) // each request costs the node CPU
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

// withIdleShare adds the share of the processors' time that was unused during a load. A low share shows that they limit its rate.
func withIdleShare(load func() (values, error)) (values, error) {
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
	v, err := load()
	if err != nil {
		return nil, err
	}
	idle, total := read()
	v[machineIdle] = 100 * (idle - idleBefore) / max(total-totalBefore, 1)
	return v, nil
}

// compilerTime returns the CPU time of the JIT compiler threads of some processes.
func compilerTime(pids []int) (total time.Duration) {
	for _, pid := range pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
		for _, thread := range threads {
			stat, _ := os.ReadFile(thread) // a thread may have exited
			total += compilerThreadTime(string(stat))
		}
	}
	return total
}

// compilerThreadTime parses a thread's stat file, and returns 0 unless the thread is a JIT compiler.
func compilerThreadTime(stat string) time.Duration {
	const userField, systemField, tick = 11, 12, 10 * time.Millisecond
	_, rest, _ := strings.Cut(stat, " CompilerThre) ") // the kernel truncates the name
	fields := strings.Fields(rest)
	if len(fields) <= systemField {
		return 0
	}
	var user, system int64
	_, _ = fmt.Sscan(fields[userField]+" "+fields[systemField], &user, &system)
	return time.Duration(user+system) * tick
}
