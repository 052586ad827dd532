package compat

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// However a built-in consumer ends, it leaves its group, and commits no record that it has not written.
func TestConsumersLeaveTheirGroupOnEveryExit(t *testing.T) {
	parallel(t)
	notKafka(t)
	if signal.Ignored(syscall.SIGHUP) { // under nohup; a child inherits that only while no handler is installed
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	b := startBroker(t, "--set", "group.initial.rebalance.delay.ms=0")
	createTopic(t, b, "orders", 1)
	w := openWire(t, b.addr)
	const records = 3000 // far more than a pipe holds
	for range records / 100 {
		values := make([][]byte, 100)
		for i := range values {
			values[i] = bytes.Repeat([]byte("x"), 1000)
		}
		w.mustProduce(t, "orders", 0, recordBatch(values...))
	}
	for _, command := range []string{"kafka-console-consumer --from-beginning --topic orders --bootstrap-server", "consume orders --bootstrap"} {
		for _, exit := range []string{"closed-pipe", "hangup", "stalled-reader"} {
			group := strings.Fields(command)[0] + "-" + exit
			t.Run(group, func(t *testing.T) {
				written := consumeUntil(t, exit, records, append(strings.Fields(command), b.addr, "--group", group))
				described := request[*kmsg.DescribeGroupsResponse](t, w, 5, &kmsg.DescribeGroupsRequest{Groups: []string{group}}).Groups[0]
				if len(described.Members) > 0 {
					t.Errorf("the group is %s with %d members, want none", described.State, len(described.Members))
				}
				var committed int64
				for _, topic := range request[*kmsg.OffsetFetchResponse](t, w, 7, &kmsg.OffsetFetchRequest{Group: group}).Topics {
					committed = topic.Partitions[0].Offset
				}
				if committed > written || exit == "hangup" && committed != records {
					t.Errorf("committed offset %d after writing at most %d records", committed, written)
				}
			})
		}
	}
}

// consumeUntil runs a consumer, ends it in one way, and returns an upper bound of the records that it wrote.
func consumeUntil(t *testing.T, exit string, records int64, args []string) (written int64) {
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	cmd := exec.CommandContext(t.Context(), program, args...)
	var stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = writer, &stderr, dieWithParent()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	writer.Close()
	defer time.AfterFunc(waitTimeout, func() { cmd.Process.Kill() }).Stop()
	lines := bufio.NewReader(reader)
	for written == 0 || exit == "hangup" && written < records {
		if _, err := lines.ReadString('\n'); err != nil {
			t.Fatalf("the output ended after %d records: %v", written, err)
		}
		written++
	}
	switch exit {
	case "closed-pipe":
		reader.Close()
		written += 100 // a pipe holds 64 KiB
	case "hangup":
		cmd.Process.Signal(syscall.SIGHUP)
	default:
		cmd.Process.Signal(syscall.SIGTERM)
	}
	cmd.Wait()
	if !cmd.ProcessState.Exited() {
		t.Fatalf("the consumer did not exit by itself: %v\n%s", cmd.ProcessState, stderr.Bytes())
	}
	rest, _ := io.ReadAll(lines) // fails after closed-pipe
	return written + int64(bytes.Count(rest, []byte("\n")))
}
