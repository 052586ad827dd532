package compat

// The amplification test fills each string, array, pattern and compressed field of every Kafka API up to the limits of docs/limits.md.
// The node must stay within its memory budget, use CPU in proportion to the input, and keep serving another client.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	amplifiedBudget = 256 << 20
	amplifiedCost   = amplifiedBudget/8 - 1<<20 // just below the limit for one request
	amplifiedName   = "amp"                     // a topic, a group and a transactional id
)

// amplifiedAPIs lists every API, with the values that take its request past the handler's first checks. Before you add a row, check what
// the handler builds per element and what it keeps: see broker/admission.go, broker/repeats.go and broker/state_limits.go.
// Changes of cluster metadata are only validated or rejected: ACLs, not the memory budget, limit what administrators store.
var amplifiedAPIs = map[kmsg.Key]fieldValues{
	kmsg.Produce:                      {"Acks": 1, "TransactionID": nil, "Records": recordBatch([]byte("v"))},
	kmsg.Fetch:                        {"SessionEpoch": 0, "PartitionMaxBytes": 1024, "ForgottenTopics": nil},
	kmsg.ListOffsets:                  {"Timestamp": 1},
	kmsg.Metadata:                     {"TopicID": nil},
	kmsg.OffsetCommit:                 {"MemberID": "", "InstanceID": nil},
	kmsg.OffsetFetch:                  {"MemberID": nil},
	kmsg.FindCoordinator:              nil,
	kmsg.JoinGroup:                    {"Group": "classic", "MemberID": "", "SessionTimeoutMillis": 6000, "RebalanceTimeoutMillis": 1},
	kmsg.Heartbeat:                    nil,
	kmsg.LeaveGroup:                   nil,
	kmsg.SyncGroup:                    nil,
	kmsg.DescribeGroups:               nil,
	kmsg.ListGroups:                   nil,
	kmsg.SASLHandshake:                nil,
	kmsg.ApiVersions:                  {"ClusterID": nil},
	kmsg.CreateTopics:                 {"Topic": "new", "NumPartitions": -1, "ReplicationFactor": -1},
	kmsg.DeleteTopics:                 {"Topic": nil, "TopicID": [16]byte{9}, "TopicNames": []string{"missing"}},
	kmsg.DeleteRecords:                nil,
	kmsg.InitProducerID:               {"TransactionTimeoutMillis": 60_000},
	kmsg.OffsetForLeaderEpoch:         nil,
	kmsg.AddPartitionsToTxn:           nil,
	kmsg.AddOffsetsToTxn:              nil,
	kmsg.EndTxn:                       nil,
	kmsg.WriteTxnMarkers:              nil,
	kmsg.TxnOffsetCommit:              nil,
	kmsg.DescribeACLs:                 nil,
	kmsg.CreateACLs:                   nil,
	kmsg.DeleteACLs:                   nil,
	kmsg.DescribeConfigs:              {"ResourceType": kmsg.ConfigResourceTypeTopic, "ConfigNames": nil, "IncludeDocumentation": true},
	kmsg.AlterConfigs:                 {"ResourceType": kmsg.ConfigResourceTypeTopic},
	kmsg.AlterReplicaLogDirs:          nil,
	kmsg.DescribeLogDirs:              nil,
	kmsg.SASLAuthenticate:             nil,
	kmsg.CreatePartitions:             {"Count": 2},
	kmsg.CreateDelegationToken:        nil,
	kmsg.RenewDelegationToken:         nil,
	kmsg.ExpireDelegationToken:        nil,
	kmsg.DescribeDelegationToken:      nil,
	kmsg.DeleteGroups:                 nil,
	kmsg.ElectLeaders:                 nil,
	kmsg.IncrementalAlterConfigs:      {"ResourceType": kmsg.ConfigResourceTypeTopic},
	kmsg.AlterPartitionAssignments:    nil,
	kmsg.ListPartitionReassignments:   nil,
	kmsg.OffsetDelete:                 nil,
	kmsg.DescribeClientQuotas:         {"EntityType": "user"},
	kmsg.AlterClientQuotas:            {"Type": "user", "Key": "producer_byte_rate", "Value": 1e9},
	kmsg.DescribeUserSCRAMCredentials: nil,
	kmsg.AlterUserSCRAMCredentials:    {"Mechanism": 1},
	kmsg.DescribeQuorum:               {"Topic": "__cluster_metadata"},
	kmsg.UpdateFeatures:               nil,
	kmsg.DescribeCluster:              nil,
	kmsg.DescribeProducers:            nil,
	kmsg.UnregisterBroker:             nil,
	kmsg.DescribeTransactions:         nil,
	kmsg.ListTransactions:             {"StateFilters": nil, "ProducerIDFilters": nil},
	kmsg.ConsumerGroupHeartbeat: {
		"Group": "consumer", "InstanceID": nil, "ServerAssignor": nil, "RebalanceTimeoutMillis": 1000, "Topics": []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	},
	kmsg.ConsumerGroupDescribe:      {"Groups": []string{"consumer"}},
	kmsg.GetTelemetrySubscriptions:  nil,
	kmsg.PushTelemetry:              {"ClientInstanceID": [16]byte{9}},
	kmsg.ListConfigResources:        nil,
	kmsg.DescribeTopicPartitions:    {"Cursor": nil},
	kmsg.ShareGroupHeartbeat:        {"GroupID": "share"},
	kmsg.ShareGroupDescribe:         {"GroupIDs": []string{"share"}},
	kmsg.ShareFetch:                 {"AcknowledgementBatches": nil, "ForgottenTopicsData": nil, "MaxRecords": 1},
	kmsg.ShareAcknowledge:           {"ShareSessionEpoch": 1},
	kmsg.AddRaftVoter:               nil,
	kmsg.RemoveRaftVoter:            nil,
	kmsg.InitializeShareGroupState:  nil,
	kmsg.ReadShareGroupState:        nil,
	kmsg.WriteShareGroupState:       nil,
	kmsg.DeleteShareGroupState:      nil,
	kmsg.ReadShareGroupStateSummary: nil,
	kmsg.StreamsGroupHeartbeat: {
		"Group": "streams", "InstanceID": nil, "RebalanceTimeoutMillis": 1000, "SourceTopicRegex": nil, "TaskOffsets": nil, "TaskEndOffsets": nil,
		"StateChangelogTopics": nil, "RepartitionSourceTopics": nil, "RepartitionSinkTopics": nil, "CopartitionGroups": nil,
		"ActiveTasks": []kmsg.TaskIDs{}, "StandbyTasks": []kmsg.TaskIDs{}, "WarmupTasks": []kmsg.TaskIDs{},
	},
	kmsg.StreamsGroupDescribe:                  {"Groups": []string{"streams"}},
	kmsg.DescribeShareGroupOffsets:             {"GroupID": "share"},
	kmsg.AlterShareGroupOffsets:                {"GroupID": "idle-share"},
	kmsg.DeleteShareGroupOffsets:               {"GroupID": "idle-share"},
	kmsg.StreamsGroupTopologyDescriptionUpdate: nil,
	kmsg.UnregisterController:                  nil,
}

