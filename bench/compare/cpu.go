package main

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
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

// idlePercent of a core is the most that an idle broker uses.
const idlePercent = 5

// cpuOf returns the CPU time that processes use for work, and for background jobs until they are idle for a period. That period does not
// count. If it is 0, neither do the jobs.
func cpuOf(ctx context.Context, pids []int, period time.Duration, work func() error) (time.Duration, error) {
	before, err := cpuTime(pids)
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := cpuTime(pids)
	for err == nil && period > 0 {
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-time.After(period):
		}
		var now time.Duration
		if now, err = cpuTime(pids); now-after <= period*time.Duration(len(pids))*idlePercent/100 {
			break
		}
		after = now
	}
	return after - before, err
}

// idlePeriod is cpuOf's period for a round. In a full run it is a second, the interval of StreamBus's background jobs.
func (p plan) idlePeriod(warmUp bool) time.Duration {
	if warmUp {
		return 0
	}
	return min(p.quiet, time.Second)
}
