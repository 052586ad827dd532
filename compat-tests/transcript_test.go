package compat

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Transcripts: a scenario writes down what it asked a broker and what it was answered, which must be what Apache Kafka answers.
// The files in testdata are recorded from Apache Kafka itself: COMPAT_BROKER=kafka go test -run ResponsesMatchKafka -record-transcripts.

var recordTranscripts = flag.Bool("record-transcripts", false, "write the transcripts in testdata from the broker under test")

// wireScenario is a sequence of requests whose answers do not depend on time or chance.
type wireScenario struct {
	name string
	run  func(*transcript)
}

// runScenarios runs scenarios that don't touch each other's groups, topics and transactional ids.
func runScenarios(t *testing.T, b *broker, ids map[[16]byte]string, folder string, all []wireScenario) {
	for _, s := range all {
		t.Run(s.name, func(t *testing.T) {
			if !againstKafka {
				t.Parallel()
			}
			runScenario(t, b, ids, folder, s.name, s.run)
		})
	}
}

// runScenario writes a scenario's transcript and compares it, or records it.
func runScenario(t *testing.T, b *broker, ids map[[16]byte]string, folder, name string, run func(*transcript)) {
	g := newTranscript(t, b, ids, name)
	run(g)
	path := filepath.Join("testdata", folder, name+".txt")
	compareRecorded(t, path, g.out.String(), compareTranscripts)
}

