package groups

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/internal/machine"
)

// Script commands for streams groups:
//
//	topology [epoch=1]               sets the topology that joining members send, with a line per subtopology:
//	0 from=t,u through=r:3 to=q state=s joined=t+r
//	                                 reads topics t and u and repartition topic r with 3 partitions, writes q,
//	                                 and has changelog s; t and r are copartitioned
//	streams-beat id=m1 epoch=0       a heartbeat; has=(0_0) standby=(0_1) are the member's tasks
//	describe-streams

// parseTopology reads the lines of "topology".
func parseTopology(epoch int, text string) *streams.Topology {
	t := &streams.Topology{Epoch: int32(epoch)}
	for _, line := range strings.Split(strings.TrimSpace(text), "\n") {
		words := strings.Fields(line)
		s := streams.Subtopology{ID: words[0]}
		for _, word := range words[1:] {
			name, value, _ := strings.Cut(word, "=")
			list := strings.Split(value, ",")
			switch name {
			case "from":
				s.Sources = list
			case "like":
				s.SourcePatterns = list
			case "through":
				s.RepartitionSources = parseInternal(list)
			case "to":
				s.RepartitionSinks = list
			case "state":
				s.Changelogs = parseInternal(list)
			case "joined":
				for _, group := range list {
					s.Copartitioned = append(s.Copartitioned, parseJoined(&s, strings.Split(group, "+")))
				}
			default:
				panic(word)
			}
		}
		t.Subtopologies = append(t.Subtopologies, s)
	}
	return t
}

func parseInternal(list []string) (out []streams.InternalTopic) {
	for _, word := range list {
		name, partitions, _ := strings.Cut(word, ":")
		t := streams.InternalTopic{Name: name, Configs: []streams.Pair{{Key: "cleanup.policy", Value: "compact"}}}
		if partitions != "" {
			t.Partitions = int32(number(partitions))
		}
		out = append(out, t)
	}
	return out
}

func parseJoined(s *streams.Subtopology, names []string) (c streams.Copartitioned) {
	for _, name := range names {
		if i := slices.Index(s.Sources, name); i >= 0 {
			c.Sources = append(c.Sources, int16(i))
			continue
		}
		i := slices.IndexFunc(s.RepartitionSources, func(t streams.InternalTopic) bool { return t.Name == name })
		c.RepartitionSources = append(c.RepartitionSources, int16(i))
	}
	return c
}

func (s *script) streamsBeat(a args) (string, any) {
	id := a.str("id", "")
	process := a.str("process", "p-"+id)
	in := streams.Heartbeat{
		Group: a.str("g", "g"), MemberID: id, Epoch: int32(a.int("epoch", 0)), InstanceID: a.text("instance"), Rack: a.text("rack"), ClientID: a.str("client", "c"),
		ClientHost: "/10.0.0.1", RebalanceTimeout: a.duration("rebalance", -1), EndpointEpoch: int32(a.int("endpoints", 0)), ShutDown: a.flag("shut-down"),
		KnowsTags: a.flag("v1"),
	}
	if in.Epoch == 0 {
		in.RebalanceTimeout, in.Process, in.Topology = a.duration("rebalance", time.Minute), &process, s.topology
		in.Active, in.Standby, in.Warmup = &assign.Tasks{}, &assign.Tasks{}, &assign.Tasks{}
	}
	if has, ok := a.vals("has"); ok {
		standby, _ := a.vals("standby")
		active, copies := parseTasks(has), parseTasks(standby)
		in.Active, in.Standby, in.Warmup = &active, &copies, &assign.Tasks{}
	}
	if a.flag("half") {
		in.Standby = nil
	}
	if at := a.str("endpoint", ""); at != "" {
		in.Endpoint = &streams.Endpoint{Host: at, Port: 50000}
	}
	tags, _ := a.vals("tags")
	for _, tag := range tags {
		key, value, _ := strings.Cut(tag, ":")
		in.Tags = append(in.Tags, streams.Pair{Key: key, Value: value})
	}
	offsets, _ := a.vals("offsets")
	for _, o := range offsets {
		task, at, _ := strings.Cut(o, ":")
		in.Offsets = append(in.Offsets, assign.TaskOffset{Task: parseTasks([]string{task})[0], Offset: number(at)})
	}
	return "beat " + id, in
}

