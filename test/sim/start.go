package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// The start of a broker, in the order of package node (Node.register and brokerSession). Each step is an event of its own, so that a crash
// between any two leaves the disk and the metadata as it would on a real node.

// startStep is a point in the start of a broker at which it can crash.
type startStep uint8

const (
	stepOpening        startStep = iota // the log is being recovered
	stepOpened                          // it waits for the metadata
	stepMetadataLoaded                  // it has read its previous run, and has not registered
	stepIncarnationStored
	stepRegistering // the request is on its way, and may still be committed
	stepRegistered  // the controller has the new broker epoch, the directory has the old one
	stepEpochStored
	stepApplied // the partitions are open, and may have reported their logs
	stepUnfencing
	stepServing
	startSteps
)

func (s startStep) String() string {
	return [startSteps]string{
		"opening", "opened", "metadata loaded", "incarnation stored", "registering", "registered", "epoch stored",
		"metadata applied", "unfencing", "serving",
	}[s]
}

// startCrash ends a process when its start reaches a step.
type startCrash struct {
	step  startStep
	power bool
	final bool // the node stays down until the outage ends
}

func randomStartCrash(d interface{ below(int) int }) startCrash {
	return startCrash{step: startStep(d.below(int(startSteps))), power: d.below(2) == 0}
}

func (c startCrash) String() string {
	return fmt.Sprintf("{%s, power %v, final %v}", c.step, c.power, c.final)
}

// survives reports whether the process gets past a step. If it does not, the node starts again after a while.
func (l *process) survives(step startStep) bool {
	n := l.n
	if len(n.startCrashes) == 0 || n.startCrashes[0].step != step {
		return true
	}
	crash := n.startCrashes[0]
	n.startCrashes = n.startCrashes[1:]
	l.s.note("fault", "node %d crashes during its start: %s", n.id, step)
	l.s.check.crashed(crash.power)
	n.kill(crash.power)
	n.lost = crash.final
	l.s.later(dice{l.s, streamCrash, n.id}.latency(20*time.Millisecond, 5*time.Second), "restart", n.start)
	return false
}

// step continues the start after a delay, unless the process crashes there.
func (l *process) step(step startStep, delay time.Duration, next func()) {
	l.s.after(delay, &event{owner: l.n, process: l, what: step.String(), do: func() {
		if l.survives(step) {
			next()
		}
	}})
}

// awaitMetadata closes loaded when the process has the committed metadata, like quorum.WaitReady.
func (l *process) awaitMetadata(loaded chan<- struct{}) {
	l.opened = true
	if l.fed == 0 {
		l.waitFed = append(l.waitFed, indexWait{1, func() { l.awaitMetadata(loaded) }})
		return
	}
	l.s.after(0, &event{owner: l.n, process: l, what: "metadata", do: func() { close(loaded) }})
}

func (l *process) noteIfNotStored(err error) {
	if err != nil {
		l.s.note(l.n.name(), "cannot store the broker epoch: %v", err)
	}
}

// previousRun reads the directories' notes. current is set if they prove that no directory is an older copy.
func (l *process) previousRun() (run controller.PreviousRun, current bool) {
	latest, registered := l.newest().Broker(l.n.id)
	run.CleanShutdown = true
	for _, d := range l.dirs {
		if registered && !slices.Contains(latest.Directories, d.Directory.ID()) {
			run.CleanShutdown = false
			continue
		}
		if registered {
			l.noteIfNotStored(d.epochNotes().CompleteRegistration(latest.Epoch, latest.Incarnation))
		}
		epoch, clean := d.epochNotes().Epoch()
		run.CleanShutdown = run.CleanShutdown && clean && (run.Epoch == 0 || run.Epoch == epoch)
		if epoch > 0 && (run.Epoch == 0 || epoch < run.Epoch) {
			run.Epoch = epoch
		}
	}
	return run, run.CleanShutdown && registered && run.Epoch == latest.Epoch
}

