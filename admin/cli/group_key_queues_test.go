package cli

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension/keyqueues"
	"github.com/streambus/streambus/internal/health/diagnosis"
)

func TestKeyQueuesThatAreNotKnownAreNotEmpty(t *testing.T) {
	const failing = "failing"
	for _, row := range []struct {
		states    [2]keyqueues.State // of the leader; empty if the group is not ordered
		diagnosed bool               // the diagnosis says that it is
		want      string
	}{
		{},
		{states: [2]keyqueues.State{keyqueues.Open, keyqueues.Open}, want: "ordered by key, and no key is blocked\n"},
		{states: [2]keyqueues.State{keyqueues.Open, keyqueues.Unknown}, want: "ordered by key\nthe queues of a:1 are unknown until a member fetches from the leader\n"},
		{states: [2]keyqueues.State{failing, keyqueues.Open}, want: "ordered by key\nthe queues of a:0 are unknown, because the leader did not report them\n"},
		{states: [2]keyqueues.State{failing, failing}, diagnosed: true, want: "ordered by key\nthe queues of a:0, a:1 are unknown, because the leader did not report them\n"},
		{states: [2]keyqueues.State{keyqueues.Barrier, keyqueues.Open}, want: "ordered by key\n" + keyqueues.Barrier.Explain("a:0") + "\n"},
	} {
		c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "a"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		var requests atomic.Int32
		c.ControlKey(int16(kmsg.ListOffsets), func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			requests.Add(1)
			resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
			resp.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: "a"}}
			for i, state := range row.states {
				p := kmsg.ListOffsetsResponseTopicPartition{Partition: int32(i)}
				if state == failing {
					p.ErrorCode = kerr.UnknownServerError.Code
				} else if state != "" {
					keyqueues.Set(&p.UnknownTags, keyqueues.Response{Groups: map[string]keyqueues.LookAhead{"g": {State: state}}})
				}
				resp.Topics[0].Partitions = append(resp.Topics[0].Partitions, p)
			}
			return resp, nil, true
		})
		_, client, done, err := Target{Bootstrap: c.ListenAddrs()}.adminClient(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(done)
		list := GroupDescriptions{{
			Group: "g", Type: shareGroupType, Diagnosis: &diagnosis.Diagnosis{OrderedByKey: row.diagnosed},
			Partitions: []GroupPartition{{Topic: "a", LogEnd: new(int64(9))}, {Topic: "a", Partition: 1, LogEnd: new(int64(9))}},
		}}
		err = addShareStates(t.Context(), client, time.Minute, list)
		first := row.states[0]
		if first == failing {
			first = keyqueues.Unknown
		}
		var out strings.Builder
		_ = WriteKeyOrder(&out, list[0].KeyOrder)
		if out.String() != row.want || list[0].Partitions[0].LookAhead != first || requests.Load() != 1 ||
			errors.Is(err, kerr.UnknownServerError) != (row.states[0] == failing) {
			t.Errorf("%v: %d requests, %v, %+v:\n%s", row.states, requests.Load(), err, list[0].Partitions[0], &out)
		}
	}
}

func TestKeyQueueTableShowsAnyKeyOnOneLine(t *testing.T) {
	for key, want := range map[string]string{
		"a\tb\n\x1b[2J": `a\tb\n\x1b[2J`, "\xff\x00": "base64:/wA=", "": `""`, strings.Repeat("é", 2000): strings.Repeat("é", 30) + "...",
	} {
		queue := KeyQueue{Blocked: 7, Topic: "a", State: "ready"}
		queue.Key, queue.KeyEncoding, queue.KeySize = previewOf([]byte(key))
		var out strings.Builder
		_ = WriteKeyOrder(&out, &KeyOrder{Queues: []KeyQueue{queue}})
		if lines := strings.Split(out.String(), "\n"); len(lines) != 4 || strings.Join(strings.Fields(lines[2]), " ") != want+" 7 a 0 0 0 ready - - - -" {
			t.Errorf("%.20q:\n%s", key, &out)
		}
	}
}
