package main

// What precedes the rounds of the headline, so that no system pays for being first or new.

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// maxCompilerShare is the part of one processor that the JIT compilers of warm JVMs use together.
const maxCompilerShare = 0.05

// warmUpSystem repeats a short pass of all loads until Kafka and the client have stopped compiling. StreamBus needs one, after which it
// has WAL files to reuse.
func (u *headlineRun) warmUpSystem(ctx context.Context, y *system) error {
	client, err := u.stockClient(ctx)
	if err != nil {
		return err
	}
	pids := append(y.node.pids(), client.cmd.Process.Pid)
	for began := time.Now(); ; {
		err = y.replaceTopic(ctx, stockPartitions, false)
		if err != nil {
			return err
		}
		before := compilerTime(pids)
		pass, err := timeOnly(func() error { return u.warmUpPass(ctx, y) })
		if err != nil {
			return fmt.Errorf("warm-up: %w", err)
		}
		share := (compilerTime(pids) - before).Seconds() / pass.elapsed.Seconds()
		u.logf("warming up %s: the JIT compilers used %.0f%% of a processor", y.name, 100*share)
		if share <= maxCompilerShare || time.Since(began) >= u.maxWarmUp {
			return nil
		}
	}
}

// warmUpPass has the waiting producer too, because a JVM compiles a method after a number of calls, and that load has the most requests.
func (u *headlineRun) warmUpPass(ctx context.Context, y *system) error {
	_, err := u.produce(ctx, y, stockWait, u.warmUp/2, "linger.ms=0")
	if err == nil {
		_, err = u.produce(ctx, y, stockStream, u.warmUp, maxStreamBytes(u.streamBytes))
	}
	if err == nil {
		_, err = u.produce(ctx, y, stockLagging, u.warmUp/5)
	}
	if err == nil {
		_, err = u.runStock(ctx, stockConsume, y.target(), 0)
	}
	return err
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
