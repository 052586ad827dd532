package standby

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

var (
	now        = time.UnixMilli(1_000_000)
	following  = &controller.Link{State: controller.LinkFollowing, Deadline: now.UnixMilli()}
	handedOver = &controller.Link{State: controller.LinkFollowing, Epoch: 1, Deadline: now.UnixMilli() + 1}
	holding    = &controller.Link{State: controller.LinkHolding, Deadline: now.UnixMilli() + 1}
	promoting  = &controller.Link{State: controller.LinkPromoting}
)

func TestDecide(t *testing.T) {
	t.Parallel()
	clients := []struct {
		software string
		flexible bool
	}{{"apache-kafka-java", true}, {"librdkafka", true}, {"kgo", true}, {"kafka-python", false}, {"", false}, {"", true}, {"platformatic-kafka", true}}
	actions := map[byte]Action{'s': Serve, 'w': Wait, 'p': Relay, '-': Reject}
	// One letter per client.
	for key, row := range map[kmsg.Key]struct{ switching, handedOver, following string }{
		kmsg.ApiVersions:      {"sssssss", "sssssss", "sssssss"},
		kmsg.SASLAuthenticate: {"sssssss", "sssssss", "sssssss"},
		kmsg.DescribeCluster:  {"sssssss", "sssssss", "sssssss"},
		kmsg.InitProducerID:   {"sssssss", "sssssss", "sssssss"},
		kmsg.Metadata:         {"wwwwwww", "sssssss", "sssssss"},
		kmsg.FindCoordinator:  {"wwwwwww", "sssssss", "sssssss"},
		kmsg.Produce:          {"wwwwwww", "----ppp", "-------"},
		kmsg.OffsetCommit:     {"wwwwwww", "----ppp", "-------"},
		kmsg.Fetch:            {"wwwwwww", "-----ss", "-------"},
		kmsg.Heartbeat:        {"wwwwwww", "-----pp", "-------"},
		kmsg.LeaveGroup:       {"wwwwwww", "ppppppp", "-------"},
		kmsg.JoinGroup:        {"wwwwwww", "-------", "-------"},
		kmsg.EndTxn:           {"wwwwwww", "-------", "-------"},
		kmsg.CreateTopics:     {"wwwwwww", "-------", "-------"},
	} {
		states := map[*controller.Link]string{nil: "sssssss", holding: row.switching, promoting: row.switching, handedOver: row.handedOver, following: row.following}
		for l, want := range states {
			for i, c := range clients {
				req := key.Request()
				if c.flexible {
					req.SetVersion(req.MaxVersion())
				}
				if got := Decide(Situation{Now: now, Link: l, Client: Classify(c.software, "", req)}, req); got != actions[want[i]] {
					t.Errorf("%s from %+v, link %+v: %s, want %s", key.Name(), c, l, got, actions[want[i]])
				}
			}
		}
	}
	if got := Decide(Situation{Now: now, Link: handedOver, Waited: true}, &kmsg.InitProducerIDRequest{TransactionalID: new("id")}); got != Reject {
		t.Errorf("transactional InitProducerID: %s", got)
	}
}

func TestHeldProduceIsRelayedUnlessItCouldOvertake(t *testing.T) {
	t.Parallel()
	for rejectedIn, want := range map[*controller.Link]Action{following: Relay, handedOver: Reject} {
		var conn Conn
		conn.Rejected(now, rejectedIn, Client{})
		if got := Decide(Situation{Now: now, Link: handedOver, Conn: conn, Waited: true}, &kmsg.ProduceRequest{}); got != want {
			t.Errorf("after a rejection in epoch %d: %s, want %s", rejectedIn.Epoch, got, want)
		}
	}
}

func TestRejectionsCloseTheConnection(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for software, want := range map[string]struct{ timer, grace time.Duration }{
		"apache-kafka-java": {60 * ms, 250 * ms}, "kafka-python": {0, 60 * ms}, "sarama": {0, 250 * ms},
	} {
		client := Classify(software, "", &kmsg.FetchRequest{})
		var conn Conn
		if closeConn, delay := conn.Rejected(now, following, client); closeConn != (want.timer > 0) || delay != want.timer {
			t.Errorf("%s, first rejection: close %v after %v", software, closeConn, delay)
		}
		for _, after := range []time.Duration{want.grace - ms, want.grace} {
			if closeConn, delay := conn.Rejected(now.Add(after), following, client); closeConn != (after == want.grace) || delay != 0 {
				t.Errorf("%s, rejection at %v: close %v after %v", software, after, closeConn, delay)
			}
		}
	}
}

func TestCoordinatorWorkarounds(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		software, version    string
		api                  int16
		unknownID, failsOnce bool
	}{
		{software: "kgo", api: 4, unknownID: true},
		{api: 2, unknownID: true},
		{api: 0},
		{api: 4},
		{software: "apache-kafka-java", api: 2},
		{software: "librdkafka", failsOnce: true},
		{software: "confluent-kafka-go", failsOnce: true},
		{software: "wrapper", version: "1.0-rdkafka-2.8", failsOnce: true},
	} {
		client := Classify(c.software, c.version, &kmsg.FindCoordinatorRequest{Version: c.api})
		if id := client.CoordinatorID(1); (id != 1) != c.unknownID {
			t.Errorf("%+v: coordinator id %d", c, id)
		}
		var conn Conn
		for _, step := range []struct {
			second int
			group  string
			fails  bool
		}{{0, "a", false}, {1, "a", false}, {3, "a", true}, {6, "a", false}, {9, "b", false}, {70, "b", false}, {72, "b", true}} {
			if got := conn.FailLookup(now.Add(time.Duration(step.second)*time.Second), client, step.group); got != (step.fails && c.failsOnce) {
				t.Errorf("%+v, lookup %+v: %v", c, step, got)
			}
		}
	}
}

func TestForwardingWaitsOnlyDuringASwitch(t *testing.T) {
	t.Parallel()
	paused := &controller.Link{State: controller.LinkFollowing, Deadline: now.UnixMilli() + 1}
	for l, want := range map[*controller.Link]Action{nil: Serve, following: Forward, paused: Wait, holding: Wait, promoting: Wait} {
		if got := Decide(Situation{Now: now, Link: l, Forwarding: true}, &kmsg.ProduceRequest{}); got != want {
			t.Errorf("link %+v: %s, want %s", l, got, want)
		}
		if got := Decide(Situation{Now: now, Link: l, Forwarding: true, Local: true}, &kmsg.FetchRequest{}); got != Serve {
			t.Errorf("link %+v, local request: %s", l, got)
		}
	}
}
