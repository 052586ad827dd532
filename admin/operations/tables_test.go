package operations_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/extension/keyqueues"
	"github.com/streambus/streambus/internal/health/diagnosis"
)

func isUsage(err error) bool {
	var u *operations.UsageError
	return errors.As(err, &u)
}

func TestUnhealthyPartitionsAreCounted(t *testing.T) {
	d := &operations.ClusterDescription{Options: operations.DescribeClusterOptions{Partitions: true}, Nodes: []operations.NodeDescription{{ID: 1, State: operations.NodeUp}, {ID: 2, State: operations.NodeUp}}}
	for i, p := range []kmsg.MetadataResponseTopicPartition{
		{Leader: 1, Replicas: []int32{1, 2, 3}, ISR: []int32{3, 2, 1}},
		{Leader: 2, Replicas: []int32{1, 2, 3}, ISR: []int32{2}},
		{Leader: -1, Replicas: []int32{1, 2, 3}},
		{Leader: 1, Replicas: []int32{1}, ISR: []int32{1}}, // min ISR 2 is capped at the replica count
	} {
		p.Partition = int32(i)
		d.Count("t", &p)
	}
	d.ClassifyUnhealthy(map[string]int{"t": 2})
	want := operations.ClusterTotals{Partitions: 4, Replicas: 10, UnderReplicated: 2, UnderMinISR: 2, Leaderless: 1, NotPreferred: 1}
	if d.Totals != want {
		t.Errorf("got %+v, want %+v", d.Totals, want)
	}
	if n := d.Nodes[2]; n.ID != 3 || n.State != operations.NodeMissing || n.Replicas != 3 || d.Nodes[0].Leaders != 2 {
		t.Errorf("%+v", d.Nodes)
	}
	golden(t, strings.SplitAfter(table(t, cli.WithTable(d, cli.WriteClusterDescription)), "VERSION\n")[1], `
	1     -        -     -      up       2        4         -      -     -     -
	2     -        -     -      up       1        3         -      -     -     -
	3     -        -     -      missing  0        3         -      -     -     -

	TOPIC  PARTITION  LEADER  REPLICAS  ISR  MIN-ISR  TROUBLE
	t      1          2       1,2,3     2    2        under min ISR, under-replicated, not led by preferred replica
	t      2          none    1,2,3     -    2        without leader, under min ISR, under-replicated
	`)
}

// quorumResponse describes a quorum in which one voter has never contacted the leader.
func quorumResponse() *kmsg.DescribeQuorumResponse {
	member := func(id int32, end, heard int64) kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
		m := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		m.ReplicaID, m.LogEndOffset, m.LastFetchTimestamp, m.LastCaughtUpTimestamp = id, end, heard, heard
		return m
	}
	p := kmsg.NewDescribeQuorumResponseTopicPartition()
	p.LeaderID, p.LeaderEpoch, p.HighWatermark = 1, 7, 40
	p.CurrentVoters = append(p.CurrentVoters, member(2, -1, -1), member(1, 42, 1000))
	p.Observers = append(p.Observers, member(0, 30, 500))
	t := kmsg.NewDescribeQuorumResponseTopic()
	t.Topic, t.Partitions = "__cluster_metadata", append(t.Partitions, p)
	node, l := kmsg.NewDescribeQuorumResponseNode(), kmsg.NewDescribeQuorumResponseNodeListener()
	node.NodeID, l.Name, l.Host, l.Port = 2, "CONTROLLER", "::1", 9093
	node.Listeners = append(node.Listeners, l)
	resp := kmsg.NewPtrDescribeQuorumResponse()
	resp.Topics, resp.Nodes = append(resp.Topics, t), append(resp.Nodes, node)
	return resp
}

func TestQuorumIsShownWithMemberLag(t *testing.T) {
	quorum := quorumResponse()
	d := &operations.ClusterDescription{Controller: 1, ControllerEpoch: 7, Quorum: operations.QuorumOf(&quorum.Topics[0].Partitions[0], quorum.Nodes), Nodes: []operations.NodeDescription{{ID: 1, Roles: []string{"broker"}}}}
	d.AddControllers()
	var nodes []string
	for _, n := range d.Nodes {
		nodes = append(nodes, fmt.Sprint(n.ID, n.Address, n.Roles))
	}
	if got := strings.Join(nodes, " "); got != "0[controller] 1[broker controller] 2[::1]:9093[controller]" {
		t.Errorf("nodes %s", got)
	}
	for _, m := range d.Quorum.Members {
		if m.LastFetch != nil {
			*m.LastFetch, *m.LastCaughtUp = m.LastFetch.UTC(), m.LastCaughtUp.UTC()
		}
	}
	golden(t, strings.SplitAfter(strings.Split(table(t, cli.WithTable(d, cli.WriteClusterDescription)), "\n\nNODE")[0]+"\n", "led by preferred replica  0\n\n")[1], `
	QUORUM  STATUS    END  LAG  LAST-FETCH                LAST-CAUGHT-UP            DIRECTORY
	1       leader    42   0    1970-01-01T00:00:01.000Z  1970-01-01T00:00:01.000Z  -
	2       voter     -    -    -                         -                         -
	0       observer  30   12   1970-01-01T00:00:00.500Z  1970-01-01T00:00:00.500Z  -
	`)
	if !strings.HasPrefix(table(t, cli.WithTable(d, cli.WriteClusterDescription)), "cluster                       -\ncontroller                    1 (epoch 7)\n") {
		t.Errorf("got\n%s", table(t, cli.WithTable(d, cli.WriteClusterDescription)))
	}
}

