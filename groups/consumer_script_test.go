package groups

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Script commands for consumer groups:
//
//	topics t=3 u=2                  sets the cluster's topics
//	beat id=m1 epoch=0 topics=(t)   a heartbeat; with epoch 0 it has all required fields
//	describe-consumers

// cluster holds the topics of a script. A topic's ID is its name, followed by a number if it was re-created.
type cluster struct {
	version int64
	topics  map[string]topics.Topic
	created map[int64][]string // by version
	racks   string             // of all partitions
}

func topicID(name string) (id kafkaproto.TopicID) {
	copy(id[:], name)
	return id
}

// with returns the cluster after a change.
func (c *cluster) with(change func(*cluster)) *cluster {
	next := &cluster{version: c.version + 1, topics: map[string]topics.Topic{}, created: map[int64][]string{}, racks: c.racks}
	for version, names := range c.created {
		next.created[version] = names
	}
	for name, t := range c.topics {
		next.topics[name] = t
	}
	change(next)
	return next
}

func (c *cluster) set(name string, partitions int) {
	if _, ok := c.topics[name]; !ok {
		c.created[c.version] = append(c.created[c.version], name)
	}
	c.topics[name] = topics.Topic{Name: name, ID: topicID(name), Partitions: int32(partitions)}
}

func (c *cluster) Version() int64 { return c.version }
func (c *cluster) Topic(name string) (topics.Topic, bool) {
	t, ok := c.topics[name]
	return t, ok
}
func (c *cluster) TopicByID(id kafkaproto.TopicID) (topics.Topic, bool) {
	return c.Topic(nameOf(id))
}
func (c *cluster) Hash(t topics.Topic) uint64 {
	return topics.Hash(t, func(int32) []string { return []string{c.racks} })
}
func (c *cluster) Names() func() (string, bool) {
	names := sortedKeys(c.topics)
	return func() (string, bool) {
		if len(names) == 0 {
			return "", false
		}
		name := names[0]
		names = names[1:]
		return name, true
	}
}
func (c *cluster) CreatedSince(version int64) (names []string, ok bool) {
	for version++; version <= c.version; version++ {
		names = append(names, c.created[version]...)
	}
	return names, true
}

func nameOf(id kafkaproto.TopicID) string { return string(bytes.TrimRight(id[:], "\x00")) }

// setTopics is the command "topics": one=3 sets a topic, one=0 deletes it, racks=a moves all partitions.
func (s *script) setTopics(a args) {
	s.cluster = s.cluster.with(func(c *cluster) {
		for _, arg := range a.d.CmdArgs {
			switch n := a.str(arg.Key, ""); {
			case arg.Key == "racks":
				c.racks = n
			case n == "0":
				delete(c.topics, arg.Key)
			default:
				c.set(arg.Key, int(number(n)))
			}
		}
	})
	s.step("", Metadata{Options: s.o, Topics: s.cluster})
}

func (a args) beat(g, id string) (string, any) {
	in := consumer.Heartbeat{
		Group: g, MemberID: id, Epoch: int32(a.int("epoch", 0)), InstanceID: a.text("instance"), Rack: a.text("rack"), ClientID: a.str("client", "c"),
		ClientHost: "/10.0.0.1", RebalanceTimeout: a.duration("rebalance", -1), Pattern: a.text("pattern"), Assignor: a.opt("assignor"),
	}
	in.Topics, _ = a.vals("topics")
	if in.Epoch == 0 {
		in.RebalanceTimeout, in.TellsOwned = a.duration("rebalance", time.Minute), true
		if in.Topics == nil && in.Pattern == nil {
			in.Topics = []string{"t"}
		}
	}
	if owns, ok := a.vals("owns"); ok {
		in.TellsOwned, in.Owned = true, partitionsOf(owns)
	}
	if denied, ok := a.vals("denied"); ok {
		in.MayDescribe = func(topic string) bool { return !slices.Contains(denied, topic) }
	}
	return "beat " + id, in
}

// text returns an optional argument, for which "-" means empty.
func (a args) text(name string) *string {
	s := a.opt(name)
	if s != nil && *s == "-" {
		*s = ""
	}
	return s
}

// partitionsOf parses t/0, t/1 and so on; "-" means none.
func partitionsOf(names []string) (ps assign.Partitions) {
	slices.Sort(names)
	for _, name := range names {
		topic, partition, ok := strings.Cut(name, "/")
		if !ok {
			continue
		}
		if n := len(ps); n == 0 || nameOf(ps[n-1].Topic) != topic {
			ps = append(ps, assign.TopicPartitions{Topic: topicID(topic)})
		}
		last := &ps[len(ps)-1].Partitions
		*last = append(*last, int32(number(partition)))
	}
	return ps
}

func showPartitions(ps assign.Partitions) string {
	var out []string
	for _, t := range ps {
		for _, p := range t.Partitions {
			out = append(out, fmt.Sprintf("%s/%d", nameOf(t.Topic), p))
		}
	}
	return "(" + strings.Join(out, " ") + ")"
}

func showBeat(a *consumer.HeartbeatResponse) string {
	out := fmt.Sprintf("member=%s epoch=%d", a.MemberID, a.Epoch)
	if a.IsAssigned {
		out += " assigned=" + showPartitions(a.Assigned)
	}
	return out
}

