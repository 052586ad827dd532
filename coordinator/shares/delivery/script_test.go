package delivery

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/kafkaproto"
)

// The scripts in testdata acquire and acknowledge records. After each command, they print the result, the next write
// and the in-flight records.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		s := &script{now: time.UnixMilli(1_700_000_000_000)}
		s.o = Options{MaxDeliveries: 5, MaxInFlight: 100, LockFor: 30 * time.Second, Renew: true}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string { return s.run(t, d) })
	})
}

type script struct {
	o       Options
	d       *Delivery
	now     time.Time
	letters []Letter
}

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	var out strings.Builder
	var member string
	w := Wanted{Records: 100, Size: 100}
	state := shares.State{}
	var acks []Ack
	for _, a := range d.CmdArgs {
		n := 0
		if len(a.Vals) > 0 {
			n, _ = strconv.Atoi(a.Vals[0])
		}
		switch a.Key {
		case "start", "to":
			state.Start = kafkaproto.Offset(n)
		case "batches":
			for _, v := range a.Vals {
				var b shares.Batch
				scan(v, "%d-%d:%d/%d", &b.First, &b.Last, &b.State, &b.Count)
				state.Batches = append(state.Batches, b)
			}
		case "log":
			for _, v := range a.Vals {
				b := LogBatch{Skip: strings.HasSuffix(v, "!")}
				scan(strings.TrimSuffix(v, "!"), "%d-%d", &b.First, &b.Last)
				w.Batches = append(w.Batches, b)
			}
		case "n":
			w.Records = n
		case "size":
			w.Size = n
		case "exact":
			w.Exact = true
		case "deliveries":
			s.o.MaxDeliveries = n
		case "in-flight":
			s.o.MaxInFlight = n
		case "renew":
			s.o.Renew = a.Vals[0] == "yes"
		case "letters":
			s.o.Letters = true
		default:
			if r, types, ok := strings.Cut(a.Key, ":"); ok {
				a := Ack{}
				scan(r, "%d-%d", &a.First, &a.Last)
				for _, c := range types {
					a.Types = append(a.Types, AckType(c-'0'))
				}
				acks = append(acks, a)
			} else {
				member = a.Key
			}
		}
	}
	switch d.Cmd {
	case "load":
		s.d = New(s.o, &state)
	case "options":
		s.d.SetOptions(s.o)
	case "take":
		next, ok := s.d.Next()
		if !ok {
			return "nothing may be taken\n"
		}
		w.Member, w.From = member, next
		fmt.Fprintf(&out, "from %d:", next)
		taken, _ := s.d.Take(s.now, &w, nil)
		for _, r := range taken {
			fmt.Fprintf(&out, " %d-%d/%d", r.First, r.Last, r.Count)
		}
		out.WriteString("\n")
	case "ack":
		write, err := s.d.Acknowledge(s.now, member, acks)
		if err != nil {
			fmt.Fprintln(&out, kafkaproto.ErrorForCode(kafkaproto.Code(err)).Name)
		} else {
			fmt.Fprintln(&out, "counts with write", write)
		}
	case "release":
		fmt.Fprintln(&out, "counts with write", s.d.Release(member))
	case "write":
		c, ok := s.d.TakeWrite()
		if !ok {
			return "nothing to write\n"
		}
		fmt.Fprintf(&out, "write start=%d complete=%d", c.Start, c.CompleteCount)
		for _, b := range c.Batches {
			fmt.Fprintf(&out, " %d-%d:%d/%d", b.First, b.Last, b.State, b.Count)
		}
		out.WriteString("\n")
	case "written", "failed":
		fmt.Fprintln(&out, d.Cmd, s.d.Written(s.now, d.Cmd == "written"))
	case "advance", "pause":
		after, err := time.ParseDuration(member)
		if err != nil {
			t.Fatal(err)
		}
		s.now = s.now.Add(after)
		if d.Cmd == "pause" {
			s.d.ExtendLocks(after)
		}
		s.d.Expire(s.now)
	case "log-start":
		s.d.StartMoved(state.Start)
	case "letters":
		for _, l := range s.d.TakeLetters() {
			fmt.Fprintf(&out, "letter %d-%d/%d cause=%d\n", l.First, l.Last, l.Count, l.Cause)
			s.letters = append(s.letters, l)
		}
	case "sent":
		for _, l := range s.letters {
			s.d.Sent(l)
		}
		s.letters = nil
	default:
		d.Fatalf(t, "unknown command")
	}
	return out.String() + s.show()
}

func scan(text, format string, into ...any) {
	if _, err := fmt.Sscanf(text, format, into...); err != nil {
		panic(text + ": " + err.Error())
	}
}

func (s *script) show() string {
	out := fmt.Sprintf("%d to %d:", s.d.start, s.d.end)
	for _, p := range s.d.spans {
		out += fmt.Sprintf(" [%d-%d %s/%d", p.first, p.last, []string{"free", "taken", "accepted", "archiving", "archived"}[p.state], p.count)
		if p.member != "" {
			out += fmt.Sprintf(" %s %v", p.member, p.lockExpiry.Sub(s.now))
		}
		if p.pendingWrite != 0 {
			out += fmt.Sprintf(" write %d", p.pendingWrite)
		}
		out += "]"
	}
	return out + "\n"
}