// parseTasks parses 0_0, 0_1 and so on; "-" means none.
func parseTasks(names []string) assign.Tasks {
	var ts []assign.Task
	for _, name := range names {
		if sub, partition, ok := strings.Cut(name, "_"); ok {
			ts = append(ts, assign.Task{Subtopology: sub, Partition: int32(number(partition))})
		}
	}
	return assign.NewTasks(ts)
}

func showTasks(ts assign.Tasks) string {
	names := make([]string, len(ts))
	for i, t := range ts {
		names[i] = fmt.Sprintf("%s_%d", t.Subtopology, t.Partition)
	}
	return "(" + strings.Join(names, " ") + ")"
}

func showRoles(ts *streams.Tasks) string {
	out := showTasks(ts.Active)
	if len(ts.Standby) > 0 {
		out += "+standby" + showTasks(ts.Standby)
	}
	if len(ts.Warmup) > 0 {
		out += "+warmup" + showTasks(ts.Warmup)
	}
	return out
}

var statusNames = []string{"STALE_TOPOLOGY", "MISSING_SOURCE_TOPICS", "INCORRECTLY_PARTITIONED_TOPICS", "MISSING_INTERNAL_TOPICS", "SHUTDOWN_APPLICATION",
	"ASSIGNMENT_DELAYED", "MISSING_CLIENT_TAGS"}

// showStreamsReply prints the responses that are specific to streams groups.
func showStreamsReply(value any) (out string, ok bool) {
	switch v := value.(type) {
	case *streams.HeartbeatResponse:
		out = fmt.Sprintf("member=%s epoch=%d", v.MemberID, v.Epoch)
		if v.IsAssigned {
			out += " assigned=" + showRoles(&streams.Tasks{Active: v.Active, Standby: v.Standby, Warmup: v.Warmup})
		}
		if v.TellsEndpoints {
			out += fmt.Sprintf(" endpoints %d=%v", v.EndpointEpoch, v.Endpoints)
		}
		for _, status := range v.Statuses {
			out += fmt.Sprintf("\n  %s: %s", statusNames[status.Code], status.Text)
		}
		for _, t := range v.MissingTopics {
			out += fmt.Sprintf("\n  create %s with %d partitions %v", t.Name, t.Partitions, t.Configs)
		}
	case streams.DescribedGroup:
		out = fmt.Sprintf("%s epoch=%d target=%d assignor=%s topology=%d", v.State, v.Epoch, v.TargetEpoch, v.Assignor, v.Topology.Epoch)
		for _, sub := range v.Topology.Subtopologies {
			out += fmt.Sprintf("\n  %s from %v", sub.ID, sub.Sources)
			for _, t := range slices.Concat(sub.RepartitionSources, sub.Changelogs) {
				out += fmt.Sprintf(" %s:%d", t.Name, t.Partitions)
			}
		}
		for _, mb := range v.Members {
			out += fmt.Sprintf("\n  %s%s client=%s%s process=%s epoch=%d", mb.MemberID, showInstance(mb.InstanceID), mb.ClientID, mb.ClientHost, mb.Process, mb.Epoch)
			out += fmt.Sprintf(" has=%s target=%s", showRoles(&mb.Assigned), showRoles(&mb.Target))
			if len(mb.Offsets) > 0 {
				out += fmt.Sprintf(" offsets=%v", mb.Offsets)
			}
		}
	default:
		return "", false
	}
	return out, true
}

