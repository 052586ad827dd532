package main

// Everyday workloads of stock clients, on Kafka and on StreamBus under each flush policy. Each side gets a new cluster with one rack and
// one disk per node. They run one after the other, because a dozen idle nodes would disturb the latency of a small machine.

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// The sides of the comparison. All but the first are flush policies.
const (
	onKafka    = "kafka"
	onNever    = "never"
	onAdaptive = "adaptive"
	onAlways   = "always"
)

var everydaySides = []string{onKafka, onNever, onAdaptive, onAlways}

type everydayPlan struct {
	rows      string // regular expression
	sides     string // comma-separated
	python    string
	nodes     int
	nodeDirs  []string
	roundTrip time.Duration
}

func (e *everydayPlan) addFlags() {
	flag.StringVar(&e.rows, "everyday", "", "compare the flush policies with Kafka in the workloads that this regular expression finds")
	flag.StringVar(&e.sides, "sides", strings.Join(everydaySides, ","), "-everyday: what to measure; the others are taken from -results")
	flag.StringVar(&e.python, "python", "python3", "-everyday: a Python with confluent-kafka")
	flag.IntVar(&e.nodes, "racks", 3, "-everyday: the number of racks, nodes and replicas")
	flag.DurationVar(&e.roundTrip, "round-trip", 0, "-everyday: between racks")
	flag.Func("node-dir", "-everyday: a `directory` for one node, instead of -dir; repeatable", func(dir string) error {
		e.nodeDirs = append(e.nodeDirs, dir)
		return nil
	})
}

// choose checks the plan, and returns its workloads.
func (e everydayPlan) choose(p plan) ([]workload, error) {
	if e.nodes < 1 || p.pairs < 1 || len(e.nodeDirs) != e.nodes {
		return nil, errors.New("-racks and -pairs must be at least 1, and -node-dir must be given for each rack or for none")
	}
	for side := range strings.SplitSeq(e.sides, ",") {
		if !slices.Contains(everydaySides, side) {
			return nil, fmt.Errorf("unknown side %q (allowed: %s)", side, strings.Join(everydaySides, ", "))
		}
	}
	wanted, err := regexp.Compile(e.rows)
	if err != nil {
		return nil, err
	}
	var chosen []workload
	var names []string
	for _, w := range workloads {
		names = append(names, w.name())
		if wanted.MatchString(w.name()) {
			chosen = append(chosen, w)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("unknown workload %q (allowed: %s)", e.rows, strings.Join(names, ", "))
	}
	return chosen, nil
}

// everyday measures the plan's sides, and writes the table.
func (s settings) everyday(ctx context.Context, e everydayPlan, p plan) (err error) {
	if len(e.nodeDirs) == 0 {
		e.nodeDirs = slices.Repeat([]string{s.dir}, max(e.nodes, 0))
	}
	chosen, err := e.choose(p)
	if err != nil {
		return err
	}
	s.subjects = []string{"streambus"}
	if strings.Contains(e.sides, onKafka) {
		s.subjects = append(s.subjects, onKafka)
	}
	if err := s.provide(ctx); err != nil {
		return err
	}
	results, err := resumeEveryday(s.results, e.conditions(s, p))
	if err != nil {
		return err
	}
	results.SyncMillis, err = syncMillis(e.nodeDirs[0])
	if err != nil {
		return err
	}
	// Each link between racks sleeps in a system call, during which it keeps its processor.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.NumCPU() + e.nodes*e.nodes))
	u := &everydayRun{suite: suite{settings: s, plan: p, pool: map[string]*running{}}, everydayPlan: e, clients: map[library]*loadProcess{}}
	defer func() {
		for _, c := range u.clients {
			err = errors.Join(err, c.end())
		}
	}()
	for side := range strings.SplitSeq(e.sides, ",") {
		results.Sides[side], err = u.measureSide(ctx, side, chosen)
		if err != nil {
			return fmt.Errorf("%s: %w", side, err)
		}
		if err := results.save(s.results); err != nil {
			return err
		}
	}
	return s.write(func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s\n%s\n%s", results.method(), results.table(chosen), results.misses(chosen))
		return err
	})
}

