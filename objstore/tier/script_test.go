package tier

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/streambus/streambus/kafkaproto"
)

// script drives a log's leaders and the store. Every command except show and lead accepts epoch=N, which selects an older leader,
// and at=SECONDS, which advances the time. A log is a list of runs epoch:records. Every record has 10 bytes.
//
//	lead epoch=N log=1:10,2:5 [start=n] [incarnation=n] [quarantine=seconds]
//	read [uncommitted=n]        the manifest is read
//	page                        a page is read
//	taken                       the log has adopted the tiered records
//	offer to=n [bytes=n] [since=seconds] [wanted]   bytes defaults to 10 for each record
//	put                         the oldest upload has succeeded
//	put-page
//	write [lost] [late]         the manifest is written; the response is lost; it will be written later
//	land                        the late write is applied, if its condition holds
//	append epoch=N records=n    the leader's log gets longer
//	start to=n
//	retain [seconds=n] [bytes=n] [untiered=n]
//	deleted
//	listed                      the store was listed, a day after all that was written
//	tick
//	damage [newer]              the manifest in the store
//	show                        the manifest in the store, and all objects
type script struct {
	bucket  *bucket
	now     kafkaproto.Timestamp
	leaders []*scripted
	late    []WriteManifest
}

type scripted struct {
	epoch   kafkaproto.LeaderEpoch
	m       *Machine
	start   kafkaproto.Offset
	log     []kafkaproto.LeaderEpoch
	waiting []Action
}

func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		s := &script{bucket: newBucket()}
		datadriven.RunTest(t, path, s.run)
	})
}

func number(t *testing.T, d *datadriven.TestData, key string, otherwise int64) int64 {
	if d.HasArg(key) {
		d.ScanArgs(t, key, &otherwise)
	}
	return otherwise
}

// next removes and returns the oldest pending action of a type.
func next[A Action](l *scripted) A {
	for i, a := range l.waiting {
		if a, ok := a.(A); ok {
			l.waiting = slices.Delete(l.waiting, i, i+1)
			return a
		}
	}
	panic(unwanted("nothing waits for that\n"))
}

// unwanted is the output of a command that completes an action that the machine has not requested.
type unwanted string

func (s *script) run(t *testing.T, d *datadriven.TestData) (out string) {
	defer func() {
		if r := recover(); r != nil {
			out = string(r.(unwanted))
		}
	}()
	s.now = kafkaproto.Timestamp(number(t, d, "at", int64(s.now)/1000)) * 1000
	switch d.Cmd {
	case "lead":
		return s.lead(t, d)
	case "show":
		return s.show(t)
	case "land":
		w := s.late[0]
		s.late = s.late[1:]
		return fmt.Sprintf("carried out: %v\n", s.bucket.write(w))
	case "damage":
		s.bucket.manifest = slices.Clone(s.bucket.manifest)
		if s.bucket.manifest[20] ^= 1; d.HasArg("newer") {
			s.bucket.manifest[9] = 2
		}
		return ""
	}
	l := s.leaders[len(s.leaders)-1]
	if d.HasArg("epoch") {
		epoch := kafkaproto.LeaderEpoch(number(t, d, "epoch", 0))
		l = s.leaders[slices.IndexFunc(s.leaders, func(l *scripted) bool { return l.epoch == epoch })]
	}
	if d.Cmd == "append" {
		l.log = append(l.log, slices.Repeat([]kafkaproto.LeaderEpoch{l.epoch}, int(number(t, d, "records", 1)))...)
		return ""
	}
	return s.act(l, l.m.Step(s.now, s.input(t, d, l)))
}

func (s *script) lead(t *testing.T, d *datadriven.TestData) string {
	l := &scripted{epoch: kafkaproto.LeaderEpoch(number(t, d, "epoch", 0)), start: kafkaproto.Offset(number(t, d, "start", 0))}
	var runs string
	if d.HasArg("log") {
		for _, a := range d.CmdArgs {
			if a.Key == "log" {
				runs = strings.Join(a.Vals, ",")
			}
		}
	}
	for run := range strings.SplitSeq(runs, ",") {
		var epoch, n int
		if _, err := fmt.Sscanf(run, "%d:%d", &epoch, &n); err == nil {
			l.log = append(l.log, slices.Repeat([]kafkaproto.LeaderEpoch{kafkaproto.LeaderEpoch(epoch)}, n)...)
		}
	}
	s.leaders = append(s.leaders, l)
	var first []Action
	l.m, first = New(s.now, Config{
		Log: testLog, Incarnation: Incarnation{byte(number(t, d, "incarnation", 1))}, Epoch: l.epoch, ObjectBytes: 100, LeastBytes: 20,
		Uploads: 2, Objects: 4, MaxAge: time.Minute, DeleteDelay: time.Hour, Quarantine: time.Duration(number(t, d, "quarantine", 0)) * time.Second,
	})
	return s.act(l, first)
}

