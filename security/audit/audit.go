// Package audit writes who logged in, who was refused what, and who changed what: a JSON object a line, in a file of its own. A node that is
// flooded with refusals stays fast: writing is another goroutine's, equal refusals are counted instead of repeated, and what the queue
// can't hold is counted as lost. broker makes the events; node opens the log. read.go reads it for the admin API.
package audit

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/env"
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
}

// Kind is what happened.
type Kind string

// Kinds of events. Equal ones of the kinds Failed and Denied are written once in repeatTime, with their number.
const (
	LoggedIn Kind = "login"
	Failed   Kind = "login.failed"
	Denied   Kind = "denied"
	Changed  Kind = "changed"
)

const (
	repeatTime  = 10 * time.Second
	queueLength = 10_000
	mostRepeats = 10_000 // different events that are counted at a time
)

// line is what is written for an event.
type line struct {
	Time string `json:"time"`
	Event
	Count int `json:"count,omitempty"` // how often, if more than once
	Lost  int `json:"lost,omitempty"`  // events before this one that the queue could not hold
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
	f, err := l.e.FS.OpenReadWrite(l.name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = l.e.FS.Create(l.name)
	}
	return f, err
}

// Note has an event written. It never blocks.
func (l *Log) Note(e Event) {
	if l == nil {
		return
	}
	now := l.e.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || (e.Event == Denied || e.Event == Failed) && l.repeatsLocked(e, now) {
		return
	}
	l.queueLocked(e, now, 0)
}

// repeatsLocked tells whether an equal event was written a moment ago, and counts it then.
func (l *Log) repeatsLocked(e Event, now time.Time) bool {
	if r := l.repeats[e]; r != nil {
		r.count++
		return true
	}
	if len(l.repeats) < mostRepeats {
		l.repeats[e] = &repeated{until: now.Add(repeatTime)}
		if len(l.repeats) == 1 {
			l.e.Clock.AfterFunc(repeatTime, l.tellRepeats)
		}
	}
	return false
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
			l.queueLocked(e, now, r.count)
		}
	}
	if !next.IsZero() && !l.closed {
		l.e.Clock.AfterFunc(next.Sub(now), l.tellRepeats)
	}
}

func (l *Log) queueLocked(e Event, now time.Time, count int) {
	select {
	case l.queue <- line{Time: now.UTC().Format(time.RFC3339Nano), Event: e, Count: count, Lost: l.lost}:
		l.lost = 0
	default:
		l.lost++
	}
}

// write writes what is queued, until Close. It opens the file for each burst of events.
func (l *Log) write() {
	defer close(l.ended)
	var failing bool
	for first := range l.queue {
		text := appendLine(nil, first)
		for more := true; more && len(text) < 1<<20; {
			select {
			case next, ok := <-l.queue:
				if more = ok; ok {
					text = appendLine(text, next)
				}
			default:
				more = false
			}
		}
		err := l.append(text)
		if err != nil && !failing {
			l.log.Error("the audit log can't be written", "file", l.name, "error", err)
		}
		failing = err != nil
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
			l.queueLocked(e, now, r.count)
		}
	}
	l.closed = true
	close(l.queue)
	l.mu.Unlock()
	<-l.ended
}