// showStreamsRecord decodes a record by Kafka's schemas, not by the code under test.
func showStreamsRecord(r machine.Record) string {
	k := kbin.Reader{Src: r.Key}
	version, name := k.Int16(), k.String()
	if len(k.Src) > 0 {
		name += " " + k.String()
	}
	out := map[int16]string{17: "epoch", 19: "member", 20: "target", 21: "target", 22: "now", 23: "topology"}[version] + " " + name + " "
	if r.Value == nil {
		return out + "gone"
	}
	b := &kbin.Reader{Src: r.Value[2:]}
	switch version {
	case 17:
		out += fmt.Sprintf("%d hash=%04x", b.Int32(), uint16(b.Int64()))
		for n := b.Uvarint(); n > 0; n-- {
			switch tag, _ := b.Uvarint(), b.Uvarint(); tag {
			case 0:
				out += fmt.Sprintf(" validated=%d", b.Int32())
			case 1:
				out += fmt.Sprintf(" %v", readPairs(b))
			default:
				panic(tag)
			}
		}
	case 19:
		out += showStreamsMember(b)
	case 20:
		out += fmt.Sprintf("epoch=%d at=%s", b.Int32(), showTime(taggedNumber(b)))
	case 21:
		out += readRoles(b)
		b.Uvarint()
	case 22:
		out += fmt.Sprintf("epoch=%d previous=%d %s ", b.Int32(), b.Int32(), []string{"stable", "unrevoked", "unreleased"}[b.Int8()]) + readRoles(b)
		if revoking := readRoles(b); revoking != "()" {
			out += " revoking " + revoking
		}
		b.Uvarint()
	case 23:
		out += fmt.Sprintf("epoch=%d %d subtopologies", b.Int32(), b.CompactArrayLen())
		return out
	}
	if !b.Ok() || len(b.Src) > 0 {
		panic(fmt.Sprintf("%s: %x", out, r.Value))
	}
	return out
}

func readPairs(b *kbin.Reader) (out []string) {
	for n := b.CompactArrayLen(); n > 0; n-- {
		out = append(out, b.CompactString()+"="+b.CompactString())
		b.Uvarint()
	}
	return out
}

func showStreamsMember(b *kbin.Reader) string {
	instance, rack := b.CompactNullableString(), b.CompactNullableString()
	out := fmt.Sprintf("client=%s%s rebalance=%d topology=%d process=%s", b.CompactString(), b.CompactString(), b.Int32(), b.Int32(), b.CompactString())
	if instance != nil {
		out += " instance=" + *instance
	}
	if rack != nil {
		out += " rack=" + *rack
	}
	if b.Int8() > 0 {
		out += fmt.Sprintf(" endpoint=%s:%d", b.CompactString(), b.Uint16())
		b.Uvarint()
	}
	if tags := readPairs(b); len(tags) > 0 {
		out += fmt.Sprintf(" tags=%v", tags)
	}
	b.Uvarint()
	return out
}

// readRoles reads active, standby and warm-up tasks, the first ones perhaps with the epochs in which they were assigned.
func readRoles(b *kbin.Reader) (out string) {
	for _, role := range []string{"", "+standby", "+warmup"} {
		var names []string
		for n := b.CompactArrayLen(); n > 0; n-- {
			sub, first := b.CompactString(), len(names)
			for m := b.CompactArrayLen(); m > 0; m-- {
				names = append(names, fmt.Sprintf("%s_%d", sub, b.Int32()))
			}
			if b.Uvarint() > 0 {
				b.Uvarint()
				b.Uvarint()
				b.CompactArrayLen()
				for i := range names[first:] {
					names[first+i] += fmt.Sprint("@", b.Int32())
				}
			}
		}
		if role == "" || len(names) > 0 {
			out += role + "(" + strings.Join(names, " ") + ")"
		}
	}
	return out
}

var streamsOptions = streams.Options{
	Settings: streams.Settings{
		SessionTimeout: 45 * time.Second, HeartbeatInterval: 5 * time.Second, AssignmentInterval: time.Second, InitialDelay: 3 * time.Second,
		OffsetInterval: time.Minute, RecoveryLag: 10_000,
	},
	MaxSize: 1000,
}