func (e everydayPlan) conditions(s settings, p plan) string {
	text := fmt.Sprintf("%s with as many replicas and racks, and a round trip of %g ms between them. Medians of %s of %s; Kafka %s warms up for %s.\n%s",
		count(e.nodes, "node"), e.roundTrip.Seconds()*1e3, count(p.pairs, "round"), s.duration, kafkaVersion, time.Duration(e.nodes)*p.kafkaWarmUp, machine(e.nodeDirs[0], s.device))
	if o := s.overrides.String(); o != "" {
		text += " StreamBus ran with `" + o + "`."
	}
	return text
}

type everydayRun struct {
	suite
	everydayPlan
	clients map[library]*loadProcess // shared by all sides, so that the JVM is warm
	links   []io.Closer
}

func (u *everydayRun) measureSide(ctx context.Context, side string, chosen []workload) (_ sideResults, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*u.plan.rowTimeout)
	defer cancel()
	defer func() {
		err = errors.Join(err, u.end(side, err != nil))
		for _, l := range u.links {
			err = errors.Join(err, l.Close())
		}
		u.links = nil
	}()
	if err := u.startSide(ctx, side); err != nil {
		return nil, err
	}
	var warmUp time.Duration
	if side == onKafka {
		warmUp = time.Duration(u.nodes) * u.plan.kafkaWarmUp
	} else if len(u.clients) == 0 {
		warmUp = u.warmUp
	}
	u.warms = true
	for i, began := 0, time.Now(); time.Since(began) < warmUp; i++ {
		if _, err := u.workloadRounds(ctx, side, chosen[i%len(chosen)], 2); err != nil {
			return nil, fmt.Errorf("warm-up: %w", err)
		}
	}
	u.warms = false
	results := sideResults{}
	for _, w := range chosen {
		rounds, err := u.workloadRounds(ctx, side, w, 1+u.plan.pairs)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", w.name(), err)
		}
		fmt.Fprintln(u.log, side, w.name(), rounds)
		results[w.name()] = rounds[1:] // the first is a warm-up
	}
	return results, nil
}

// startSide starts a cluster. Kafka and StreamBus get the same server.properties.
func (u *everydayRun) startSide(ctx context.Context, side string) error {
	places, err := clusterPlaces(u.nodeDirs...)
	if err != nil {
		return err
	}
	extra := map[int]string{}
	for _, p := range places {
		extra[p.nodeID], err = u.rackProperties(p)
		if err != nil {
			for _, p := range places {
				err = errors.Join(err, os.RemoveAll(p.dir))
			}
			return err
		}
	}
	node := subject{
		prepare: func(_ context.Context, _ settings, p place) error { return writeProperties(p, extra[p.nodeID]) },
		command: func(s settings, p place) *exec.Cmd {
			return s.overrides.command(s.streambus, []string{
				"serve", "--config", properties(p), "--admin-listen", p.address(2), "--log-level", "warn", "--set", "log.flush.policy=" + side,
			})
		},
	}
	if side == onKafka {
		node = subject{command: kafkaCommand, prepare: func(ctx context.Context, s settings, p place) error {
			return formatKafka(extra[p.nodeID]+promptDeletion)(ctx, s, p)
		}}
	}
	u.pool[side], err = node.startClusterAt(ctx, u.settings, places)
	return err
}

// rackProperties puts a node in its own rack, and has the other brokers reach it through a link with the round-trip time.
func (u *everydayRun) rackProperties(p place) (string, error) {
	advertised := p.address(3)
	if u.roundTrip > 0 {
		l, err := listenAcrossRacks(advertised, u.roundTrip)
		if err != nil {
			return "", err
		}
		u.links = append(u.links, l)
		advertised = l.Addr().String()
	}
	return fmt.Sprintf(`listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s,REPLICATION://%[3]s
advertised.listeners=PLAINTEXT://%[1]s,REPLICATION://%[4]s
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,REPLICATION:PLAINTEXT
inter.broker.listener.name=REPLICATION
broker.rack=rack-%[5]d
offsets.topic.replication.factor=%[6]d
min.insync.replicas=%[7]d
`, p.address(0), p.address(1), p.address(3), advertised, p.nodeID, u.nodes, u.nodes/2+1), nil
}
