package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/testing/launcher"
	"github.com/streambus/streambus/test/bench/internal/kafkajars"
)

const (
	streambusName = "streambus"
	kafkaName     = "kafka"

	leaderID   = 1 // the node that is measured, which is also the controller
	followerID = 2
)

// A pass takes about a minute instead of days, so the periodic checks run more often. All other properties have their defaults.
const (
	properties = `node.id=%d
process.roles=%s
listeners=%s
controller.listener.names=CONTROLLER
controller.quorum.voters=1@%s
log.dirs=%s
log.retention.check.interval.ms=500
`
	kafkaProperties = `log.segment.delete.delay.ms=100
log.initial.task.delay.ms=1000
`
)

// broker is one node.
type broker struct {
	id                  int32
	address, controller string
	metricsURL          string // empty for Kafka
	args                []string
	process             *launcher.Process
	admin               *kadm.Client
}

// startBroker starts a node that joins the leader's cluster or, if leader is nil, has its own.
func (s settings) startBroker(ctx context.Context, system, dir, logDir string, leader *broker) (*broker, error) {
	addresses, err := launcher.FreeAddresses(3)
	if err != nil {
		return nil, err
	}
	b := &broker{id: leaderID, address: addresses[0], controller: addresses[1]}
	roles := "broker,controller"
	listeners := "PLAINTEXT://" + b.address
	if leader == nil || system == streambusName {
		listeners += ",CONTROLLER://" + addresses[1]
	}
	if leader != nil {
		b.id = followerID
		b.controller = leader.controller
		roles = "broker"
	}
	text := fmt.Sprintf(properties, b.id, roles, listeners, b.controller, logDir)
	if system == kafkaName {
		text += kafkaProperties
	} else {
		text += strings.Join(s.overrides, "\n")
	}
	config := filepath.Join(dir, fmt.Sprint(b.id, ".properties"))
	err = os.WriteFile(config, []byte(text), 0o600)
	if err != nil {
		return nil, err
	}
	if system == kafkaName {
		b.args, err = s.formatKafka(ctx, config, b.id)
	} else {
		b.args = []string{s.streambus, "serve", "--config", config, "--admin-listen", addresses[2], "--log-level", "error"}
		b.metricsURL = "http://" + addresses[2] + "/metrics"
	}
	if err != nil {
		return nil, err
	}
	return b, b.start(ctx)
}

// start runs the process, and waits until it is unfenced and all partitions have a leader.
func (b *broker) start(ctx context.Context, flags ...string) error {
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(b.address), kgo.MetadataMinAge(pollInterval/2), kgo.RequestTimeoutOverhead(time.Minute))
	if err != nil {
		return err
	}
	admin.SetTimeoutMillis(int32(waitTimeout.Milliseconds()))
	cmd := exec.Command(b.args[0], slices.Concat(b.args[1:], flags)...)
	cmd.Stdout = os.Stderr
	cmd.Stderr = os.Stderr
	b.process, err = launcher.Start(cmd, os.DevNull)
	if err != nil {
		admin.Close()
		return err
	}
	b.admin = admin
	err = b.awaitLeaders(ctx)
	if err != nil {
		b.kill()
	}
	return err
}

// awaitLeaders waits for the partitions of the topics, or of all topics if none is given.
func (b *broker) awaitLeaders(ctx context.Context, topics ...string) error {
	return retry(ctx, func() error {
		brokers, err := b.admin.ListBrokers(ctx)
		if err != nil || !slices.Contains(brokers.NodeIDs(), b.id) {
			return errors.Join(fmt.Errorf("broker %d has not started", b.id), err)
		}
		ends, err := b.admin.ListEndOffsets(ctx, topics...)
		return errors.Join(err, ends.Error())
	})
}

// dropCaches restarts StreamBus, which keeps records in its own memory, without the scrubber, whose reads would count. Kafka only uses
// the page cache.
func (b *broker) dropCaches(ctx context.Context) error {
	if b.metricsURL == "" {
		return nil
	}
	b.admin.Close()
	err := b.process.Stop(ctx, syscall.SIGTERM)
	if err == nil {
		err = b.process.Wait()
	}
	if err != nil {
		return fmt.Errorf("stop the broker: %w", err)
	}
	return b.start(ctx, "--set", "log.scrub.bytes.per.second=0")
}

// formatKafka returns the broker's command line.
func (s settings) formatKafka(ctx context.Context, config string, id int32) ([]string, error) {
	if err := kafkajars.Fetch(ctx, s.jars, os.Stderr); err != nil {
		return nil, err
	}
	level := "ERROR"
	if id == followerID {
		level = "FATAL" // it logs an error for each replica that it gets
	}
	java := []string{"java", "-Xmx1g", "-XX:+UseParallelGC", "-Dlog4j2.level=" + level, "-cp", filepath.Join(s.jars, "*")}
	format := []string{"kafka.tools.StorageTool", "format", "--cluster-id", "MkU3OEVBNTcwNTJENDM2Qg", "--config", config}
	_, err := output(slices.Concat(java, format)...)
	return append(java, "kafka.Kafka", config), err
}

func (b *broker) kill() {
	b.admin.Close()
	b.process.Kill()
}

// size returns the bytes that the topics retain, or all topics if none is given.
func (b *broker) size(ctx context.Context, topics ...string) (bytes int64, err error) {
	dirs, err := b.admin.DescribeBrokerLogDirs(ctx, b.id, nil)
	dirs.EachPartition(func(p kadm.DescribedLogDirPartition) {
		if len(topics) == 0 || slices.Contains(topics, p.Topic) {
			bytes += p.Size
		}
	})
	return bytes, errors.Join(err, dirs.Error())
}
