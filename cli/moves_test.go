package cli

import (
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestOnlyTopicsThatMoveAreLookedAt(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "moves", "waits", "stays"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	var mu sync.Mutex
	var asked []string
	c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		mu.Lock()
		defer mu.Unlock()
		topics := req.(*kmsg.MetadataRequest).Topics
		if topics == nil {
			asked = append(asked, "all")
		}
		for _, topic := range topics {
			asked = append(asked, value(topic.Topic))
		}
		return nil, nil, false
	})
	since := func() []string { // what was asked for since the last call
		mu.Lock()
		defer mu.Unlock()
		was := asked
		asked = nil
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
	m := mover{admin: admin, client: client, timeout: target.timeout(), list: MoveList{{Topic: "moves", To: to, Result: moveStarted}, {Topic: "waits", To: to, Result: moveWaits}}}
	for _, want := range [][]string{{"moves"}, nil} {
		since()
		if err := m.look(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := since(); !slices.Equal(got, want) || m.list[0].Result != moveDone || m.list[1].Result != moveWaits {
			t.Errorf("asked for %v, not %v: %+v", got, want, m.list)
		}
	}
}
