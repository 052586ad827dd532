package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

const (
	// An observation ends once service has been steady for steadyPeriod, and at the latest after maxObservation. The latter allows for
	// the clients' request timeout of 30 s, and a connection timeout or a rebalance after it.
	steadyPeriod   = 6 * time.Second
	maxObservation = 50 * time.Second

	warmUpPeriod = 3 * time.Second
	setUpTimeout = 90 * time.Second
	// recoveryTimeout limits the wait for a healthy cluster after a fault. A cluster that needs longer is replaced.
	recoveryTimeout = 60 * time.Second
	// backlogTimeout limits the wait for the producer's pending records after a fault.
	backlogTimeout = 15 * time.Second
)

func (s settings) logFile(system, name string) string {
	return filepath.Join(s.resultsDir, system+"-logs", name+".log")
}

// measureAll measures the selected rows on the selected systems, and saves each result.
func (s settings) measureAll() error {
	saved, err := loadResults(s.resultsDir)
	if err != nil {
		return err
	}
	// An interrupted run must not leave older results in place of its own.
	for _, name := range s.systems {
		for _, r := range s.rows {
			delete(saved[name], r.name)
		}
	}
	if err := saved.save(s.resultsDir); err != nil {
		return err
	}
	n, err := newNetwork(s.dir)
	if err != nil {
		return err
	}
	for _, name := range s.systems {
		if err := s.measureSystem(name, n, saved); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (s settings) measureSystem(name string, n *network, saved results) error {
	sys, err := s.system(name)
	if err != nil {
		return err
	}
	clientLog := s.logFile(name, "clients")
	if err := errors.Join(os.RemoveAll(filepath.Dir(clientLog)), os.MkdirAll(filepath.Dir(clientLog), 0o755)); err != nil {
		return err
	}
	l, err := startLoad(s, clientLog)
	if err != nil {
		return err
	}
	defer l.process.Kill()
	var c *cluster
	reusable := false
	for _, r := range s.rows {
		if !reusable {
			log.Printf("%s: starting a cluster", name)
			if err := c.remove(); err != nil {
				return err
			}
			if c, err = startCluster(s, sys, n); err != nil {
				return err
			}
		}
		t := trial{row: r, cluster: c, load: l}
		res, err := t.run()
		if _, err := l.snapshot(); err != nil {
			return err
		}
		res.Version, res.Date = sys.version, time.Now().Format(time.DateOnly)
		if err != nil {
			res.Error = err.Error()
		}
		t.logf("%s", res)
		saved[name][r.name] = res
		if err := saved.save(s.resultsDir); err != nil {
			return err
		}
		reusable = err == nil && t.recovered
	}
	return c.remove()
}

// trial is one row on one system.
type trial struct {
	row     row
	cluster *cluster
	load    *load

	topic     string
	victim    host
	recovered bool // the cluster was healthy again after the fault
}

func (t *trial) logf(format string, args ...any) {
	log.Printf("%s %s: %s", t.cluster.system.name, t.row.name, fmt.Sprintf(format, args...))
}

// run measures the row. The clients keep running until the cluster has recovered, so that the check for lost records covers the recovery.
func (t *trial) run() (res result, err error) {
	if err := t.setUp(t.row.name); err != nil {
		t.logf("repeating the set-up: %v", err) // on a busy machine, a role may move without a fault
		if err := t.setUp(t.row.name + "-again"); err != nil {
			return res, errors.Join(fmt.Errorf("set up: %w", err), t.load.end())
		}
	}
	lost := map[record]bool{}
	t.logf("injecting the fault; the victim is node %d", t.victim)
	start := time.Now()
	f, err := t.row.inject(t.cluster, t.victim)
	if err == nil {
		res, err = t.observe(start)
	}
	if err == nil && f.verify != nil {
		if err = f.verify(); err != nil {
			err = fmt.Errorf("the fault is not in effect: %w", err)
		}
	}
	if err == nil && t.row.losesVictim && !res.Writes.Ongoing {
		err = t.findLost(lost)
	}
	if err := errors.Join(err, t.lift(f), t.load.end()); err != nil {
		return res, err
	}
	if err := t.findLost(lost); err != nil {
		return res, err
	}
	h, err := t.load.snapshot()
	res.Lost, res.Acknowledged = len(lost), len(h.acknowledged)
	return res, err
}

// setUp starts new clients on a new topic, and waits until they are served and the victim has all its roles.
func (t *trial) setUp(topic string) error {
	t.topic = topic
	// A power cut is to lose at most the data of its own row.
	if err := forEach(nodeHosts, func(id host) error { return t.cluster.nodes[id].disk.sync() }); err != nil {
		return err
	}
	var groups []string
	for i := range 50 {
		groups = append(groups, fmt.Sprintf("%s-%d", t.topic, i))
	}
	var group string
	var controller host
	err := retry(setUpTimeout, func() (err error) {
		if err := createTopic(nodeHosts[0], t.topic); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		if err := errors.Join(electPreferredLeaders(), checkLeaders(t.topic)); err != nil {
			return err
		}
		if controller, err = activeController(); err != nil {
			return err
		}
		t.victim = controller
		if t.row.standbyVictim {
			t.victim = nodesExcept(controller)[0]
		}
		group, err = groupCoordinatedBy(t.victim, groups...)
		return err
	})
	if err != nil {
		return err
	}
	if err := t.load.begin(t.topic, group); err != nil {
		return err
	}
	if err := retry(setUpTimeout, t.checkServed); err != nil {
		return err
	}
	if id, err := activeController(); err != nil || id != controller {
		return errors.Join(fmt.Errorf("node %d is no longer the active controller", controller), err)
	}
	_, err = groupCoordinatedBy(t.victim, group)
	return errors.Join(err, checkLeaders(t.topic))
}

func (t *trial) checkServed() error {
	h, err := t.load.snapshot()
	if err != nil {
		return err
	}
	if !h.steady(time.Now(), warmUpPeriod, baseMaxGap) {
		return errors.New("the clients have no steady service before the fault")
	}
	return forEach(nodeHosts, checkHealthy)
}

// observe waits until service is steady, or maxObservation has passed, and returns the outages since start.
func (t *trial) observe(start time.Time) (result, error) {
	// An injection can itself take long, as in a rolling restart.
	injected := time.Now()
	earliest := injected.Add(max(t.row.minObservation, steadyPeriod))
	latest := injected.Add(maxObservation)
	maxGap := t.row.maxGap()
	for {
		time.Sleep(recordInterval)
		now := time.Now()
		h, err := t.load.snapshot()
		if err != nil {
			return result{}, err
		}
		if now.After(latest) || now.After(earliest) && h.steady(now, steadyPeriod, maxGap) {
			writes, reads := h.outages(start, now, maxGap)
			gap := longestGap(h.writes[:], start, now)
			return result{Writes: writes, Reads: reads, ObservedSeconds: now.Sub(start).Seconds(), LongestWriteGapSeconds: gap.Seconds()}, nil
		}
	}
}

// lift ends the fault, and waits for the cluster to recover.
func (t *trial) lift(f fault) error {
	if f.undo != nil {
		f.undo()
	}
	t.cluster.network.impair(impairment{})
	if err := forEach(nodeHosts, t.cluster.start); err != nil {
		return err
	}
	err := t.cluster.awaitHealthy(recoveryTimeout)
	if err != nil {
		t.logf("the cluster has not recovered: %v", err)
	}
	t.recovered = err == nil
	if err := retry(backlogTimeout, t.checkWritable); err != nil {
		t.logf("after the fault: %v", err)
	}
	return nil
}

func (t *trial) checkWritable() error {
	h, err := t.load.snapshot()
	now := time.Now()
	if writes, _ := h.outages(now.Add(-2*baseMaxGap), now, baseMaxGap); err == nil && writes != (outage{}) {
		return errors.New("writes have not resumed")
	}
	return err
}

// findLost reads the whole topic, and adds the acknowledged records that it lacks to lost.
func (t *trial) findLost(lost map[record]bool) error {
	h, err := t.load.snapshot()
	if err != nil {
		return err
	}
	var found map[record]bool
	err = retry(recoveryTimeout, func() (err error) {
		found, err = readTopic(nodesExcept(t.victim)[0], t.topic)
		return err
	})
	if err != nil {
		return fmt.Errorf("check for lost records: %w", err)
	}
	for _, r := range h.acknowledged {
		if !found[r] {
			lost[r] = true
		}
	}
	return nil
}