func TestDefaultsComeFromTheLastSynonym(t *testing.T) {
	set, def, own := kmsg.ConfigSourceDynamicTopicConfig, kmsg.ConfigSourceDefaultConfig, "5"
	entry := func(name string, value *string, source kmsg.ConfigSource, sensitive bool, synonyms ...string) operations.ConfigEntry {
		e := kmsg.NewDescribeConfigsResponseResourceConfig()
		e.Name, e.Value, e.Source, e.IsSensitive = name, value, source, sensitive
		for _, s := range synonyms {
			y := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
			y.Name, y.Value, y.Source = name, &s, def
			e.ConfigSynonyms = append(e.ConfigSynonyms, y)
		}
		return e
	}
	diff := operations.DiffDefaults(operations.ConfigResource{Kind: "topic", Name: "a"}, []operations.ConfigEntry{
		entry("as.by.default", &own, def, false, "5"),
		entry("differs", &own, set, false, "7"),
		entry("hidden", nil, set, true, "7"),
		entry("hidden.default", nil, def, true),
		entry("no.default", &own, set, false),
		entry("set.to.default", &own, set, false, "5"),
	})
	golden(t, table(t, cli.WithTable(diff, cli.WriteConfigDiff)), `
	KEY         topic a   default
	differs     5         7
	hidden      (hidden)  7
	no.default  5         -
	`)
	golden(t, table(t, cli.WithTable(operations.DiffDefaults(operations.ConfigResource{Kind: "broker"}, nil), cli.WriteConfigDiff)), "broker default and default do not differ\n")
}

func featuresResponse(epoch int64, level int16, supported map[string][2]int16) *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.FinalizedFeaturesEpoch = epoch
	resp.FinalizedFeatures = []kmsg.ApiVersionsResponseFinalizedFeature{{Name: "a", MaxVersionLevel: level, MinVersionLevel: level}}
	for name, r := range supported {
		resp.SupportedFeatures = append(resp.SupportedFeatures, kmsg.ApiVersionsResponseSupportedFeature{Name: name, MinVersion: r[0], MaxVersion: r[1]})
	}
	return resp
}

func TestSupportedFeatureRangesAreIntersected(t *testing.T) {
	got := operations.CommonFeatures([]*kmsg.ApiVersionsResponse{
		featuresResponse(5, 3, map[string][2]int16{"a": {1, 9}, "b": {0, 1}}),
		featuresResponse(4, 2, map[string][2]int16{"a": {2, 7}}),
	})
	if want := "{5 [{a 3 2 7} {b 0 0 0}]}"; fmt.Sprint(*got) != want {
		t.Errorf("got %v, want %s", *got, want)
	}
	if want := "FEATURE  LEVEL  SUPPORTED\na        3      2-7\nb        0      0-0\n"; table(t, cli.WithTable(got, cli.WriteFeatures)) != want {
		t.Errorf("got\n%s", table(t, cli.WithTable(got, cli.WriteFeatures)))
	}
}

func TestLevelsOfMetadataHaveTheNamesOfReleases(t *testing.T) {
	now := &operations.Features{Features: []operations.Feature{{operations.MetadataVersion, 30, 7, 33}, {"a", 3, 2, 7}}}
	golden(t, table(t, cli.WithTable(now, cli.WriteFeatures)), "FEATURE           LEVEL         SUPPORTED\nmetadata.version  30 (4.3-IV0)  7-33 (3.3-IV3 to 4.4-IV2)\na                 3             2-7\n")
	changes, err := (&operations.UpdateFeaturesOptions{Levels: []string{"metadata.version=4.4-IV2"}}).Plan(now)
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, cli.WithTable(changes, cli.WriteFeatureChanges)), "FEATURE           BEFORE        LEVEL         RESULT\nmetadata.version  30 (4.3-IV0)  33 (4.4-IV2)  changed\n")
	for _, bad := range []string{"metadata.version=4.4-IV9", "a=4.4-IV2"} {
		if _, err := (&operations.UpdateFeaturesOptions{Levels: []string{bad}}).Plan(now); !isUsage(err) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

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
		_, client, done, err := operations.Target{Bootstrap: c.ListenAddrs()}.AdminClient(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(done)
		list := operations.GroupDescriptions{{
			Group: "g", Type: operations.ShareGroupType, Diagnosis: &diagnosis.Diagnosis{OrderedByKey: row.diagnosed},
			Partitions: []operations.GroupPartition{{Topic: "a", LogEnd: new(int64(9))}, {Topic: "a", Partition: 1, LogEnd: new(int64(9))}},
		}}
		err = operations.AddShareStates(t.Context(), client, time.Minute, list)
		first := row.states[0]
		if first == failing {
			first = keyqueues.Unknown
		}
		var out strings.Builder
		_ = cli.WriteKeyOrder(&out, list[0].KeyOrder)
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
		queue := operations.KeyQueue{Blocked: 7, Topic: "a", State: "ready"}
		queue.Key, queue.KeyEncoding, queue.KeySize = operations.PreviewOf([]byte(key))
		var out strings.Builder
		_ = cli.WriteKeyOrder(&out, &operations.KeyOrder{Queues: []operations.KeyQueue{queue}})
		if lines := strings.Split(out.String(), "\n"); len(lines) != 4 || strings.Join(strings.Fields(lines[2]), " ") != want+" 7 a 0 0 0 ready - - - -" {
			t.Errorf("%.20q:\n%s", key, &out)
		}
	}
}

// table returns the output of Print in table format.
func table(t *testing.T, v cli.Printable) string {
	t.Helper()
	var out bytes.Buffer
	if err := cli.Print(&out, cli.Table, v); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// golden compares text, ignoring its indentation in the test.
func golden(t *testing.T, got, want string) {
	t.Helper()
	want = strings.ReplaceAll(strings.TrimPrefix(want, "\n"), "\t", "")
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
