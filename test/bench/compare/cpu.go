package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/streambus/streambus/admin/bench"
)

// cpuTime returns the CPU time of Linux processes. Their CPU clocks count nanoseconds, where /proc counts steps of 10 ms.
func cpuTime(pids []int) (sum time.Duration, err error) {
	for _, pid := range pids {
		var used unix.Timespec
		if err := unix.ClockGettime(^int32(pid)<<3|2, &used); err != nil { // the id that clock_getcpuclockid(3) returns
			return 0, fmt.Errorf("CPU time of process %d: %w", pid, err)
		}
		sum += time.Duration(used.Nano())
	}
	return sum, nil
}

// kernelThreads returns the CPU time of each kernel thread. It is empty where they are not visible, as in a container.
func kernelThreads() map[int]time.Duration {
	if name, _ := os.ReadFile("/proc/2/comm"); string(name) != "kthreadd\n" {
		return nil
	}
	children, _ := os.ReadFile("/proc/2/task/2/children")
	threads := map[int]time.Duration{}
	for child := range strings.FieldsSeq(string(children)) {
		pid, parseErr := strconv.Atoi(child)
		if used, err := cpuTime([]int{pid}); parseErr == nil && err == nil { // a thread may have exited
			threads[pid] = used
		}
	}
	return threads
}

// cpuScope tells the reader of a table what its CPU figures include.
func cpuScope() string {
	if len(kernelThreads()) == 0 {
		return "Kernel threads were not visible, so CPU omits most write-back, which favours a broker that does not sync."
	}
	return "CPU includes kernel threads and write-back."
}

// usage is the cost of some work.
type usage struct {
	broker, kernel time.Duration // CPU time
	elapsed        time.Duration
}

func (u usage) cpu() time.Duration { return u.broker + u.kernel }

func (u usage) microsPer(n int64) float64 { return u.cpu().Seconds() * 1e6 / float64(n) }

type cpuReading struct {
	at     time.Time
	broker time.Duration
	kernel map[int]time.Duration // by thread, because idle workers exit and would take their time out of a sum
	sync   time.Duration         // of the sync(2) before the reading; its caller does part of the write-back
}

// syncAndRead writes all dirty pages back, and then reads the CPU clocks.
func syncAndRead(pids []int) (cpuReading, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var from, to unix.Timespec
	fromErr := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &from)
	syscall.Sync()
	toErr := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &to)
	broker, err := cpuTime(pids)
	return cpuReading{time.Now(), broker, kernelThreads(), time.Duration(to.Nano() - from.Nano())}, errors.Join(fromErr, toErr, err)
}

func (r cpuReading) since(before cpuReading) usage {
	used := usage{broker: r.broker - before.broker, kernel: r.sync, elapsed: r.at.Sub(before.at)}
	for pid, total := range r.kernel {
		used.kernel += max(total-before.kernel[pid], 0)
	}
	return used
}

// idlePercent of a core is the most that an idle broker uses.
const idlePercent = 5

// usageOf measures work, its write-back, and background jobs until the processes are idle for a period. That period does not count. If it
// is 0, neither do the jobs.
func usageOf(ctx context.Context, pids []int, period time.Duration, work func() error) (usage, error) {
	last, err := syncAndRead(pids)
	if err != nil {
		return usage{}, err
	}
	total, err := timeOnly(work)
	for first := true; err == nil; first = false {
		var now cpuReading
		now, err = syncAndRead(pids)
		step := now.since(last)
		if err != nil || !first && step.broker <= step.elapsed*time.Duration(len(pids))*idlePercent/100 {
			break
		}
		total.broker += step.broker
		total.kernel += step.kernel
		if period == 0 {
			break
		}
		last = now
		err = pause(ctx, period)
	}
	return total, err
}

func timeOnly(work func() error) (usage, error) {
	began := time.Now()
	err := work()
	return usage{elapsed: time.Since(began)}, err
}

// idlePeriod is the period of usageOf for produce loads. In a full run it is a second, the interval of StreamBus's background jobs.
func (p plan) idlePeriod() time.Duration { return min(p.quiet, time.Second) }

// meter measures the phases of one round. The zero value is for setup and warm-up: it waits for nothing and reports no CPU time.
type meter struct {
	enabled    bool
	wholeLoads bool   // suite.load measures each load; otherwise the row chooses the phases
	profiles   string // path prefix; empty: no profiles
	log        io.Writer
}

// newMeter returns the meter of a round that counts.
func newMeter(s settings, r row, column int) meter {
	m := meter{enabled: true, wholeLoads: !r.metersItself, log: s.log}
	if s.perfDir != "" && column == ours {
		m.profiles = filepath.Join(s.perfDir, r.name)
	} else if s.perfDir != "" && strings.HasPrefix(r.sides[column], earlier) {
		m.profiles = filepath.Join(s.perfDir, r.name+"-before")
	}
	return m
}

// profileFile returns where -perf keeps the profile of a phase, or "".
func (m meter) profileFile(phase string) string {
	if m.profiles == "" {
		return ""
	}
	return m.profiles + "-" + phase + ".data"
}

// measure is usageOf with a log line, and a profile if -perf asks for one.
func (m meter) measure(ctx context.Context, phase string, pids []int, period time.Duration, work func() error) (used usage, err error) {
	if !m.enabled {
		return timeOnly(work)
	}
	measure := func() (err error) {
		used, err = usageOf(ctx, pids, period, work)
		return err
	}
	if file := m.profileFile(phase); file != "" {
		err = profile(ctx, file, pids, measure)
	} else {
		err = measure()
	}
	fmt.Fprintf(m.log, "  %s: %.2f s; CPU %.3f s in processes %v, %.3f s in kernel threads\n",
		phase, used.elapsed.Seconds(), used.broker.Seconds(), pids, used.kernel.Seconds())
	return used, err
}

// withKernelTime adds kernel threads and write-back to the CPU time that a load reports. A load may report only a part of its run, without
// setup and warm-up. That part gets the same share of the kernel's time as it has of the broker's.
func (m meter) withKernelTime(load loadFunc) loadFunc {
	return func(ctx context.Context, t bench.Target) (r *bench.Result, err error) {
		used, err := m.measure(ctx, "load", t.PIDs, 0, func() (err error) {
			r, err = load(ctx, t)
			return err
		})
		if err == nil && r.Broker != nil && used.broker > 0 {
			factor := float64(used.cpu()) / float64(used.broker)
			r.Broker.CPUSeconds *= factor
			r.Broker.MicrosPerRecord *= factor
		}
		return r, err
	}
}
