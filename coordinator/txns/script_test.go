package txns

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/kafkaproto"
)

// The scripts in testdata drive a machine and print its records, messages and replies. After each command, the machine
// is compared with one that has only replayed the log. -rewrite updates the expected output.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		s := newScript()
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string { return s.run(t, d) })
	})
}

// script is a driver that keeps the log, the timers and the markers in flight.
type script struct {
	o       Options
	m       *Machine
	now     time.Time
	offset  time.Duration // of the wall clock
	epoch   int32
	log     []machine.Record
	timers  map[string]time.Time
	sends   []machine.Send
	waiting map[machine.Ticket]string
	last    machine.Ticket
	lastID  int64
	out     strings.Builder
}

func newScript() *script {
	s := &script{now: steppedclock.Stepped(time.UnixMilli(1_700_000_000_000), 0), lastID: 999, o: Options{
		Version: 2, MaxTimeout: 15 * time.Minute, Expiration: 7 * 24 * time.Hour, ExpiryCheck: time.Hour,
	}}
	s.load()
	return s
}

// load simulates a coordinator failover.
func (s *script) load() {
	s.epoch++
	s.m, s.timers, s.waiting, s.sends = s.replayed(), map[string]time.Time{}, map[machine.Ticket]string{}, nil
	s.apply(s.m.Loaded(steppedclock.Stepped(s.now, s.offset)))
}

func (s *script) replayed() *Machine {
	m := New(s.o, s.epoch)
	for i, r := range s.log {
		if err := m.Replay(int64(i), machine.NoProducer, r); err != nil {
			panic(err)
		}
	}
	return m
}

func (s *script) step(name string, input any) {
	s.last++
	if name != "" {
		s.waiting[s.last] = name
	}
	s.apply(s.m.Step(steppedclock.Stepped(s.now, s.offset), s.last, input))
}

// apply carries out a result as a driver would, and prints it.
func (s *script) apply(r machine.Result[machine.Record]) {
	for _, rec := range r.Records {
		fmt.Fprintln(&s.out, "write", showRecord(rec))
		if err := s.m.Replay(int64(len(s.log)), machine.NoProducer, rec); err != nil {
			panic(err)
		}
		s.log = append(s.log, rec)
	}
	for _, a := range r.Replies {
		name, ok := s.waiting[a.Ticket]
		if !ok {
			panic(fmt.Sprintf("ticket %d was answered before", a.Ticket))
		}
		delete(s.waiting, a.Ticket)
		fmt.Fprintf(&s.out, "%s: %s\n", name, showReply(a))
	}
	for _, send := range r.Sends {
		marker := send.Message.(Marker)
		outcome := "abort"
		if marker.Commit {
			outcome = "commit"
		}
		token := ""
		if marker.Token != 0 {
			token = fmt.Sprint(" token=", marker.Token)
		}
		fmt.Fprintf(&s.out, "send %s-%d %s %s coordinator=%d version=%d%s\n", send.To.Topic, send.To.Partition, outcome,
			showProducer(marker.Producer), marker.CoordinatorEpoch, marker.Version, token)
		s.sends = append(s.sends, send)
	}
	for _, timer := range r.Timers {
		s.timers[timer.Key] = timer.At
		if timer.At.IsZero() {
			delete(s.timers, timer.Key)
		}
	}
}

