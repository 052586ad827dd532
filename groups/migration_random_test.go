package groups

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Like TestNoPartitionHasTwoConsumers, but with classic consumers too, so that the group changes its type repeatedly.
func TestNoPartitionHasTwoConsumersDuringMigration(t *testing.T) {
	const seeds, steps = 40, 500
	changes := 0
	for seed := int64(1); seed <= seeds; seed++ {
		w := newConsumers(seed)
		w.classics = []*classicClient{}
		w.run(t, steps)
		changes += w.changes
	}
	if changes < 5*seeds {
		t.Errorf("groups have changed their type %d times", changes)
	}
}

// classicSession is the session timeout of classic consumers. It is shorter than their rebalance timeout, so a member
// that misses a whole rebalance has also lost its session.
const classicSession = 10 * time.Second

// classicClient simulates a classic consumer with an eager assignor, which revokes all partitions before it joins.
type classicClient struct {
	name, id     string
	topics       []string
	generation   int32 // 0 if it must join
	joined       bool  // and has not sent SyncGroup yet
	members      []classic.JoinedMember
	waits        bool // for a response
	lose         bool // drop that response
	has          []string
	lastResponse time.Time
}

func (w *consumers) startClassic() {
	if len(w.classics) >= 4 {
		return
	}
	w.made++
	c := &classicClient{name: fmt.Sprintf("c%d", w.made), lastResponse: w.now, topics: []string{"t"}}
	if w.r.Intn(3) > 0 {
		c.topics = append(c.topics, "u")
	}
	w.classics = append(w.classics, c)
}

func (w *consumers) actClassic(c *classicClient, lose bool) {
	if c.waits {
		return
	}
	c.waits, c.lose = true, lose
	switch {
	case c.generation == 0:
		c.has = nil
		w.made++
		w.note("%s joins", c.name)
		w.step(c.name, classic.JoinGroup{
			Group: "g", MemberID: c.id, NewMemberID: fmt.Sprintf("%s-%d", c.name, w.made), SessionTimeout: classicSession, RebalanceTimeout: rebalanceTimeout,
			ProtocolType: "consumer", Protocols: []classic.Protocol{{Name: "range", Metadata: subscription(c.topics, "")}},
		})
	case c.joined:
		w.note("%s asks for its assignment", c.name)
		w.step(c.name, classic.SyncGroup{Group: "g", MemberID: c.id, Generation: c.generation, Assignments: w.assignClassics(c.members)})
	default:
		w.note("%s beats with %d, has %v", c.name, c.generation, c.has)
		w.step(c.name, classic.Heartbeat{Group: "g", MemberID: c.id, Generation: c.generation})
	}
}

// assignClassics computes the leader's assignment.
func (w *consumers) assignClassics(members []classic.JoinedMember) (out []classic.Assignment) {
	given := map[string][]string{}
	for _, name := range sortedKeys(w.cluster.topics) {
		var subscribers []string
		for _, mb := range members {
			m := kmsg.NewConsumerMemberMetadata()
			must(m.ReadFrom(mb.Metadata))
			if slices.Contains(m.Topics, name) {
				subscribers = append(subscribers, mb.MemberID)
			}
		}
		for p := range int(w.cluster.topics[name].Partitions) {
			if len(subscribers) > 0 {
				to := subscribers[p%len(subscribers)]
				given[to] = append(given[to], fmt.Sprintf("%s/%d", name, p))
			}
		}
	}
	for _, mb := range members {
		a := kmsg.NewConsumerMemberAssignment()
		for _, t := range partitionsOf(given[mb.MemberID]) {
			a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: nameOf(t.Topic), Partitions: t.Partitions})
		}
		out = append(out, classic.Assignment{MemberID: mb.MemberID, Data: a.AppendTo(nil)})
	}
	return out
}

func (w *consumers) hearClassic(c *classicClient, a machine.Reply) {
	c.waits = false
	err := a.Err
	switch v := a.Value.(type) {
	case classic.JoinGroupResponse:
		err = v.Err
		if !c.lose && err == nil {
			c.id, c.generation, c.joined, c.members = v.MemberID, v.Generation, true, v.Members
		}
	case classic.SyncGroupResponse:
		if err = v.Err; !c.lose && err == nil {
			c.joined = false
			m := kmsg.NewConsumerMemberAssignment()
			if len(v.Assignment) > 0 {
				must(m.ReadFrom(v.Assignment))
			}
			for _, t := range m.Topics {
				for _, p := range t.Partitions {
					c.has = append(c.has, fmt.Sprintf("%s/%d", t.Topic, p))
				}
			}
		}
	}
	w.note("%s receives %s, loses it: %v", c.name, showReply(a), c.lose)
	if c.lose {
		return
	}
	c.lastResponse = w.now
	if err != nil {
		if kafkaproto.Code(err) != kafkaproto.ErrRebalanceInProgress.Num {
			c.id = ""
		}
		c.generation, c.has = 0, nil
	}
}

// stopClassic ends a consumer, with or without a LeaveGroup.
func (w *consumers) stopClassic(c *classicClient) {
	w.classics = slices.DeleteFunc(w.classics, func(o *classicClient) bool { return o == c })
	w.note("%s ends", c.name)
	if c.id != "" && w.r.Intn(2) == 0 {
		w.step("anyone", classic.LeaveGroup{Group: "g", Members: []classic.LeavingMember{{MemberID: c.id}}})
	}
}
