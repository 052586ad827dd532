package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/internal/testing/launcher"
	"github.com/streambus/streambus/test/bench/internal/child"
)

// subject is a broker with one set of settings.
type subject struct {
	title   string
	note    string
	prepare func(context.Context, settings, place) error // once, on the empty directory; may be nil
	command func(settings, place) *exec.Cmd
	started func(context.Context, place) error // once its port is open; may be nil
}

// place has the directory and the ports of one run of a broker.
type place struct {
	dir       string
	addresses []string // clients, cluster, admin, a second one for clients

	// In a cluster only.
	nodeID int
	voters string // controller.quorum.voters
}

func (p place) address(i int) string { return p.addresses[i] }

func (p place) logFile() string { return filepath.Join(p.dir, "log") }

// client connects to the broker of the place. The caller closes it.
func (p place) client(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options, kgo.SeedBrokers(p.address(0)))...)
}

// admin is client for the requests of operators.
func (p place) admin() (*kadm.Client, error) {
	return kadm.NewOptClient(kgo.SeedBrokers(p.address(0)))
}

var subjects = map[string]subject{
	"kafka": {
		title: "Apache Kafka " + kafkaVersion, note: "its defaults: acknowledges before anything is synced",
		prepare: formatKafka(""), command: kafkaCommand,
	},
	"kafka-sync": {
		title: "Apache Kafka " + kafkaVersion + ", synced", note: "log.flush.interval.messages=1: syncs before it acknowledges",
		prepare: formatKafka("log.flush.interval.messages=1\n"), command: kafkaCommand,
	},
	"streambus": {
		title: "StreamBus", note: "its defaults: log.flush.policy=always, syncs in groups before it acknowledges",
		command: streambusCommand(),
	},
	"streambus-never": {
		title: "StreamBus, not synced", note: "log.flush.policy=never: acknowledges before anything is synced",
		command: streambusCommand("--set", "log.flush.policy=never"),
	},
}

// measures are the other subjects of -targets, among them a Kafka that deletes the
// files of removed topics at once. By default it does so a minute later, which would disturb another round.
var measures = map[string]subject{
	"kafka-tidy": {
		title: "Apache Kafka " + kafkaVersion, command: kafkaCommand,
		prepare: formatKafka(promptDeletion),
	},
	stockKafka: {title: "Apache Kafka " + kafkaVersion, command: kafkaCommand, prepare: formatKafka(promptDeletion + promptRetention + "\n" + noJoinDelay)},
	stockSide:  {title: "StreamBus", command: streambusCommand("--set", noJoinDelay)},

	withSlowSyncs:  {title: "StreamBus with slow syncs", command: withSyncDelay(streambusCommand())},
	withACLs:       {title: "StreamBus with ACLs", command: authorizingCommand, started: addACLs},
	withBudget:     {title: "StreamBus with a memory budget", command: streambusCommand("--set", "log.flush.policy=never", "--set", fmt.Sprint("node.memory.bytes=", budgetBytes))},
	withSomeTraces: {title: "StreamBus with some traces", command: tracingCommand("0.01")},
	withAllTraces:  {title: "StreamBus with traces", command: tracingCommand("1")},
	ourSecure:      {title: "StreamBus with TLS and logins", command: secureStreamBus},
	theirSecure:    {title: "Apache Kafka " + kafkaVersion + " with TLS and logins", command: kafkaCommand, prepare: formatSecureKafka},
}

const (
	promptDeletion = "log.segment.delete.delay.ms=100\nlog.initial.task.delay.ms=500\n"
	// promptRetention replaces the default of five minutes.
	promptRetention = "log.retention.check.interval.ms=2000"
)

func subjectOf(name string) (subject, bool) {
	for _, known := range []map[string]subject{subjects, measures} {
		if found, ok := known[name]; ok {
			return found, true
		}
	}
	return subject{}, false
}

func subjectNames() []string {
	return []string{"kafka", "streambus-never", "kafka-sync", "streambus"}
}

func streambusCommand(extra ...string) func(settings, place) *exec.Cmd {
	return func(s settings, p place) *exec.Cmd {
		args := []string{
			"serve", "--data-dir", filepath.Join(p.dir, "data"), "--listen", p.address(0),
			"--cluster-listen", p.address(1), "--admin-listen", p.address(2), "--log-level", "warn",
		}
		if p.voters != "" {
			args = append(args, "--node-id", strconv.Itoa(p.nodeID), "--quorum", p.voters)
		}
		return s.overrides.command(s.streambus, append(args, extra...))
	}
}

// kafkaOptions are the JVM options of Kafka's start script.
var kafkaOptions = []string{
	"-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
	"-XX:+ExplicitGCInvokesConcurrent", "-Djava.awt.headless=true",
}

func kafkaCommand(s settings, p place) *exec.Cmd {
	args := append(slices.Clone(kafkaOptions), "-cp", filepath.Join(s.jars, "*"), "kafka.Kafka", properties(p))
	return exec.Command("java", args...)
}