// advance moves the clock forward and fires the timers that become due.
func (s *script) advance(d time.Duration) {
	end := s.now.Add(d)
	for {
		key := ""
		for _, k := range slices.Sorted(maps.Keys(s.timers)) {
			if at := s.timers[k]; !at.After(end) && (key == "" || at.Before(s.timers[key])) {
				key = k
			}
		}
		if key == "" {
			s.now = end
			return
		}
		if at := s.timers[key]; at.After(s.now) {
			s.now = s.now.Add(at.Sub(s.now)) // without the offset
		}
		delete(s.timers, key)
		s.step("", TimerFired{Key: key})
	}
}

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	s.out.Reset()
	id := ""
	if len(d.CmdArgs) > 0 && d.CmdArgs[0].Key != "-" {
		id = d.CmdArgs[0].Key
	}
	a, name := args{t: t, d: d}, d.Cmd
	switch d.Cmd {
	case "init":
		s.lastID++
		s.step(name, InitProducerID{TransactionalID: id, Timeout: a.duration("timeout", time.Minute), Producer: a.producer(), NewID: s.lastID})
	case "add":
		s.step(name, AddPartitions{TransactionalID: id, Producer: a.producer(), Partitions: a.partitions("to"), Version: a.version()})
	case "verify":
		in := VerifyPartitions{TransactionalID: id, Producer: a.producer(), Partitions: a.partitions("in")}
		if token := a.text("token"); token != "" {
			in.Tokens = []uint64{uint64(a.number(token))}
		}
		s.step(name, in)
	case "commit", "abort":
		in := EndTxn{TransactionalID: id, Producer: a.producer(), Commit: d.Cmd == "commit", Version: a.version(), NewID: NoProducerID}
		if d.HasArg("with-id") {
			s.lastID++
			in.NewID = s.lastID
		}
		s.step(name, in)
	case "marker":
		s.marker(a)
	case "advance", "step-clock":
		step, err := time.ParseDuration(id)
		if err != nil {
			d.Fatalf(t, "%v", err)
		}
		if d.Cmd == "advance" {
			s.advance(step)
		} else {
			s.offset += step
		}
	case "deleted":
		s.step(name, TopicsDeleted{Names: []string{id}})
	case "describe":
		s.step(name, Describe{TransactionalID: id})
	case "list":
		in := List{LongerThan: a.duration("longer-than", -1)}
		if v := a.text("state"); v != "" {
			in.States = []string{v}
		}
		s.step(name, in)
	case "epoch":
		s.setEpoch(id, int16(a.number(d.CmdArgs[1].Key)))
	case "load":
		s.load()
	case "options":
		s.options(a)
	default:
		d.Fatalf(t, "unknown command")
	}
	s.compare(t, d)
	return s.out.String()
}

// setEpoch writes a record with another epoch, in place of tens of thousands of transactions.
func (s *script) setEpoch(id string, epoch int16) {
	st := s.m.transactions[id].status
	st.producer.Epoch = epoch
	s.log = append(s.log, record(id, &st, s.o.Version))
	s.load()
}

func (s *script) options(a args) {
	if v := a.text("version"); v != "" {
		s.o.Version = int16(a.number(v))
	}
	s.o.Patience = a.duration("delay", s.o.Patience)
	s.m.Step(s.now, 0, s.o)
}

// marker completes the markers in flight to a partition: "marker all", "marker orders-0 error=NOT_LEADER_OR_FOLLOWER".
func (s *script) marker(a args) {
	place, code := a.d.CmdArgs[0].Key, a.text("error")
	var err error
	switch code {
	case "":
	case "gone":
		err = ErrNoPartition
	default:
		for n := range int16(200) {
			if e := kafkaproto.ErrorForCode(n); e != nil && e.Name == code {
				err = e
			}
		}
		if err == nil {
			a.d.Fatalf(a.t, "unknown error %s", code)
		}
	}
	var response any
	if token := a.text("rejected"); token != "" {
		response = MarkerRejected{Token: uint64(a.number(token))}
	}
	all := s.sends
	s.sends = nil
	for i, send := range all {
		if i > 0 && a.d.HasArg("oldest") || place != "all" && place != fmt.Sprintf("%s-%d", send.To.Topic, send.To.Partition) {
			s.sends = append(s.sends, send)
			continue
		}
		s.step("", machine.Outcome{Send: send, Answer: response, Err: err})
	}
}

// compare checks the machine against one that was loaded from the log.
func (s *script) compare(t *testing.T, d *datadriven.TestData) {
	other := s.replayed()
	if len(other.transactions) != len(s.m.transactions) {
		d.Fatalf(t, "%d ids, and %d after a replay", len(s.m.transactions), len(other.transactions))
	}
	for id, tx := range s.m.transactions {
		if again := other.transactions[id]; again == nil || !reflect.DeepEqual(again.status, tx.status) {
			d.Fatalf(t, "%s is %+v, and after a replay %+v", id, tx.status, again)
		}
	}
}