func showConsumers(d consumer.DescribedGroup) string {
	out := fmt.Sprintf("%s epoch=%d target=%d assignor=%s", d.State, d.Epoch, d.TargetEpoch, d.Assignor)
	list := func(topics []consumer.DescribedTopic) string {
		var ps assign.Partitions
		for _, t := range topics {
			ps = append(ps, t.TopicPartitions)
		}
		return showPartitions(ps)
	}
	for _, mb := range d.Members {
		out += fmt.Sprintf("\n  %s%s client=%s%s epoch=%d topics=%v", mb.MemberID, showInstance(mb.InstanceID), mb.ClientID, mb.ClientHost, mb.Epoch, mb.Topics)
		if mb.Pattern != "" {
			out += " pattern=" + mb.Pattern
		}
		if mb.Rack != nil {
			out += " rack=" + *mb.Rack
		}
		if mb.Classic {
			out += " classic"
		}
		out += fmt.Sprintf(" has=%s target=%s", list(mb.Assigned), list(mb.Target))
	}
	return out
}

// showConsumerRecord decodes a record by Kafka's schemas, not by the code under test.
func showConsumerRecord(r machine.Record) string {
	k := kbin.Reader{Src: r.Key}
	version, group := k.Int16(), k.String()
	name := group
	if len(k.Src) > 0 {
		name += " " + k.String()
	}
	what := map[int16]string{3: "epoch", 4: "partition-metadata", 5: "member", 6: "target", 7: "target", 8: "now", 16: "pattern"}[version]
	if r.Value == nil {
		return what + " " + name + " gone"
	}
	b := &kbin.Reader{Src: r.Value[2:]}
	out := what + " " + name + " "
	switch version {
	case 3:
		out += fmt.Sprint(b.Int32())
		if hash := taggedNumber(b); hash != 0 {
			out += fmt.Sprintf(" hash=%04x", uint16(hash))
		}
	case 5:
		out += showMemberRecord(b)
	case 6:
		out += fmt.Sprintf("epoch=%d at=%s", b.Int32(), showTime(taggedNumber(b)))
	case 7:
		out += showTopicPartitions(b)
		b.Uvarint()
	case 8:
		out += fmt.Sprintf("epoch=%d previous=%d %s ", b.Int32(), b.Int32(), []string{"stable", "unrevoked", "unreleased"}[b.Int8()])
		out += showTopicPartitions(b)
		if revoking := showTopicPartitions(b); revoking != "()" {
			out += " revoking " + revoking
		}
		b.Uvarint()
	case 16:
		out += fmt.Sprintf("%v version=%d at=%s", names(b), b.Int64(), showTime(b.Int64()))
		b.Uvarint()
	}
	if !b.Ok() || len(b.Src) > 0 {
		panic(fmt.Sprintf("%s: %x", out, r.Value))
	}
	return out
}

// taggedNumber reads tagged fields of which the first may be an int64.
func taggedNumber(b *kbin.Reader) (n int64) {
	if b.Uvarint() > 0 {
		b.Uvarint()
		b.Uvarint()
		n = b.Int64()
	}
	return n
}

func names(b *kbin.Reader) (out []string) {
	for n := b.CompactArrayLen(); n > 0; n-- {
		out = append(out, b.CompactString())
	}
	return out
}

func showMemberRecord(b *kbin.Reader) string {
	instance, rack := b.CompactNullableString(), b.CompactNullableString()
	out := fmt.Sprintf("client=%s%s topics=%v", b.CompactString(), b.CompactString(), names(b))
	if instance != nil {
		out += " instance=" + *instance
	}
	if rack != nil {
		out += " rack=" + *rack
	}
	if pattern := b.CompactNullableString(); *pattern != "" {
		out += " pattern=" + *pattern
	}
	out += fmt.Sprintf(" rebalance=%d", b.Int32())
	if assignor := b.CompactNullableString(); assignor != nil {
		out += " assignor=" + *assignor
	}
	b.Uvarint() // one tagged field
	b.Uvarint()
	b.Uvarint()
	if b.Uvarint() == 0 {
		return out
	}
	out += fmt.Sprintf(" classic session=%d", b.Int32())
	for n := b.CompactArrayLen(); n > 0; n-- {
		out += fmt.Sprintf(" %s=(%s)", b.CompactString(), showSubscription(b.CompactBytes()))
		b.Uvarint()
	}
	b.Uvarint()
	return out
}

// showTopicPartitions reads partitions, with the epochs in which they were assigned if there are any.
func showTopicPartitions(b *kbin.Reader) string {
	var out []string
	for n := b.CompactArrayLen(); n > 0; n-- {
		name := nameOf(b.Uuid())
		var partitions []int32
		for m := b.CompactArrayLen(); m > 0; m-- {
			partitions = append(partitions, b.Int32())
		}
		epochs := make([]string, len(partitions))
		if b.Uvarint() > 0 {
			b.Uvarint()
			b.Uvarint()
			b.CompactArrayLen()
			for i := range epochs {
				epochs[i] = fmt.Sprint("@", b.Int32())
			}
		}
		for i, p := range partitions {
			out = append(out, fmt.Sprintf("%s/%d%s", name, p, epochs[i]))
		}
	}
	return "(" + strings.Join(out, " ") + ")"
}
