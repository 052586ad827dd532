package operations

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestOnlyTopicsBeingReassignedArePolled(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "moves", "waits", "stays"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	var mu sync.Mutex
	var requested []string
	c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		mu.Lock()
		defer mu.Unlock()
		topics := req.(*kmsg.MetadataRequest).Topics
		if topics == nil {
			requested = append(requested, "all")
		}
		for _, topic := range topics {
			requested = append(requested, value(topic.Topic))
		}
		return nil, nil, false
	})
	since := func() []string { // the topics requested since the last call
		mu.Lock()
		defer mu.Unlock()
		was := requested
		requested = nil
		return was
	}
	target := Target{Bootstrap: c.ListenAddrs()}
	admin, client, done, err := target.adminClient(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	topics, err := kadm.NewClient(client).ListTopics(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	to := topics["moves"].Partitions[0].Replicas
	m := reassigner{admin: admin, client: client, timeout: target.timeout(), list: MoveList{{Topic: "moves", To: to, Result: moveStarted}, {Topic: "waits", To: to, Result: movePending}}}
	for _, want := range [][]string{{"moves"}, nil} {
		since()
		if err := m.poll(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := since(); !slices.Equal(got, want) || m.list[0].Result != moveDone || m.list[1].Result != movePending {
			t.Errorf("asked for %v, not %v: %+v", got, want, m.list)
		}
	}
}

func TestReassignmentsAreStaggeredAndElectLeadersOnCompletion(t *testing.T) {
	const partitions = 7
	c, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.SeedTopics(partitions, "moves"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	var mu sync.Mutex
	var requests []string
	note := func(what string, n int) {
		mu.Lock()
		defer mu.Unlock()
		requests = append(requests, fmt.Sprint(what, n))
	}
	c.ControlKey(int16(kmsg.AlterPartitionAssignments), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		note("move", len(req.(*kmsg.AlterPartitionAssignmentsRequest).Topics[0].Partitions))
		return req.ResponseKind(), nil, true
	})
	c.ControlKey(int16(kmsg.ElectLeaders), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		note("elect", len(req.(*kmsg.ElectLeadersRequest).Topics[0].Partitions))
		return req.ResponseKind(), nil, true
	})
	c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) { // every move has ended, and broker 1 leads still
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		host, port, _ := net.SplitHostPort(c.ListenAddrs()[0])
		number, _ := strconv.Atoi(port)
		resp.ControllerID, resp.Brokers = 0, []kmsg.MetadataResponseBroker{{Host: host, Port: int32(number)}}
		resp.Topics = []kmsg.MetadataResponseTopic{{Topic: kmsg.StringPtr("moves")}}
		for p := range int32(partitions) {
			resp.Topics[0].Partitions = append(resp.Topics[0].Partitions, kmsg.MetadataResponseTopicPartition{Partition: p, Leader: 1, Replicas: []int32{0, 1}})
		}
		return resp, nil, true
	})
	target := Target{Bootstrap: c.ListenAddrs()}
	admin, client, done, err := target.adminClient(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	m := reassigner{admin: admin, client: client, timeout: target.timeout()}
	for p := range int32(partitions) {
		m.list = append(m.list, PartitionMove{Topic: "moves", Partition: p, From: []int32{1}, To: []int32{0, 1}})
	}
	if err := m.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	if got, want := strings.Join(requests, " "), "move1 move1 move1 move1 move1 elect5 move1 move1 elect2"; got != want {
		t.Errorf("asked for %s, not %s", got, want)
	}
}

func TestRejectedRequestLeavesNoMoveInProgress(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.SeedTopics(1, "a"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.AlterPartitionAssignments), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		return resp, nil, true
	})
	list, err := MovePartitions(t.Context(), Target{Bootstrap: c.ListenAddrs()}, MovePartitionsOptions{Partitions: []PartitionSelection{{Topic: "a"}}, To: []int32{1}})
	if len(list) != 1 || list[0].Result != movePending || !strings.Contains(fmt.Sprint(err), "0 still in progress, 1 not started") {
		t.Errorf("got %+v, %v", list, err)
	}
}
