package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/bench/internal/kafkajars"
)

const (
	streambusName = "streambus"
	kafkaName     = "kafka"
)

// A pass takes about a minute instead of days, so the periodic checks run more often. All other properties have their defaults.
const (
	properties = `node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s
controller.listener.names=CONTROLLER
controller.quorum.voters=1@%[2]s
log.dirs=%[3]s
log.retention.check.interval.ms=500
`
	kafkaProperties = `log.segment.delete.delay.ms=100
log.initial.task.delay.ms=1000
`
)

// broker is a running single node.
type broker struct {
	address string
	metrics string // URL; empty for Kafka
	cmd     *exec.Cmd
}

func freeAddresses(n int) (addresses []string, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		addresses = append(addresses, l.Addr().String())
	}
	return addresses, nil
}

func (s settings) startBroker(ctx context.Context, system, dir, logDir string) (*broker, error) {
	addresses, err := freeAddresses(3)
	if err != nil {
		return nil, err
	}
	b := &broker{address: addresses[0]}
	config := filepath.Join(dir, "server.properties")
	text := fmt.Sprintf(properties, b.address, addresses[1], logDir)
	if system == kafkaName {
		text += kafkaProperties
	}
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return nil, err
	}
	args := []string{s.streambus, "serve", "--config", config, "--admin-listen", addresses[2], "--log-level", "warn"}
	if system == kafkaName {
		args, err = s.formatKafka(ctx, config)
	} else {
		b.metrics = "http://" + addresses[2] + "/metrics"
	}
	if err != nil {
		return nil, err
	}
	b.cmd = exec.Command(args[0], args[1:]...)
	b.cmd.Stdout = os.Stderr
	b.cmd.Stderr = os.Stderr
	return b, b.cmd.Start()
}

// formatKafka returns the broker's command line.
func (s settings) formatKafka(ctx context.Context, config string) ([]string, error) {
	if err := kafkajars.Fetch(ctx, s.jars, os.Stderr); err != nil {
		return nil, err
	}
	java := []string{"java", "-Xmx1g", "-XX:+UseParallelGC", "-Dlog4j2.level=ERROR", "-cp", filepath.Join(s.jars, "*")}
	format := []string{"kafka.tools.StorageTool", "format", "--cluster-id", "MkU3OEVBNTcwNTJENDM2Qg", "--config", config}
	_, err := output(slices.Concat(java, format)...)
	return append(java, "kafka.Kafka", config), err
}

func (b *broker) kill() {
	_ = b.cmd.Process.Kill() // fails only if the process has exited
	_ = b.cmd.Wait()
}

// walCounts are StreamBus's syncs, its WAL files, and those of them that were recycled.
type walCounts struct{ syncs, files, recycled float64 }

// walCounts returns zeros for Kafka, which acknowledges records without a sync.
func (b *broker) walCounts() (c walCounts, err error) {
	if b.metrics == "" {
		return c, nil
	}
	resp, err := http.Get(b.metrics)
	if err != nil {
		return c, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return c, err
	}
	for name, value := range map[string]*float64{"syncs": &c.syncs, "sealed_files": &c.files, "recycled_files": &c.recycled} {
		_, rest, _ := strings.Cut(string(text), "\nstreambus_log_"+name+"_total ")
		if _, err := fmt.Sscan(rest, value); err != nil {
			return c, fmt.Errorf("metric streambus_log_%s_total: %w", name, err)
		}
	}
	return c, nil
}
