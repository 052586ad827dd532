package audit

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
)

func TestTheLastEventIsReadFirst(t *testing.T) {
	e := env.System()
	e.FS = env.NewMem()
	l := open(t, e)
	read := func(wanted string, most int) (resources []string) {
		t.Helper()
		if err := l.Read(func(line []byte) bool { return bytes.Contains(line, []byte(wanted)) }, func(e Entry) bool {
			resources = append(resources, e.Resource)
			return len(resources) < most
		}); err != nil {
			t.Fatal(err)
		}
		return resources
	}
	if got := read("", 10); got != nil {
		t.Fatalf("an empty file has %q", got)
	}
	const events = 3000 // some lines lie across the ends of what is read at a time
	for i := range events {
		l.Note(Event{Event: Changed, Principal: "User:" + strings.Repeat("x", i%300), Resource: fmt.Sprint("Topic:", i)})
	}
	l.Close()
	if err := l.append([]byte("no JSON\n{\"event\":\"cha")); err != nil { // a node that died while it wrote
		t.Fatal(err)
	}
	all := read("", events+1)
	if len(all) != events {
		t.Fatalf("%d events of %d", len(all), events)
	}
	for i, got := range all {
		if want := fmt.Sprint("Topic:", events-1-i); got != want {
			t.Fatalf("event %d is of %s, not of %s", i, got, want)
		}
	}
	if got := read(`Topic:10"`, 10); len(got) != 1 {
		t.Errorf("found %q", got)
	}
	if got := read("", 2); len(got) != 2 {
		t.Errorf("after the end was told: %q", got)
	}
}
