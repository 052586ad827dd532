package groups

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Script commands for share groups:
//
//	share-beat id=m1 epoch=0 topics=(t)    a heartbeat
//	share-alter offsets=(t/0:5)            sets start offsets
//	share-delete-offsets topics=(t)
//	share-partitions, describe-share
//	outcome [error=NOT_COORDINATOR] [of=(t/0)]
//
// Messages to share coordinators are printed with "send", and stay in flight until an outcome command.

func (a args) shareInput(g, id string) (string, any) {
	switch a.d.Cmd {
	case "share-beat":
		in := share.Heartbeat{Group: g, MemberID: id, Epoch: int32(a.int("epoch", 0)), Rack: a.text("rack"), ClientID: a.str("client", "c"), ClientHost: "/10.0.0.1"}
		if in.Topics, _ = a.vals("topics"); in.Topics == nil && in.Epoch == 0 {
			in.Topics = []string{"t"}
		}
		return "beat " + id, in
	case "share-alter":
		in := share.AlterOffsets{Group: g}
		for _, o := range a.offsets() {
			if n := len(in.Topics); n == 0 || in.Topics[n-1].Name != o.Topic {
				in.Topics = append(in.Topics, share.TopicOffsets{Name: o.Topic})
			}
			last := &in.Topics[len(in.Topics)-1]
			last.Partitions = append(last.Partitions, share.PartitionOffset{Partition: int32(o.Partition), Start: o.Offset})
		}
		return "alter", in
	case "share-delete-offsets":
		topics, _ := a.vals("topics")
		return "delete-offsets", share.DeleteOffsets{Group: g, Topics: topics}
	case "share-partitions":
		return "partitions", share.ListPartitions{Group: g}
	case "describe-share":
		return "describe", share.DescribeGroup{Group: g}
	}
	return "", nil
}

// outcomes completes all messages in flight, or those for the given partitions.
func (s *script) outcomes(a args) {
	only, some := a.vals("of")
	sent := s.sent
	s.sent = nil
	for _, m := range sent {
		change := m.Message.(share.StateChange)
		if some && !strings.Contains(" "+strings.Join(only, " ")+" ", fmt.Sprintf(" %s/%d ", nameOf(change.Topic), change.Partition)) {
			s.sent = append(s.sent, m)
			continue
		}
		o := machine.Outcome{Send: m}
		switch a.str("error", "") {
		case "":
		case "NOT_COORDINATOR":
			o.Err = kafkaproto.ErrNotCoordinator
		default:
			o.Err = kafkaproto.ErrFencedStateEpoch
		}
		s.step("", o)
	}
}

func showStateChange(c share.StateChange) string {
	if c.Delete {
		return fmt.Sprintf("delete %s %s/%d", c.Group, nameOf(c.Topic), c.Partition)
	}
	return fmt.Sprintf("begin %s %s/%d epoch=%d start=%d", c.Group, nameOf(c.Topic), c.Partition, c.StateEpoch, c.Start)
}

func showNamed(topics []share.NamedPartitions) string {
	var ps assign.Partitions
	for _, t := range topics {
		ps = append(ps, t.TopicPartitions)
	}
	return showPartitions(ps)
}

// showShareReply prints the responses that are specific to share groups.
func showShareReply(value any) (out string, ok bool) {
	switch v := value.(type) {
	case *share.HeartbeatResponse:
		out = fmt.Sprintf("member=%s epoch=%d", v.MemberID, v.Epoch)
		if v.IsAssigned {
			out += " assigned=" + showPartitions(v.Assigned)
		}
	case share.DescribedGroup:
		out = fmt.Sprintf("%s epoch=%d target=%d assignor=%s", v.State, v.Epoch, v.TargetEpoch, v.Assignor)
		for _, mb := range v.Members {
			out += fmt.Sprintf("\n  %s client=%s%s epoch=%d topics=%v has=%s", mb.MemberID, mb.ClientID, mb.ClientHost, mb.Epoch, mb.Topics, showNamed(mb.Assigned))
		}
	case []share.NamedPartitions:
		out = showNamed(v)
	case []share.AlteredTopic:
		for _, t := range v {
			for _, p := range t.Partitions {
				out += fmt.Sprintf("%s/%d %s ", t.Name, p.Partition, showErr(p.Err))
			}
		}
	case []share.DeletedTopic:
		for _, t := range v {
			out += fmt.Sprintf("%s %s ", t.Name, showErr(t.Err))
		}
	default:
		return "", false
	}
	return strings.TrimSpace(out), true
}

// showShareRecord decodes a record by Kafka's schemas, not by the code under test.
func showShareRecord(r machine.Record) string {
	k := kbin.Reader{Src: r.Key}
	version, name := k.Int16(), k.String()
	if len(k.Src) > 0 {
		name += " " + k.String()
	}
	out := map[int16]string{10: "member", 11: "epoch", 12: "target", 13: "target", 14: "now", 15: "states"}[version] + " " + name + " "
	if r.Value == nil {
		return out + "gone"
	}
	b := &kbin.Reader{Src: r.Value[2:]}
	switch version {
	case 10:
		rack := b.CompactNullableString()
		out += fmt.Sprintf("client=%s%s topics=%v", b.CompactString(), b.CompactString(), names(b))
		if rack != nil {
			out += " rack=" + *rack
		}
		b.Uvarint()
	case 11:
		out += fmt.Sprintf("%d hash=%04x", b.Int32(), uint16(b.Int64()))
		b.Uvarint()
	case 12:
		out += fmt.Sprintf("epoch=%d at=%s", b.Int32(), showTime(taggedNumber(b)))
	case 13:
		out += showTopicPartitions(b)
		b.Uvarint()
	case 14:
		out += fmt.Sprintf("epoch=%d previous=%d state=%d ", b.Int32(), b.Int32(), b.Int8()) + showTopicPartitions(b)
		b.Uvarint()
	case 15:
		out += "initializing=" + showStates(b, true) + " ready=" + showStates(b, true) + " deleting=" + showStates(b, false)
		b.Uvarint()
	}
	if !b.Ok() || len(b.Src) > 0 {
		panic(fmt.Sprintf("%s: %x", out, r.Value))
	}
	return out
}

func showStates(b *kbin.Reader, withPartitions bool) string {
	var out []string
	for n := b.CompactArrayLen(); n > 0; n-- {
		name := nameOf(b.Uuid())
		if reported := b.CompactString(); reported != name {
			panic(reported)
		}
		if !withPartitions {
			out = append(out, name)
		} else {
			for m := b.CompactArrayLen(); m > 0; m-- {
				out = append(out, fmt.Sprintf("%s/%d", name, b.Int32()))
			}
		}
		b.Uvarint()
	}
	return "(" + strings.Join(out, " ") + ")"
}

var shareOptions = share.Options{
	Times:   share.Times{SessionTimeout: 45 * time.Second, HeartbeatInterval: 5 * time.Second, AssignmentInterval: time.Second},
	MaxSize: 200, InitializeRetry: 30 * time.Second,
}
