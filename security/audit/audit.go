// Package audit records authentications, denials and changes in a file, one JSON object per line (docs/audit.md). Requests never wait for
// it: another goroutine writes, and events that can't be queued or written are counted as lost. broker makes the events; node opens the log.
// audit.go has the queue and the writer, limits.go bounds the output, and read.go reads the file for the admin API.
package audit

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// Event is one line of the file. Empty fields are left out.
type Event struct {
	Event     Kind   `json:"event"`
	Principal string `json:"principal,omitempty"`
	Host      string `json:"host,omitempty"`
	Listener  string `json:"listener,omitempty"`
	Client    string `json:"client,omitempty"` // client id
	API       string `json:"api,omitempty"`
	Operation string `json:"operation,omitempty"`
	Resource  string `json:"resource,omitempty"` // type and name
	Code      string `json:"code,omitempty"`     // Kafka's name of the error
	Reason    string `json:"reason,omitempty"`
	User      string `json:"user,omitempty"`   // the name that a failed authentication claimed
	Detail    string `json:"detail,omitempty"` // what changed
	Groups    string `json:"groups,omitempty"` // of the principal, separated by commas
}

// Kind is what happened.
type Kind string

// Kinds of events. Equal ones of the kinds Failed and Denied are written once in repeatTime, with their number.
const (
	LoggedIn  Kind = "login"
	Failed    Kind = "login.failed"
	Denied    Kind = "denied"
	Changed   Kind = "changed"
	Validated Kind = "validated" // a dry run
	Omitted   Kind = "omitted"   // counts events beyond the limits; Detail has their kind
)

const (
	repeatTime  = 10 * time.Second
	queueLength = 10_000
	maxRepeats  = 10_000 // different events that are counted at a time
)

// line is what is written for an event.
type line struct {
	Time string `json:"time"`
	Event
	Count int `json:"count,omitempty"` // how often, if more than once
	Lost  int `json:"lost,omitempty"`  // events before this one that could not be queued or written

	more []Event // of the same request, which takes one place in the queue
}

// Log is the open file. A nil Log takes events and does nothing.
type Log struct {
	e    env.Env
	name string
	log  *slog.Logger

	queue chan line
	ended chan struct{}

	mu      sync.Mutex
	closed  bool
	lost    int
	repeats map[Event]*repeated

	sources      map[source]int // limited lines in the current period
	sourcesUntil time.Time
}

type repeated struct {
	until time.Time
	count int // since the event was written
}

// Open opens the file, which is made if it is missing. Lines are added at its end. A file that was moved or removed is made anew, so that
// logrotate needs to tell nobody.
func Open(e env.Env, name string, logger *slog.Logger) (*Log, error) {
	l := &Log{e: e, name: name, log: logger, queue: make(chan line, queueLength), ended: make(chan struct{}), repeats: map[Event]*repeated{}}
	f, err := l.open()
	if err != nil {
		return nil, err
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	go l.write()
	return l, nil
}

func (l *Log) open() (env.File, error) {
	f, err := env.OpenUnshared(l.e.FS, l.name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = l.e.FS.Create(l.name)
	}
	return f, err
}

// Note has an event written. It never blocks.
func (l *Log) Note(e Event) { l.NoteRequest(&Budget{}, e) }

// NoteRequest is Note for the events of a request, which share a budget.
func (l *Log) NoteRequest(b *Budget, events ...Event) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	now := l.e.Clock.Now()
	crowded := len(l.queue) >= queueLength/2 // the other half is reserved for applied changes
	var admitted []Event
	for _, e := range events {
		e.truncate()
		b.denied = b.denied || e.Event == Denied
		switch {
		case b.applied(&e):
			admitted = append(admitted, e)
		case crowded:
			l.lost++
		case e.Event == LoggedIn || l.admitLocked(b, e, now):
			admitted = append(admitted, e)
		}
	}
	if len(admitted) > 0 {
		l.queueLocked(line{Event: admitted[0], more: admitted[1:]}, now)
	}
}

// countLocked starts to count an event. The count is written after repeatTime.
func (l *Log) countLocked(e Event, now time.Time, count int) {
	l.repeats[e] = &repeated{until: now.Add(repeatTime), count: count}
	if len(l.repeats) == 1 {
		l.e.Clock.AfterFunc(repeatTime, l.tellRepeats)
	}
}

// tellRepeats writes how often events were repeated whose time is over.
func (l *Log) tellRepeats() {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.e.Clock.Now()
	var next time.Time
	for e, r := range l.repeats {
		if r.until.After(now) {
			if next.IsZero() || r.until.Before(next) {
				next = r.until
			}
			continue
		}
		delete(l.repeats, e)
		if r.count > 0 && !l.closed {
			l.queueLocked(line{Event: e, Count: r.count}, now)
		}
	}
	if !next.IsZero() && !l.closed {
		l.e.Clock.AfterFunc(next.Sub(now), l.tellRepeats)
	}
}

func (l *Log) queueLocked(next line, now time.Time) {
	if next.Count > 0 && len(l.queue) >= queueLength/2 {
		l.lost += next.Count
		return
	}
	next.Time = now.UTC().Format(time.RFC3339Nano)
	next.Lost = l.lost
	select {
	case l.queue <- next:
		l.lost = 0
	default:
		l.lost += 1 + len(next.more)
	}
}

// write writes what is queued, until Close. It opens the file for each burst of events.
func (l *Log) write() {
	defer close(l.ended)
	unwritten := 0 // events since the last successful write
	for next := range l.queue {
		failing := unwritten > 0
		next.Lost += unwritten
		unwritten = 0
		var text []byte
		for {
			unwritten += next.Lost + max(next.Count, 1) + len(next.more)
			text = appendLine(text, next)
			for _, e := range next.more {
				text = appendLine(text, line{Time: next.Time, Event: e})
			}
			if len(l.queue) == 0 || len(text) >= 1<<20 {
				break
			}
			next = <-l.queue
		}
		if err := l.append(text); err == nil {
			unwritten = 0
		} else if !failing {
			l.log.Error("cannot write the audit log", "file", l.name, "error", err)
		}
	}
}

func appendLine(text []byte, l line) []byte {
	b, err := json.Marshal(l)
	if err != nil {
		return text // no type in it fails
	}
	return append(append(text, b...), '\n')
}

func (l *Log) append(text []byte) error {
	f, err := l.open()
	if err != nil {
		return err
	}
	end, err := f.Size()
	if last := []byte{0}; err == nil && end > 0 {
		if _, err := f.ReadAt(last, end-1); err == nil && last[0] != '\n' { // a crash or a full disk has torn the last line
			text = append([]byte{'\n'}, text...)
		}
	}
	if err == nil {
		_, err = f.WriteVAt([][]byte{text}, end)
	}
	return errors.Join(err, f.Close())
}

// Close writes what is queued, and the counts of repeated events.
func (l *Log) Close() {
	if l == nil {
		return
	}
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return
	}
	now := l.e.Clock.Now()
	for e, r := range l.repeats {
		if r.count > 0 {
			l.queueLocked(line{Event: e, Count: r.count}, now)
		}
	}
	l.closed = true
	close(l.queue)
	l.mu.Unlock()
	<-l.ended
}
