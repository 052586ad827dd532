package audit

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// stoppedClock keeps a test within one period of the limits.
type stoppedClock struct{ env.Clock }

func (stoppedClock) Now() time.Time { return time.Unix(1e9, 0) }

func memEnv() env.Env {
	e := env.System()
	e.FS = env.NewMem()
	e.Clock = stoppedClock{e.Clock}
	return e
}

func TestFloodIsCountedAndHidesNoChange(t *testing.T) {
	t.Parallel()
	e := memEnv()
	l := open(t, e)
	var one Budget
	for i := range 2000 {
		l.NoteRequest(&one, Event{Event: Denied, Principal: "one request", Resource: fmt.Sprint(i)})
		l.Note(Event{Event: Changed, Code: "INVALID_CONFIG", Principal: "many requests", Resource: fmt.Sprint(i)})
	}
	l.Note(Event{Event: Denied, Principal: "other", Client: strings.Repeat("ü", 15_000)})
	changes := make([]Event, 2*queueLength)
	for i := range changes {
		changes[i] = Event{Event: Changed, Principal: "one request"}
	}
	l.NoteRequest(&one, changes...)
	l.Close()
	got := map[string]int{}
	for _, line := range lines(t, e, "audit.log") {
		got[fmt.Sprint(line.Principal, " ", line.Event.Event)] += max(line.Count, 1)
		if line.Principal == "other" && (len(line.Client) > maxClientBytes || !strings.HasSuffix(line.Client, "ü...(30000 bytes)")) {
			t.Errorf("client id %.300q", line.Client)
		}
	}
	want := map[string]int{
		"one request denied": 100, "one request omitted": 1900, "one request changed": len(changes),
		"many requests changed": 500, "many requests omitted": 1500, "other denied": 1,
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestQueueKeepsRoomForChanges(t *testing.T) {
	t.Parallel()
	l := &Log{e: memEnv(), queue: make(chan line, queueLength)}
	for range queueLength {
		l.Note(Event{Event: LoggedIn})
	}
	before := len(l.queue)
	if l.Note(Event{Event: Changed}); len(l.queue) != before+1 {
		t.Error("logins displaced a change")
	}
}

func TestTornLineDoesNotCorruptTheNextEvent(t *testing.T) {
	t.Parallel()
	e := memEnv()
	if err := e.FS.WriteFileAtomic("audit.log", []byte(`{"event":"cha`)); err != nil {
		t.Fatal(err)
	}
	l := open(t, e)
	l.Note(Event{Event: Changed})
	l.Close()
	found := 0
	if err := l.Read(func([]byte) bool { return true }, func(Entry) bool { found++; return true }); err != nil || found != 1 {
		t.Errorf("%d events, %v", found, err)
	}
}