func (l *process) register(previous controller.PreviousRun) {
	c := controller.RegisterBroker{
		ID: l.n.id, Clean: true, Incarnation: [16]byte{byte(l.n.id), byte(l.no), 1, 15: byte(l.no)}, Features: l.features(),
		Listeners: []controller.Listener{{Name: "CLIENT", Protocol: "PLAINTEXT", Host: l.n.name(), Port: 9092}},
	}
	if latest, registered := l.newest().Broker(l.n.id); registered && previous.Epoch == latest.Epoch {
		for _, d := range l.dirs {
			c.Incarnation = d.epochNotes().ContinueLineage(c.Incarnation, latest.Epoch, latest.Incarnation)
		}
	}
	var dirs []*log.Directory
	for _, d := range l.dirs {
		dirs = append(dirs, d.Directory)
		c.Directories = append(c.Directories, d.Directory.ID())
		c.Clean = c.Clean && !d.epochNotes().MayHaveLostWrites()
		l.noteIfNotStored(d.epochNotes().StoreIncarnation(c.Incarnation))
	}
	if !l.older {
		c.Previous = &previous
	}
	if l.s.plan.policy == adaptive {
		c.Rack = new(l.n.name())
	}
	switch {
	case l.n.lostDirectory:
		c.Clean = false
	case c.Clean:
		c.Killed = !l.older && previous.Epoch > 0 && !previous.CleanShutdown
	case l.older:
		c.Clean = partition.Flushes(l.s.plan.config, l.newest(), l.n.id)
	default:
		topics, listed := partition.UnflushedBeforeCrash(l.s.plan.config, l.newest(), l.n.id, dirs...)
		c.Clean, c.Unflushed, c.AllUnflushed = true, topics, !listed
	}
	l.step(stepIncarnationStored, 0, func() { l.sendRegistration(c) })
}

func (l *process) sendRegistration(c controller.RegisterBroker) {
	l.submit(c, func(v any, err error) {
		if l.s.plan.growth && errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration) { // a new disk waits for the old one's session
			l.step(stepIncarnationStored, heartbeatTime, func() { l.sendRegistration(c) })
			return
		}
		if err != nil {
			l.s.check.fail("%s can't register: %v", l.n.name(), err)
			return
		}
		l.step(stepRegistered, 0, func() {
			l.epoch = v.(controller.RegisterBrokerResult).Epoch
			for _, d := range l.dirs {
				l.noteIfNotStored(d.epochNotes().StoreEpoch(l.epoch, false))
			}
			l.step(stepEpochStored, 0, l.watch)
		})
	})
	l.step(stepRegistering, 0, func() {})
}

// processNumber returns the number of the process that made a registration.
func processNumber(b *controller.Broker) int { return int(b.Incarnation[1]) }

// watch lets the partition manager and the coordinators follow the metadata.
func (l *process) watch() {
	l.queueMu.Lock()
	l.watching = true
	l.queueMu.Unlock()
	select {
	case l.imagesCame <- struct{}{}:
	default:
	}
	l.whenSeen(l.fed, func() { l.step(stepApplied, 0, l.unfence) })
}

func (l *process) unfence() {
	if l.n.lostDirectory {
		go func() { // Whole waits for an Apply, which may be waiting for the simulated disk
			if l.manager.Whole() {
				l.s.after(0, &event{owner: l.n, process: l, what: "replicas exist", do: func() { l.n.lostDirectory = false }})
			}
		}()
	}
	l.submit(controller.UnfenceBroker{ID: l.n.id, Epoch: l.epoch}, func(_ any, err error) {
		l.s.note(l.n.name(), "serves, epoch %d: %v", l.epoch, err)
		l.serving = true
		l.step(stepServing, 0, l.beat)
	})
	l.step(stepUnfencing, 0, func() {})
}

// beat sends heartbeats for as long as the process lives. Each is retried for the length of a session.
func (l *process) beat() {
	deadline := l.s.now() + l.s.plan.session()
	l.try(controller.BrokerHeartbeat{ID: l.n.id, Epoch: l.epoch}, 0, func() bool { return l.s.now() >= deadline }, func(any, error) {})
	l.s.after(l.clock.wait(heartbeatTime), &event{owner: l.n, process: l, what: "heartbeat", do: l.beat})
}
