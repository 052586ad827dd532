package compat

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"
)

// The adapters of the command line.

// skipWarning is part of the line that the consumers print on standard error.
const skipWarning = "were deleted before they were read"

func deliveryCommand(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.SysProcAttr = dieWithParent()
	return cmd
}

// producerCommands return the arguments of the commands that produce lines of KEY:VALUE.
var producerCommands = map[string]func(bootstrap, topic string) []string{
	"produce": func(bootstrap, topic string) []string {
		return []string{"produce", topic, "-b", bootstrap, "--key-separator", ":"}
	},
	"console-producer": func(bootstrap, topic string) []string {
		return []string{
			"kafka-console-producer", "--bootstrap-server", bootstrap, "--topic", topic,
			"--reader-property", "parse.key=true", "--reader-property", "key.separator=:",
		}
	},
}

func recordLines(records []outgoingRecord) string {
	var lines strings.Builder
	for _, r := range records {
		fmt.Fprintf(&lines, "%s:%s\n", r.key, r.value)
	}
	return lines.String()
}

func produceByCommand(name string) func(context.Context, *produceCall) error {
	return func(ctx context.Context, r *produceCall) error {
		cmd := deliveryCommand(ctx, producerCommands[name](r.site.bootstrap(), r.topic)...)
		cmd.Stdin = strings.NewReader(recordLines(r.records))
		out, err := cmd.CombinedOutput()
		return r.acknowledgeByExit(err, string(out))
	}
}

// acknowledgeByExit takes exit code 0 as the acknowledgement of all records.
func (r *produceCall) acknowledgeByExit(result error, output string) error {
	if result != nil {
		return fmt.Errorf("%w: %.300s", result, strings.TrimSpace(output))
	}
	for i := range r.records {
		r.acknowledge(i, -1, -1)
	}
	return nil
}

func consumeByCommand(m *deliveryMember) error {
	args := []string{"consume", m.topic, "-b", m.site.bootstrap(), "--group", m.group, "--format", `Partition:%p\tOffset:%o\t%s\n`}
	if m.from == fromRecentTime {
		args = append(args, "--since", m.from)
	} else {
		args = append(args, "--offset", m.from)
	}
	if m.instanceID != "" { // or else the group waits 45 s after a crash
		args = append(args, "--instance-id", m.instanceID)
	}
	return consumeFromPipe(m, args)
}

func consumeByConsoleConsumer(m *deliveryMember) error {
	return consumeFromPipe(m, []string{
		"kafka-console-consumer", "--bootstrap-server", m.site.bootstrap(), "--topic", m.topic, "--group", m.group,
		"--formatter-property", "print.partition=true", "--formatter-property", "print.offset=true",
		"--command-property", "auto.offset.reset=" + m.from,
		"--command-property", fmt.Sprintf("session.timeout.ms=%d", deliveryTimeoutSeconds*1000),
	})
}

// consumeFromPipe runs a consumer until SIGTERM or SIGKILL. It reads the pipe to its end in either case, since that is confirmed.
func consumeFromPipe(m *deliveryMember, args []string) error {
	cmd := deliveryCommand(m.ctx, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() {
		select {
		case <-m.leaving:
			cmd.Process.Signal(syscall.SIGTERM)
		case <-m.ctx.Done():
		}
	}()
	for lines := bufio.NewReader(stdout); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			break
		}
		var partition int32
		var offset int64
		var value string
		if _, err := fmt.Sscanf(line, "Partition:%d\tOffset:%d\t%s", &partition, &offset, &value); err == nil {
			m.process(partition, offset, value)
		}
	}
	err = cmd.Wait()
	for line := range strings.Lines(stderr.String()) {
		if strings.Contains(line, skipWarning) {
			m.skipped(-1, 0, 0, strings.TrimSpace(line))
		}
	}
	if err == nil && !m.isLeaving() {
		err = io.EOF
	}
	if m.isLeaving() && cmd.ProcessState.ExitCode() == 128+int(syscall.SIGTERM) { // as Kafka's tool
		err = nil
	}
	if err != nil {
		return fmt.Errorf("%w: %s", err, bytes.TrimSpace(lastBytes(stderr.Bytes(), 300)))
	}
	return nil
}