// compareRecorded compares a text with what Apache Kafka has made of it, which is in a file, or records it there.
func compareRecorded(t *testing.T, file, text string, compare func(t *testing.T, want, got string)) {
	t.Helper()
	if *recordTranscripts {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	compare(t, string(want), text)
}

// compareTranscripts names the first lines that differ, with what was asked before.
func compareTranscripts(t *testing.T, want, got string) {
	t.Helper()
	w, g := strings.Split(want, "\n"), strings.Split(got, "\n")
	shown := 0
	for i := 0; i < max(len(w), len(g)) && shown < 12; i++ {
		var wl, gl string
		if i < len(w) {
			wl = w[i]
		}
		if i < len(g) {
			gl = g[i]
		}
		if wl == gl || i > 0 && i <= len(g) && isDeliberate(g[i-1], wl, gl) {
			continue
		}
		shown++
		asked := ""
		for j := min(i, len(g)-1); j >= 0; j-- {
			if strings.Contains(g[j], "> ") {
				asked = g[j]
				break
			}
		}
		t.Errorf("line %d\n%s\n Kafka: %s\n here:  %s", i+1, asked, wl, gl)
	}
}

// deliberateDifferences are answers that differ from those of Apache Kafka 4.4.0 on purpose. differences.md here and in docs/ name the reasons.
var deliberateDifferences = []struct {
	asked       *regexp.Regexp
	kafka, here string // what the answers contain
}{
	{regexp.MustCompile(`> EndTxn v5 .* Commit:true}$`), "{ErrorCode:48 ", "{ErrorCode:90 "}, // a commit after the coordinator has aborted
	// Beside an error that has nothing to do with leaders there is none.
	{regexp.MustCompile(`> ShareAcknowledge v`), "}]}] NodeEndpoints:[]", " CurrentLeader:{LeaderID:-1 LeaderEpoch:-1}}]}] NodeEndpoints:[]"},
	// A thread that has not yet given up a task, or never heard that it has to.
	{
		regexp.MustCompile(`> StreamsGroupHeartbeat v1 {Group:"streams-join-a" MemberID:"m1" MemberEpoch:2 .*Partitions:\[0 1\]`),
		" ActiveTasks:[] ", ` ActiveTasks:[{SubtopologyID:"0" Partitions:[0]}] `,
	},
}

func isDeliberate(asked, kafka, here string) bool {
	for _, d := range deliberateDifferences {
		if d.asked.MatchString(asked) && strings.Contains(kafka, d.kafka) && strings.Replace(kafka, d.kafka, d.here, 1) == here {
			return true
		}
	}
	return false
}

// topicIDs finds the ids of topics.
func topicIDs(t *testing.T, b *broker, names ...string) map[[16]byte]string {
	t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 12
	for i := range names {
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = &names[i]
		req.Topics = append(req.Topics, topic)
	}
	ids := map[[16]byte]string{{}: "none"}
	for _, topic := range openWire(t, b.addr).must(t, req).(*kmsg.MetadataResponse).Topics {
		ids[topic.TopicID] = *topic.Topic
	}
	return ids
}

// transcript writes down what clients ask and are answered. Each client, by name, has a connection of its own.
type transcript struct {
	t         *testing.T
	broker    *broker
	ids       map[[16]byte]string // of topics
	scenario  string
	start     time.Time
	wires     map[string]*wire
	waiting   map[string]waitingAnswer
	members   []string // ids that the broker gave, M1, M2...
	producers []int64  // the same, P1, P2...
	out       strings.Builder
}

type waitingAnswer struct {
	req         kmsg.Request
	correlation int32
}

func newTranscript(t *testing.T, b *broker, ids map[[16]byte]string, scenario string) *transcript {
	return &transcript{
		t: t, broker: b, ids: maps.Clone(ids), scenario: scenario, start: time.Now(), wires: map[string]*wire{}, waiting: map[string]waitingAnswer{},
	}
}

// group is a group of this scenario alone.
func (g *transcript) group(name string) string { return g.scenario + "-" + name }

func (g *transcript) topicID(name string) [16]byte {
	for id, n := range g.ids {
		if n == name {
			return id
		}
	}
	g.t.Fatalf("no topic %s", name)
	return [16]byte{}
}

// anyTopicID is a topic's id, or one that no topic has.
func (g *transcript) anyTopicID(name string) [16]byte {
	for id, n := range g.ids {
		if n == name {
			return id
		}
	}
	return [16]byte{15: 77}
}

func (g *transcript) note(format string, args ...any) {
	fmt.Fprintf(&g.out, "\n# "+format+"\n", args...)
}

// begin sends a request that may be answered later.
func (g *transcript) begin(client string, version int16, req kmsg.Request) {
	g.t.Helper()
	w := g.wires[client]
	if w == nil {
		w = openWire(g.t, g.broker.addr)
		g.wires[client] = w
	}
	req.SetVersion(version)
	fmt.Fprintf(&g.out, "%s> %s v%d %s\n", client, kmsg.NameForKey(req.Key()), version, g.text(reflect.ValueOf(req).Elem(), true))
	correlation, err := w.send(req)
	if err != nil {
		g.t.Fatal(err)
	}
	g.waiting[client] = waitingAnswer{req, correlation}
}

// end reads the answer to what begin sent.
func (g *transcript) end(client string) kmsg.Response {
	g.t.Helper()
	resp := g.receive(client)
	g.show(client, resp)
	return resp
}

// receive is end without a line in the transcript.
func (g *transcript) receive(client string) kmsg.Response {
	g.t.Helper()
	a := g.waiting[client]
	resp, err := g.wires[client].receive(a.req, a.correlation)
	if err != nil {
		g.t.Fatalf("%s's %s v%d: %v", client, kmsg.NameForKey(a.req.Key()), a.req.GetVersion(), err)
	}
	switch given := resp.(type) {
	case *kmsg.JoinGroupResponse:
		if uuidEnd.MatchString(given.MemberID) && !slices.Contains(g.members, given.MemberID) {
			g.members = append(g.members, given.MemberID)
			fmt.Fprintf(&g.out, "%s: M%d is %s\n", client, len(g.members), uuidEnd.ReplaceAllString(given.MemberID, "-UUID"))
		}
	case *kmsg.InitProducerIDResponse:
		g.nameProducer(given.ProducerID)
	case *kmsg.EndTxnResponse:
		g.nameProducer(given.ProducerID)
	}
	return resp
}

func (g *transcript) nameProducer(id int64) {
	if id >= 0 && !slices.Contains(g.producers, id) {
		g.producers = append(g.producers, id)
	}
}

// show writes an answer down.
func (g *transcript) show(client string, resp kmsg.Response) {
	fmt.Fprintf(&g.out, "%s< %s\n", client, g.text(reflect.ValueOf(resp).Elem(), false))
}

var uuidEnd = regexp.MustCompile(`-[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)

func (g *transcript) ask(client string, version int16, req kmsg.Request) kmsg.Response {
	g.t.Helper()
	g.begin(client, version, req)
	return g.end(client)
}

// forget takes the last question and answer out of the transcript, for those that are repeated until something holds.
func (g *transcript) forget() {
	lines := strings.Split(strings.TrimSuffix(g.out.String(), "\n"), "\n")
	g.out.Reset()
	g.out.WriteString(strings.Join(lines[:len(lines)-2], "\n") + "\n")
}

// text is a message without what differs from run to run. What is zero in a request is left out too, and so are parts that a response
// may do without, such as Fetch's current leader. Lists of a response are sorted: their order means nothing.
func (g *transcript) text(v reflect.Value, request bool) string {
	switch x := v.Interface().(type) {
	case [16]byte:
		if name, ok := g.ids[x]; ok {
			return "id:" + name
		}
		return "id:?"
	case []byte:
		return fmt.Sprintf("%q", x)
	case string:
		if uuidEnd.MatchString(x) {
			if !slices.Contains(g.members, x) {
				g.members = append(g.members, x)
			}
			return fmt.Sprintf("M%d", slices.Index(g.members, x)+1)
		}
		return fmt.Sprintf("%q", x)
	}
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return "null"
		}
		return g.text(v.Elem(), request)
	case reflect.Struct:
		var fields []string
		unset := defaults(v.Type())
		for i := range v.NumField() {
			name := v.Type().Field(i).Name
			absent := request && v.Field(i).IsZero() ||
				v.Field(i).Kind() == reflect.Struct && reflect.DeepEqual(v.Field(i).Interface(), unset.Field(i).Interface())
			if absent || name == "UnknownTags" || name == "Version" || name == "ThrottleMillis" {
				continue
			}
			value := g.special(name, v.Field(i))
			if value == "" {
				value = g.text(v.Field(i), request)
			}
			fields = append(fields, name+":"+value)
		}
		return "{" + strings.Join(fields, " ") + "}"
	case reflect.Slice:
		var items []string
		for i := range v.Len() {
			items = append(items, g.text(v.Index(i), request))
		}
		if !request {
			slices.Sort(items)
		}
		return "[" + strings.Join(items, " ") + "]"
	}
	return fmt.Sprint(v.Interface())
}

// defaults is a message, or a part of one, that nothing was set in.
func defaults(message reflect.Type) reflect.Value {
	fresh := reflect.New(message)
	if m, ok := fresh.Interface().(interface{ Default() }); ok {
		m.Default()
	}
	return fresh.Elem()
}

// special is the text of fields that mean a producer, a time, an address or records, and "" for all others.
func (g *transcript) special(name string, v reflect.Value) string {
	switch name {
	case "ProducerID":
		return g.producerName(v.Int())
	case "ProducerIDFilters":
		var names []string
		for i := range v.Len() {
			names = append(names, g.producerName(v.Index(i).Int()))
		}
		return fmt.Sprint(names)
	case "Host":
		if v.Kind() == reflect.String && v.Len() > 0 && strings.HasPrefix(g.broker.addr, v.String()+":") { // else it is that of an ACL
			return "host"
		}
	case "Port":
		if v.CanInt() && v.Int() > 0 { // else it is that of an application
			return "port"
		}
	case "Timestamp", "StartTimestamp", "LastTimestamp", "FirstTimestamp", "MaxTimestamp", "LogAppendTime":
		return g.time(v.Int())
	case "Records", "RecordBatches":
		return g.records(v.Bytes())
	}
	return ""
}

func (g *transcript) producerName(id int64) string {
	if i := slices.Index(g.producers, id); i >= 0 {
		return fmt.Sprintf("P%d", i+1)
	}
	return fmt.Sprint(id)
}

// clientTime is the time of a scenario's nth record. It lies so far back that no time of the broker's clock is taken for it.
func (g *transcript) clientTime(n int) int64 { return g.start.Add(-time.Hour).UnixMilli() + int64(n) }

// time is a time that a record was given, or now.
func (g *transcript) time(at int64) string {
	switch since := at - g.clientTime(0); {
	case at <= 0:
		return fmt.Sprint(at)
	case since >= 0 && since < 1000:
		return fmt.Sprintf("T%d", since)
	case at >= g.start.UnixMilli() && at <= time.Now().UnixMilli():
		return "now"
	}
	return fmt.Sprintf("wrong time %d", at)
}

// records shows batches with all that their headers say but for sizes and checksums.
func (g *transcript) records(raw []byte) string {
	var all []string
	for _, b := range readBatches(g.t, raw) {
		text := fmt.Sprintf("{FirstOffset:%d LastOffsetDelta:%d LeaderEpoch:%d Attributes:%d Times:%s-%s Producer:%s Epoch:%d Sequence:%d",
			b.FirstOffset, b.LastOffsetDelta, b.PartitionLeaderEpoch, b.Attributes, g.time(b.FirstTimestamp), g.time(b.MaxTimestamp),
			g.producerName(b.ProducerID), b.ProducerEpoch, b.FirstSequence)
		for _, r := range recordsOf(g.t, b) {
			text += fmt.Sprintf(" %q=%q", r.Key, r.Value)
		}
		all = append(all, text+"}")
	}
	return "[" + strings.Join(all, " ") + "]"
}