func properties(p place) string { return filepath.Join(p.dir, "server.properties") }

// writeProperties writes a server.properties. Where extra names a property again, it holds.
func writeProperties(p place, extra string) error {
	quorum := "node.id=1\ncontroller.quorum.bootstrap.servers=" + p.address(1)
	if p.voters != "" {
		quorum = fmt.Sprintf("node.id=%d\ncontroller.quorum.voters=%s", p.nodeID, p.voters)
	}
	text := fmt.Sprintf(`process.roles=broker,controller
%[5]s
listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s
advertised.listeners=PLAINTEXT://%[1]s
controller.listener.names=CONTROLLER
log.dirs=%[3]s
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
%[4]s`, p.address(0), p.address(1), filepath.Join(p.dir, "data"), extra, quorum)
	return os.WriteFile(properties(p), []byte(text), 0o600)
}

// formatKafka writes the properties, and formats the directory.
func formatKafka(extra string, more ...string) func(context.Context, settings, place) error {
	return func(ctx context.Context, s settings, p place) error {
		if err := writeProperties(p, extra); err != nil {
			return err
		}
		var mode []string
		if p.voters == "" {
			mode = []string{"--standalone"}
		}
		args := []string{
			"-cp", filepath.Join(s.jars, "*"), "kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", properties(p),
		}
		out, err := exec.CommandContext(ctx, "java", slices.Concat(args, mode, more)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("format: %w\n%s", err, out)
		}
		return nil
	}
}

// running is a broker that start has started.
type running struct {
	removedAt time.Time // when a round last deleted its topic

	*launcher.Process // nil before the first start
	place             place
	secured           bench.Security
	peers             []*running // the other nodes of its cluster
}

func (s settings) start(ctx context.Context, name string) (*running, error) {
	s, name = s.forSide(name)
	name, isCluster := strings.CutSuffix(name, threeNodes)
	subject, ok := subjectOf(name)
	if !ok {
		return nil, fmt.Errorf("unknown subject %q", name)
	}
	if isCluster {
		return subject.startCluster(ctx, s, s.dir, s.dir, s.dir)
	}
	r, err := s.startNew(ctx, subject)
	if err == nil && isSecure(name) {
		r.secured = s.identity.client
	}
	return r, err
}

// startNew starts a subject in a new place.
func (s settings) startNew(ctx context.Context, subject subject) (*running, error) {
	p, err := newPlace(s.dir)
	if err != nil {
		return nil, err
	}
	return subject.startAt(ctx, s, p)
}

// startAt starts a subject in an empty place. After an error the place is gone.
func (subject subject) startAt(ctx context.Context, s settings, p place) (*running, error) {
	if subject.prepare != nil {
		if err := subject.prepare(ctx, s, p); err != nil {
			return nil, errors.Join(err, os.RemoveAll(p.dir))
		}
	}
	r := &running{place: p}
	if err := r.exec(ctx, subject.command(s, p)); err != nil {
		return nil, err
	}
	if subject.started != nil {
		if err := subject.started(ctx, p); err != nil {
			return nil, errors.Join(err, r.stop(true))
		}
	}
	return r, nil
}

// exec starts the broker's process with a new log, and waits until its port is open. After an error its place is gone.
func (r *running) exec(ctx context.Context, cmd *exec.Cmd) error {
	_ = os.Remove(r.place.logFile()) // missing at the first start
	var process *launcher.Process
	err := child.Start(cmd, syscall.SIGKILL, func() (err error) {
		process, err = launcher.Start(cmd, r.place.logFile())
		return err
	})
	if err != nil {
		return errors.Join(err, os.RemoveAll(r.place.dir))
	}
	r.Process = process
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err = r.Await(ctx, launcher.Listening(r.place.address(0)))
	if err != nil {
		return errors.Join(err, r.stop(r.Running())) // after an exit, the error has the log
	}
	return nil
}

func newPlace(parent string) (p place, err error) {
	p.addresses, err = launcher.FreeAddresses(4)
	if err != nil {
		return p, err
	}
	p.dir, err = os.MkdirTemp(parent, "streambus-compare-")
	return p, err
}

// startTimeout limits the start of a broker. On a busy machine a JVM may need minutes; a process that ends is noticed at once.
const startTimeout = 5 * time.Minute

// stop ends the broker and removes its data. If the run has failed, the error has the end of the broker's log.
func (r *running) stop(failed bool) error {
	var err error
	for _, peer := range r.peers {
		err = errors.Join(err, peer.stop(failed))
	}
	r.Kill() // its data is removed, so a controlled shutdown would only take time
	if log := r.LogTail(); failed && log != "" {
		err = errors.Join(err, fmt.Errorf("its log ends with:\n%s", log))
	}
	return errors.Join(err, os.RemoveAll(r.place.dir))
}