// writesPerElement are the APIs whose elements cost four times as much.
var writesPerElement = []kmsg.Key{
	kmsg.AlterShareGroupOffsets, kmsg.InitializeShareGroupState, kmsg.ReadShareGroupState, kmsg.WriteShareGroupState,
	kmsg.DeleteShareGroupState, kmsg.WriteTxnMarkers,
}

// amplifiedNode is the node under test.
type amplifiedNode struct {
	*broker
	bystander *wire
	topicID   [16]byte
	mapped    int64 // the most bytes of the binary that have been resident
}

// peak returns the highest resident memory without the pages of the binary. Those are page cache, which the budget excludes, and the
// kernel decides how many of them it maps.
func (n *amplifiedNode) peak(t *testing.T) int64 {
	total := memory(t, n.pid(), "VmHWM")
	n.mapped = max(n.mapped, memory(t, n.pid(), "RssFile"))
	return total - n.mapped
}

func startAmplifiedNode(t *testing.T) *amplifiedNode {
	notKafka(t)
	b := startBroker(t, "--set", fmt.Sprint("node.memory.bytes=", amplifiedBudget), "--set", "group.initial.rebalance.delay.ms=0",
		"--set", "log.flush.policy=never")
	n := &amplifiedNode{broker: b, bystander: openWire(t, b.addr)}
	createTopic(t, b, amplifiedName, 1)
	createTopic(t, b, "bystander", 1)
	ask := func(key kmsg.Key, version int16, values fieldValues) kmsg.Response {
		return n.bystander.must(t, n.request(key, version, values).plain())
	}
	n.topicID = ask(kmsg.Metadata, 12, nil).(*kmsg.MetadataResponse).Topics[0].TopicID
	eventually(t, "the coordinators have loaded", func() bool {
		ask(kmsg.FindCoordinator, 3, nil)
		ask(kmsg.FindCoordinator, 3, fieldValues{"CoordinatorType": 1})
		commit := ask(kmsg.OffsetCommit, 8, fieldValues{"Metadata": kmsg.StringPtr(strings.Repeat("m", 4096))})
		return commit.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode == 0 &&
			ask(kmsg.InitProducerID, 4, nil).(*kmsg.InitProducerIDResponse).ErrorCode == 0 &&
			ask(kmsg.ConsumerGroupHeartbeat, 1, nil).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode == 0 &&
			ask(kmsg.ShareGroupHeartbeat, 1, nil).(*kmsg.ShareGroupHeartbeatResponse).ErrorCode == 0 &&
			ask(kmsg.StreamsGroupHeartbeat, 0, nil).(*kmsg.StreamsGroupHeartbeatResponse).ErrorCode == 0
	})
	return n
}