// args parses the arguments of a command.
type args struct {
	t *testing.T
	d *datadriven.TestData
}

func (a args) text(name string) string {
	for _, arg := range a.d.CmdArgs {
		if arg.Key == name && len(arg.Vals) > 0 {
			return arg.Vals[0]
		}
	}
	return ""
}

func (a args) number(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		a.d.Fatalf(a.t, "%v", err)
	}
	return n
}

func (a args) duration(name string, otherwise time.Duration) time.Duration {
	v := a.text(name)
	if v == "" {
		return otherwise
	}
	d, err := time.ParseDuration(v)
	if err != nil {
		a.d.Fatalf(a.t, "%v", err)
	}
	return d
}

// producer parses a producer written as id/epoch.
func (a args) producer() machine.Producer {
	id, epoch, ok := strings.Cut(a.text("as"), "/")
	if !ok {
		return machine.NoProducer
	}
	return machine.Producer{ID: a.number(id), Epoch: int16(a.number(epoch))}
}

func (a args) version() int16 {
	if v := a.text("version"); v != "" {
		return int16(a.number(v))
	}
	return 2
}

// partitions parses all values of an argument, such as to=(orders-0, orders-1).
func (a args) partitions(name string) (out []machine.Place) {
	for _, arg := range a.d.CmdArgs {
		if arg.Key != name {
			continue
		}
		for _, v := range arg.Vals {
			i := strings.LastIndexByte(v, '-')
			out = append(out, machine.Place{Topic: v[:i], Partition: int32(a.number(v[i+1:]))})
		}
	}
	return out
}

func showProducer(p machine.Producer) string { return fmt.Sprintf("%d/%d", p.ID, p.Epoch) }

func showPlaces(places []machine.Place) string {
	var out []string
	for _, p := range places {
		out = append(out, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
	}
	return "[" + strings.Join(out, " ") + "]"
}

// showRecord formats a record without its timestamps, whose effect shows in the timers.
func showRecord(r machine.Record) string {
	id := string(r.Key[4:])
	if r.Value == nil {
		return id + " nothing"
	}
	s, err := readStatus(r.Value)
	if err != nil {
		return err.Error()
	}
	out := fmt.Sprintf("%s %s %s", id, stateNames[s.state], showProducer(s.producer))
	if s.nextID != NoProducerID {
		out += fmt.Sprintf(" next=%d", s.nextID)
	}
	if len(s.partitions) > 0 {
		out += " " + showPlaces(s.partitions)
	}
	return out
}

func showReply(a machine.Reply) string {
	if a.Err != nil {
		name, _, _ := strings.Cut(a.Err.Error(), ":")
		if a.Err == ErrNeedsID {
			name = "needs an id"
		}
		return name
	}
	switch v := a.Value.(type) {
	case nil:
		return "ok"
	case machine.Producer:
		return "ok " + showProducer(v)
	case Description:
		return showDescription(v) + " " + showPlaces(v.Partitions)
	case []Description:
		var out []string
		for _, d := range v {
			out = append(out, d.TransactionalID+" "+showDescription(d))
		}
		return strings.Join(out, ", ")
	case []error:
		var out []string
		for _, err := range v {
			out = append(out, showReply(machine.Reply{Err: err}))
		}
		return strings.Join(out, ", ")
	}
	return fmt.Sprintf("%+v", a.Value)
}

func showDescription(d Description) string {
	started := "never"
	if d.StartedAt != kafkaproto.NoTimestamp {
		started = fmt.Sprint(time.UnixMilli(int64(d.StartedAt)).Sub(time.UnixMilli(1_700_000_000_000)))
	}
	return fmt.Sprintf("%s %s timeout=%v started=%s", d.State, showProducer(d.Producer), d.Timeout, started)
}
