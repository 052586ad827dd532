package main

import (
	"errors"
	"io"
	"maps"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/exp/trace"
)

// cause is a reason for a request to wait. If several apply at one moment, the first one counts.
type cause int

const (
	collection cause = iota
	rotation
	writing
	locks
	syncs
	background
	scheduling
	processing
	idle
)

func (c cause) String() string {
	return [...]string{
		"garbage collection", "rotation and preallocation", "writes to the WAL", "locks", "syncs", "background work on the processors",
		"waiting for a thread", "processing, or preempted by the kernel", "no goroutine is runnable: timers, or waiting for a core",
	}[c]
}

type activity struct {
	interval
	cause  cause
	detail string
}

const module = "github.com/streambus/streambus/"

// servesRequests matches the functions with which the goroutines of the produce and replication paths begin.
var servesRequests = regexp.MustCompile(`^(broker[./]|peer\.|partition\.\(\*fetcher\)|log\.\(\*(writer|syncer)\))`)

type goroutine struct {
	state   trace.GoState
	since   int64
	reason  string
	stack   []string // the project's functions, the innermost first
	root    string
	locking bool // the stack is in a mutex
}

func (g *goroutine) in(function string) bool {
	return slices.ContainsFunc(g.stack, func(f string) bool { return strings.HasPrefix(f, function) })
}

func (g *goroutine) foreground() bool { return servesRequests.MatchString(g.root) }

// activity returns the cause that the goroutine's state stands for, if any. running has the goroutines that occupy the node's processors.
func (g *goroutine) activity(running map[trace.GoID]*goroutine, awaitsSyncs bool) (_ cause, detail string, ok bool) {
	if !g.foreground() {
		return 0, "", false
	}
	detail = strings.Join(g.stack[:min(len(g.stack), 3)], " < ")
	switch {
	case (g.state == trace.GoSyscall || g.state == trace.GoWaiting) && (g.in("log.(*writer).rotate") || g.in("log.preallocate")):
		return rotation, detail, true
	case g.state == trace.GoSyscall && g.in("log.(*writer)"):
		return writing, detail, true
	case g.state == trace.GoSyscall && g.in("log.(*syncer)"):
		return syncs, detail, awaitsSyncs
	case g.state == trace.GoSyscall:
		return processing, detail, true
	case g.state == trace.GoWaiting && strings.Contains(g.reason, "GC"):
		return collection, g.reason, true
	case g.state == trace.GoWaiting:
		return locks, detail, g.locking
	case g.state == trace.GoRunning:
		return processing, g.root, true
	case len(running) < runtime.GOMAXPROCS(0): // the node runs on this machine, so one of its processors was free
		return scheduling, "", g.state == trace.GoRunnable
	}
	for _, other := range running {
		if other.root == gcWorker {
			return collection, "mark worker", true
		}
	}
	for _, other := range running {
		if !other.foreground() {
			return background, other.root, true
		}
	}
	return scheduling, "", g.state == trace.GoRunnable
}

const gcWorker = "runtime.gcBgMarkWorker"

func (g *goroutine) setStack(stack trace.Stack) {
	g.stack = nil
	g.locking = false
	outermost := ""
	for frame := range stack.Frames() {
		outermost = frame.Func
		g.locking = g.locking || strings.HasPrefix(frame.Func, "sync.(*") && strings.HasSuffix(frame.Func, "Lock")
		if name, own := strings.CutPrefix(frame.Func, module); own {
			g.stack = append(g.stack, name)
		}
	}
	// The engine starts its goroutines through closures.
	for _, name := range slices.Backward(g.stack) {
		if !strings.HasPrefix(name, "log.(*Engine).") {
			outermost = name
			break
		}
	}
	if outermost != "" && !g.foreground() {
		g.root = outermost
	}
}

// activities reads one node's execution trace.
func activities(file string, awaitsSyncs bool) (found []activity, _ error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	reader, err := trace.NewReader(f)
	if err != nil {
		return nil, err
	}
	type rangeKey struct {
		name  string
		scope trace.ResourceID
	}
	var toWall int64
	all, running, ranges := map[trace.GoID]*goroutine{}, map[trace.GoID]*goroutine{}, map[rangeKey]int64{}
	occupied := map[trace.GoID]map[trace.GoID]*goroutine{} // what was running when a goroutine became runnable
	for {
		e, err := reader.ReadEvent()
		if errors.Is(err, io.EOF) {
			return found, nil
		}
		if err != nil {
			return nil, err
		}
		now := int64(e.Time()) + toWall
		switch e.Kind() {
		case trace.EventSync:
			if clock := e.Sync().ClockSnapshot; clock != nil {
				toWall = clock.Wall.UnixNano() - int64(clock.Trace)
			}
		case trace.EventRangeBegin:
			ranges[rangeKey{e.Range().Name, e.Range().Scope}] = now
		case trace.EventRangeEnd:
			name := e.Range().Name
			from, begun := ranges[rangeKey{name, e.Range().Scope}]
			assists := name == "GC mark assist" && all[e.Goroutine()] != nil && all[e.Goroutine()].foreground()
			if begun && (strings.HasPrefix(name, "stop-the-world") || assists) {
				found = append(found, activity{interval{from, now}, collection, name})
			}
		case trace.EventStateTransition:
			t := e.StateTransition()
			if t.Resource.Kind != trace.ResourceGoroutine {
				continue
			}
			id := t.Resource.Goroutine()
			g := all[id]
			if g == nil {
				g = &goroutine{since: now}
				all[id] = g
			}
			from, to := t.Goroutine()
			if from == to {
				continue
			}
			if c, detail, ok := g.activity(occupied[id], awaitsSyncs); ok {
				found = append(found, activity{interval{g.since, now}, c, detail})
			}
			g.state, g.since, g.reason = to, now, t.Reason
			g.setStack(t.Stack)
			delete(running, id)
			delete(occupied, id)
			switch to {
			case trace.GoRunning:
				running[id] = g
			case trace.GoRunnable:
				occupied[id] = maps.Clone(running)
			}
		}
	}
}
