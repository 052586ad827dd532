package audit

import (
	"encoding/json"
	"log/slog"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
)

func open(t *testing.T, e env.Env) *Log {
	t.Helper()
	l, err := Open(e, "audit.log", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// lines reads the file.
func lines(t *testing.T, e env.Env, name string) (out []line) {
	t.Helper()
	text, err := e.FS.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range strings.Split(strings.TrimSuffix(string(text), "\n"), "\n") {
		var l line
		if err := json.Unmarshal([]byte(s), &l); err != nil {
			t.Fatalf("%q: %v", s, err)
		}
		out = append(out, l)
	}
	return out
}

func TestEqualRefusalsAreOneLineWithTheirNumber(t *testing.T) {
	e := env.System()
	e.FS = env.NewMem()
	l := open(t, e)
	denied := Event{Event: Denied, Principal: "User:eve", Resource: "Topic:a\"\nb"}
	l.Note(Event{Event: LoggedIn, Principal: "User:eve"})
	for range 5 {
		l.Note(denied)
	}
	l.Note(Event{Event: Denied, Principal: "User:mallory"})
	l.Close()
	got := lines(t, e, "audit.log")
	if len(got) != 4 || got[1].Event != denied || got[1].Count != 0 || got[3].Event != denied || got[3].Count != 4 {
		t.Errorf("%+v", got)
	}

	if err := e.FS.Rename("audit.log", "audit.log.1"); err != nil { // as logrotate does
		t.Fatal(err)
	}
	l = open(t, e)
	l.Note(Event{Event: Changed, API: "CreateAcls"})
	l.Close()
	l.Note(denied) // after the end nothing happens
	if got := lines(t, e, "audit.log"); len(got) != 1 || got[0].API != "CreateAcls" {
		t.Errorf("after the file was moved: %+v", got)
	}
	(*Log)(nil).Note(denied)
}

func TestAFullQueueLosesEventsAndSaysHowMany(t *testing.T) {
	e := env.System()
	l := &Log{e: e, queue: make(chan line, 1), repeats: map[Event]*repeated{}}
	for range 4 {
		l.Note(Event{Event: Changed})
	}
	<-l.queue
	l.Note(Event{Event: Changed})
	if got := <-l.queue; got.Lost != 3 {
		t.Errorf("lost %d", got.Lost)
	}
}
