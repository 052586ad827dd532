package compat

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const streamsCommand = "org.apache.kafka.tools.streams.StreamsGroupCommand "

// streamsMember is a member of a streams group that runs nothing.
type streamsMember struct {
	t      *testing.T
	client *kgo.Client
	group  string
	epoch  int32
}

// beat sends a heartbeat. The first one brings the topology: it counts what is in a topic.
func (m *streamsMember) beat(topic string) *kmsg.StreamsGroupHeartbeatResponse {
	m.t.Helper()
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch = m.group, "member-1", m.epoch
	if m.epoch == 0 {
		process := "process-1"
		req.RebalanceTimeoutMillis, req.ProcessID = 60_000, &process
		req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{
			SubtopologyID: "0", SourceTopics: []string{topic}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: m.group + "-counts-changelog"}},
		}}}
	}
	at := kadm.NewClient(m.client).FindGroupCoordinators(m.t.Context(), m.group)[m.group]
	resp, err := req.RequestWith(m.t.Context(), m.client.Broker(int(at.NodeID))) // the client does not find the coordinator for this request by itself
	if err != nil || resp.ErrorCode != 0 {
		m.t.Fatalf("heartbeat: %v, %+v", err, resp)
	}
	m.epoch = resp.MemberEpoch
	return resp
}

// toolsOfStreamsGroups compares kafka-streams-groups with our own commands.
func toolsOfStreamsGroups(t *testing.T, x *toolbox) {
	createTopic(t, x.sys, "streamed", 2)
	x.send(t, "streamed", 2, "a", "b", "c", "d", "e")
	x.commitAs(t, "application", "streamed", 1, 2)
	member := streamsMember{t: t, client: openClient(t, x.sys), group: "application"}
	eventually(t, "the member has its tasks", func() bool {
		tasks := member.beat("streamed").ActiveTasks
		return len(tasks) == 1 && len(tasks[0].Partitions) == 2
	})
	ours := newCommands(t, x.sys)
	run := func(line string, want ...string) {
		t.Helper()
		out, err := ours.run("group " + line)
		for _, row := range want {
			if err != nil || !hasLine(out, row) {
				t.Errorf("group %s: no line %q: %v\n%s", line, row, err, out)
			}
		}
	}
	coordinator := x.b.addr + " (" + x.node(t) + ")"
	x.run(t, tool(streamsCommand+"--list"), "application")
	x.run(t, tool(streamsCommand+"--list --state"), "application Stable")
	x.run(t, tool(streamsCommand+"--describe --group application"), "application streamed 0 2", "application streamed 1 0")
	x.run(t, tool(streamsCommand+"--describe --group application --state"), "application "+coordinator+" sticky Stable 1")
	if out := x.run(t, tool(streamsCommand+"--describe --group application --members")); !strings.Contains(squeeze(out), "application member-1 process-1 kgo ACTIVE: 0:[0,1]") {
		t.Errorf("the member does not show as it is:\n%s", out)
	}
	run("list --type streams", "application streams Stable streams "+x.node(t)+" 2 ...") // the diagnosis follows
	run("describe application", "streamed 0 1 3 2 member-1 ...", "streamed 1 2 2 0 member-1 ...")
	run("describe application --members", "member-1 - /127.0.0.1 kgo 2 0_0 0_1 -")
	if out, err := ours.run("group reset-offsets application --topic streamed --to-earliest --execute"); err == nil || !strings.Contains(err.Error(), "its state is Stable with 1 members") {
		t.Errorf("%v\n%s", err, out)
	}

	member.epoch = -1
	member.beat("streamed")
	run("reset-offsets application --topic streamed --to-earliest --execute", "application streamed 0 1 0", "application streamed 1 2 0")
	x.run(t, tool(streamsCommand+"--reset-offsets --group application --input-topic streamed --to-latest --execute"), "application streamed 0 3", "application streamed 1 2")
	run("describe application", "streamed 0 3 3 0 - - -")
	x.run(t, tool(streamsCommand+"--delete --group application"), "Deletion of requested streams groups ('application') was successful.")
	if out, err := ours.run("group describe application"); err == nil {
		t.Errorf("the group is still there:\n%s", out)
	}
}
