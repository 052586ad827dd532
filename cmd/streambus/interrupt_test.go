package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// Not parallel: the signal reaches every command that runs in this process.
func TestInterruptedFiniteJobsExitWithOne(t *testing.T) {
	address := broker(t, "", "group.initial.rebalance.delay.ms=0")
	must(t, "", "topic", "create", "empty", "-b", address)
	dir := t.TempDir()
	prints := func(text string, args ...string) func() bool {
		return func() bool {
			_, out, _ := call(t, "", append(args, "-b", address)...)
			return strings.Contains(out, text)
		}
	}
	hasRecords := func(topic string) func() bool {
		return prints("record", "consume", topic, "--offset=earliest", "--until-end", "--count=1", "--format=record")
	}
	for command, started := range map[string]func() bool{
		"bench produce --topic a --rate 100 --batch 1 --duration 1h -b " + address: hasRecords("a"),
		"bench sync-loop --rate 100 --duration 1h --dir " + dir: func() bool {
			files, _ := filepath.Glob(filepath.Join(dir, "*"))
			return len(files) > 0
		},
		"kafka-producer-perf-test --topic b --num-records 360000 --throughput 100 --record-size 1 --bootstrap-server " + address: hasRecords("b"),
		"kafka-consumer-perf-test --topic empty --group g --num-records 1 --timeout 3600000 --bootstrap-server " + address:       prints("Stable", "group", "list"),
	} {
		var code int
		var stderr string
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			code, _, stderr = call(t, "", strings.Fields(command)...)
		}()
		testwait.Until(t, "the start of "+command, func() bool {
			select {
			case <-ended:
				t.Fatalf("%s has ended with %d: %s", command, code, stderr)
			default:
			}
			return started()
		})
		if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		<-ended
		if code != exitFailed || !strings.Contains(strings.ToLower(stderr), "interrupted") {
			t.Errorf("%s: exit code %d: %s", command, code, stderr)
		}
	}
}