func (s *script) input(t *testing.T, d *datadriven.TestData, l *scripted) Input {
	switch d.Cmd {
	case "read":
		next[ReadManifest](l)
		local := localOf(l.start, l.log)
		local.Uncommitted = kafkaproto.Offset(number(t, d, "uncommitted", 0))
		return ManifestRead{s.bucket.manifest, versionOf(s.bucket.manifest), local}
	case "page":
		p := next[ReadPage](l)
		return PageRead{p.Name, s.bucket.pages[p.Name]}
	case "taken":
		p := next[TakeBack](l)
		all, err := s.bucket.read(p.From)
		if err != nil {
			t.Fatal(err)
		}
		if p.First > kafkaproto.Offset(len(l.log)) {
			l.log, l.start = make([]kafkaproto.LeaderEpoch, p.First), p.First
		}
		l.log = append(l.log[:p.First], all.records[p.First-all.first:p.Next-all.first]...)
		return TakenBack{}
	case "offer":
		o := Offer{First: l.m.Next(), Next: kafkaproto.Offset(number(t, d, "to", 0)), Wanted: d.HasArg("wanted")}
		o.Bytes = number(t, d, "bytes", int64(o.Next-o.First)*10)
		o.Since = kafkaproto.Timestamp(number(t, d, "since", int64(s.now)/1000)) * 1000
		return o
	case "put":
		return put(s.bucket, next[PutObject](l), l.log)
	case "put-page":
		p := next[PutPage](l)
		s.bucket.pages[p.Name] = p.Data
		return PagePut{p.Name}
	case "write":
		w := next[WriteManifest](l)
		if d.HasArg("late") {
			s.late = append(s.late, w)
			return ManifestRejected{}
		}
		if !s.bucket.write(w) || d.HasArg("lost") {
			return ManifestRejected{}
		}
		return ManifestWritten{versionOf(w.Data)}
	case "start":
		l.start = kafkaproto.Offset(number(t, d, "to", 0))
		return StartMoved{l.start}
	case "retain":
		r := Retention{Time: -1, Bytes: number(t, d, "bytes", -1)}
		if d.HasArg("seconds") {
			r.Time = time.Duration(number(t, d, "seconds", 0)) * time.Second
		}
		return Retain{Retention: r, Untiered: number(t, d, "untiered", 0)}
	case "deleted":
		names := next[Delete](l).Names
		s.bucket.delete(names)
		return Deleted{names}
	case "listed":
		next[List](l)
		in := Listed{Names: s.bucket.names(), View: l.m.View()}
		for i := range l.m.View().Pages {
			p, err := DecodePage(s.bucket.pages[l.m.View().Pages[i].Name], &l.m.View().Pages[i])
			if err != nil {
				t.Fatal(err)
			}
			in.Pages = append(in.Pages, p)
		}
		return in
	case "tick":
		return Tick{}
	}
	d.Fatalf(t, "unknown command %s", d.Cmd)
	return nil
}

// act prints a machine's actions, and keeps them pending until a command completes them.
func (s *script) act(l *scripted, actions []Action) string {
	var out strings.Builder
	for _, a := range actions {
		l.waiting = append(l.waiting, a)
		switch a := a.(type) {
		case PutObject:
			fmt.Fprintf(&out, "put %d to %d\n", a.Name.First, a.Next-1)
		case PutPage:
			fmt.Fprintf(&out, "put a page from %d on\n", a.Name.First)
		case WriteManifest:
			m, err := DecodeManifest(a.Data)
			if err != nil {
				fmt.Fprintln(&out, err)
				continue
			}
			fmt.Fprintf(&out, "write manifest %d: %s\n", m.Counter, describe(m))
		case Delete:
			fmt.Fprintf(&out, "delete")
			for _, n := range a.Names {
				fmt.Fprintf(&out, " %s", short(n))
			}
			fmt.Fprintln(&out)
		case ReadPage:
			fmt.Fprintf(&out, "read page %s\n", short(a.Name))
		case TakeBack:
			fmt.Fprintf(&out, "take back %d to %d\n", a.First, a.Next-1)
		case Tiered:
			fmt.Fprintf(&out, "tiered up to %d\n", a.End)
		case MoveStart:
			fmt.Fprintf(&out, "move the log start to %d\n", a.To)
		case Stop:
			fmt.Fprintf(&out, "stop: %v\n", a.Err)
		case ReadManifest:
			fmt.Fprintln(&out, "read the manifest")
		case List:
			fmt.Fprintln(&out, "list")
		}
	}
	if wake := l.m.Wake(); wake != 0 && wake < l.m.startedAt+kafkaproto.Timestamp(sweepAfter.Milliseconds()) {
		fmt.Fprintf(&out, "wake at %d\n", int64(math.Ceil(float64(wake)/1000)))
	}
	return out.String()
}

// short formats an object's first offset and leader epoch.
func short(n Name) string {
	if n.Page {
		return fmt.Sprintf("page:%d/%d", n.First, n.Epoch)
	}
	return fmt.Sprintf("%d/%d", n.First, n.Epoch)
}

func describe(m *Manifest) string {
	var out strings.Builder
	fmt.Fprintf(&out, "epoch %d, start %d,", m.Epoch, m.Start)
	for i := range m.Old {
		fmt.Fprintf(&out, " %s..%d", short(m.Old[i].Name), m.Old[i].Next-1)
	}
	for i := range m.Pages {
		fmt.Fprintf(&out, " %s..%d", short(m.Pages[i].Name), m.Pages[i].Next-1)
	}
	for i := range m.Objects {
		fmt.Fprintf(&out, " %s..%d", short(m.Objects[i].Name), m.Objects[i].Next-1)
	}
	if len(m.Dropped) > 0 {
		fmt.Fprintf(&out, ", dropped")
	}
	for i := range m.Dropped {
		fmt.Fprintf(&out, " %s", short(m.Dropped[i].Name))
	}
	return out.String()
}

func (s *script) show(t *testing.T) string {
	var out strings.Builder
	if s.bucket.manifest != nil {
		fmt.Fprintln(&out, describe(mustDecode(t, s.bucket)))
	}
	fmt.Fprint(&out, "objects:")
	for _, n := range s.bucket.names() {
		fmt.Fprintf(&out, " %s", short(n))
	}
	return out.String() + "\n"
}