func (n *amplifiedNode) request(key kmsg.Key, version int16, overrides fieldValues) inflatedRequest {
	values := fieldValues{"TopicID": n.topicID, "ValidateOnly": true}
	maps.Copy(values, amplifiedAPIs[key])
	maps.Copy(values, overrides)
	return inflatedRequest{key: key, version: version, values: values}
}

// flood sends a request on several connections at once, while the bystander produces and fetches. It checks the node's peak memory,
// and returns its CPU time and the number of connections that it closed instead of responding.
func (n *amplifiedNode) flood(t *testing.T, name string, req kmsg.Request, connections int) (cpu time.Duration, closed int) {
	t.Helper()
	frame := n.bystander.format.AppendRequest(nil, req, 1)
	if frame == nil {
		t.Fatalf("%s cannot be encoded", name)
	}
	peakBefore, cpuBefore := n.peak(t), cpuTime(t, n.pid())
	var wg sync.WaitGroup
	defer wg.Wait()
	var failed atomic.Int32
	for range connections {
		w := openWire(t, n.addr)
		wg.Go(func() {
			defer w.close()
			if err := discardResponse(w, frame); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("%s: no response", name)
			} else if err != nil {
				failed.Add(1)
			}
		})
	}
	offset := n.bystander.mustProduce(t, "bystander", 0, recordBatch([]byte(name)))
	if p, err := n.bystander.fetch("bystander", 0, offset); err != nil || len(p.RecordBatches) == 0 {
		t.Fatalf("%s: the other client fetched nothing: %v", name, err)
	}
	wg.Wait()
	if peak := n.peak(t); peak > max(peakBefore, amplifiedBudget) {
		t.Errorf("%s: %d requests of %d bytes raised the peak memory to %d MiB", name, connections, len(frame), peak>>20)
	}
	return cpuTime(t, n.pid()) - cpuBefore, int(failed.Load())
}

func discardResponse(w *wire, frame []byte) error {
	w.conn.SetDeadline(time.Now().Add(3 * time.Minute))
	var size int32
	_, err := w.conn.Write(frame)
	if err == nil {
		err = binary.Read(w.conn, binary.BigEndian, &size)
	}
	if err == nil {
		_, err = io.CopyN(io.Discard, w.conn, int64(size))
	}
	return err
}

// checkField sends a request at the limit. If that is expensive, it compares the CPU time with that of the same input in 16 parts:
// quadratic work takes 16 times as long.
func (n *amplifiedNode) checkField(t *testing.T, r inflatedRequest, cost int) {
	const parts, noise = 16, 600 * time.Millisecond
	connections := 2
	if r.alternative {
		connections = 1
	}
	if slices.Contains(writesPerElement, r.key) {
		cost /= 4
	}
	name := fmt.Sprintf("v%d %s alternative=%t", r.version, strings.Join(r.path, "."), r.alternative)
	whole, closed := n.flood(t, name, r.build(cost), connections)
	if closed > 0 {
		t.Errorf("%s: a request within the limits was rejected", name)
	}
	if whole > noise {
		split, _ := n.flood(t, name, r.build(cost/parts), connections*parts)
		t.Logf("%s: %v of CPU, and %v in %d parts", name, whole, split, parts)
		if whole > 5*split+noise {
			t.Errorf("%s: CPU time is not linear", name)
		}
	}
}

func (n *amplifiedNode) finish(t *testing.T) {
	t.Logf("peak memory %d MiB, CPU %v", n.peak(t)>>20, cpuTime(t, n.pid()))
	if _, after, found := strings.Cut(n.logText(), "panic"); found {
		t.Errorf("panic%.3000s", after)
	}
}

func TestAmplificationOfEveryField(t *testing.T) {
	t.Parallel()
	n := startAmplifiedNode(t)
	cost := amplifiedCost
	if testing.Short() {
		cost /= 64
	}
	for _, api := range n.bystander.must(t, kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
		key := kmsg.Key(api.ApiKey)
		t.Run(key.Name(), func(t *testing.T) {
			if _, listed := amplifiedAPIs[key]; !listed {
				t.Fatal("add this API to amplifiedAPIs")
			}
			for _, path := range variableFields(reflect.TypeOf(key.Request())) {
				r := n.request(key, api.MaxVersion, nil)
				r.path = path
				for r.version >= api.MinVersion && !r.hasField() {
					r.version--
				}
				if r.version >= api.MinVersion {
					n.checkField(t, r, cost)
					r.alternative = true
					n.checkField(t, r, cost)
				}
			}
		})
	}
	n.finish(t)
}

func TestAmplificationByManyConnections(t *testing.T) {
	t.Parallel()
	n := startAmplifiedNode(t)
	connections := 16
	if testing.Short() {
		connections = 3
	}
	flood := func(name string, key kmsg.Key, version int16, values fieldValues) {
		if _, closed := n.flood(t, name, n.request(key, version, values).plain(), connections); closed > 0 {
			t.Errorf("%s: %d connections were closed", name, closed)
		}
	}
	for _, unit := range []string{"a{1000}", `\pL`, ".*", `(?i)[B-\x{1e942}]`} {
		pattern := kmsg.StringPtr(strings.Repeat(unit, 32000/len(unit)))
		flood(unit, kmsg.ListTransactions, 2, fieldValues{"TransactionalIDPattern": pattern})
		flood(unit, kmsg.ConsumerGroupHeartbeat, 1, fieldValues{"SubscribedTopicRegex": pattern})
	}
	for _, size := range []int{12 << 20, 40 << 20} { // below and above the limit of conversions
		for _, codec := range []int16{codecGzip, codecZstd} {
			name := fmt.Sprintf("codec-%d-size-%d", codec, size)
			createTopic(t, n.broker, name, 1)
			bomb := plainBatch(nil, make([]byte, size))
			bomb.codec = codec
			bomb.records[1].TimestampDelta64 = 1
			n.bystander.mustProduce(t, name, 0, bomb.bytes())
			flood("lookup in "+name, kmsg.ListOffsets, 7, fieldValues{"Topic": name, "Timestamp": bomb.first + 1})
			flood("conversion of "+name, kmsg.Fetch, 2, fieldValues{"Topic": name})
			bomb.sameOffsets = true
			flood("rebuild of "+name, kmsg.Produce, 9, fieldValues{"Records": bomb.bytes()})
		}
	}
	flood("many names", kmsg.FindCoordinator, 4, fieldValues{"CoordinatorKeys": slices.Repeat([]string{"a"}, 60_000)})
	resources := make([]kmsg.DescribeConfigsRequestResource, 5000)
	for i := range resources {
		resources[i].ResourceName = fmt.Sprint(i)
	}
	resources[0].ResourceName = strings.Repeat("a", 30_000)
	flood("one long error for all", kmsg.DescribeConfigs, 4, fieldValues{"Resources": resources})
	tooMany := n.request(kmsg.DeleteGroups, 2, fieldValues{"Groups": make([]string, 1_000_000)}).plain()
	if _, closed := n.flood(t, "above the limit", tooMany, connections); closed != connections {
		t.Errorf("%d of %d requests above the limit were rejected", closed, connections)
	}
	n.finish(t)
}

func TestAmplificationOfRetainedState(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("fills a quarter of the memory budget four times")
	}
	const policyViolation = 44
	long := strings.Repeat("x", 30_000)
	for key, version := range map[kmsg.Key]int16{kmsg.InitProducerID: 4, kmsg.JoinGroup: 5, kmsg.ConsumerGroupHeartbeat: 1, kmsg.ShareGroupHeartbeat: 1} {
		t.Run(key.Name(), func(t *testing.T) {
			n := startAmplifiedNode(t)
			metadata := make([]byte, 500_000)
			for i, code := 0, int64(0); code != policyViolation; i++ {
				name := fmt.Sprint(i)
				resp := n.bystander.must(t, n.request(key, version, fieldValues{
					"TransactionalID": kmsg.StringPtr(name + long), "Group": name, "GroupID": name, "Metadata": metadata, "RackID": &long,
					"SubscribedTopicNames": []string{"a" + long, "b" + long, "c" + long}, "SessionTimeoutMillis": 600_000, "RebalanceTimeoutMillis": 600_000,
				}).plain())
				code = reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").Int()
				if peak := memory(t, n.pid(), "VmHWM"); peak > amplifiedBudget || i > 10_000 || code == policyViolation && i < 100 {
					t.Fatalf("request %d: error %d, peak RSS %d MiB", i, code, peak>>20)
				}
			}
			commit := n.bystander.must(t, n.request(kmsg.OffsetCommit, 8, nil).plain()).(*kmsg.OffsetCommitResponse)
			if code := commit.Topics[0].Partitions[0].ErrorCode; code != 0 {
				t.Errorf("an existing group cannot commit: error %d", code)
			}
			n.finish(t)
		})
	}
}
