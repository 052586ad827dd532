package controller

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// exchanges has every kind of command with a result, and avoids zero values where possible.
var exchanges = []struct {
	command Command
	result  any
}{
	{CreateCluster{ID: [16]byte{1}}, "AQIDAAAAAAAAAAAAAAAAAA"},
	{TakeOver{}, nil},
	{RegisterBroker{ID: 3, Incarnation: [16]byte{4}, Rack: ptr("r"), Listeners: []Listener{{"A", "SSL", "h", 1}}, Directories: [][16]byte{{5}}, Clean: true, Previous: &PreviousRun{}},
		RegisterBrokerResult{Epoch: 1 << 40}},
	{RegisterBroker{ID: 3, Features: []FeatureRange{{"f", 1, 2}}, Previous: &PreviousRun{}}, RegisterBrokerResult{Epoch: 1}},
	{RegisterBroker{ID: 3, Previous: &PreviousRun{Epoch: 7, CleanShutdown: true}}, RegisterBrokerResult{Epoch: 8}},
	{RegisterBroker{ID: 3, Previous: &PreviousRun{Epoch: 7}, Unflushed: []kafkaproto.TopicID{{6}}}, RegisterBrokerResult{Epoch: 8}},
	{AlterPartition{Partitions: []AlterPartitionRow{{}, {Protectors: []int32{1, 2, 3}}}}, []AlterPartitionResult{{Partition: &Partition{Protectors: []int32{1, 2, 3}}}}},
	{AlterPartition{Partitions: []AlterPartitionRow{{}}}, []AlterPartitionResult{{Partition: &Partition{Learners: []int32{2}}}, {Partition: &Partition{HadFullISR: true}}, {Partition: &Partition{}}}},
	{EndGrowth{Topic: "t"}, nil},
	{ReportLogs{BrokerID: 3, BrokerEpoch: 4, Logs: []LogReport{{LeaderEpoch: 5, Start: 1, End: 9, HighWatermark: 7, Epochs: []EpochEnd{{4, 9}}}, {Unusable: true}}}, nil},
	{PreviewUncleanElections{Partitions: []kafkaproto.TopicPartition{{Partition: 2}}}, []ElectionPreview{{Leader: 3}, {Leader: NoLeader, Pending: true}}},
	{UnfenceBroker{ID: 3, Epoch: 4}, nil},
	{FenceBroker{ID: 3, Epoch: 4}, nil},
	{ReplicasCorrupted{BrokerID: 3, BrokerEpoch: 4, Partitions: []kafkaproto.TopicPartition{{Topic: kafkaproto.TopicID{1}, Partition: 2}}}, nil},
	{ReportSlowReplicas{BrokerID: 3, BrokerEpoch: 4, Partitions: []kafkaproto.TopicPartition{{Topic: kafkaproto.TopicID{1}, Partition: 2}}}, nil},
	{UpdateClaims{1, 2, []ClaimUpdate{{kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}, Partition: 2}, 3, ClaimTruncated, 4, true}}}, []kafkaproto.TopicPartition{{Partition: 5}}},
	{DismissLosses{[]DismissedLoss{{kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}, Partition: 2}, time.UnixMilli(3)}}}, nil},
	{RegisterBroker{ID: 1, Previous: &PreviousRun{Epoch: 2}, AllUnflushed: true, Killed: true}, RegisterBrokerResult{Epoch: 3}},
	{ReportOfflineReplicas{BrokerID: 3, BrokerEpoch: 4, Partitions: []kafkaproto.TopicPartition{{Topic: kafkaproto.TopicID{1}, Partition: 2}}}, nil},
	{BrokerHeartbeat{ID: 3, Epoch: 4, WantFenced: true, WantShutdown: true}, BrokerHeartbeatResult{Fenced: true, ShutdownAllowed: true}},
	{UnregisterBroker{ID: 300}, nil},
	{CreateTopics{Topics: []CreateTopic{
		{Name: "a", NumPartitions: -1, ReplicationFactor: 3, Configs: map[string]*string{"k": ptr("v"), "n": nil}},
		{Name: "b", Assignments: []Assignment{{0, []int32{1, 2}}, {1, []int32{2, 1}}}},
	}, ValidateOnly: true, IDs: []kafkaproto.TopicID{{1}, {2}}, Seed: 1 << 63}, []CreateTopicResult{
		{Name: "a", ID: kafkaproto.TopicID{1}, NumPartitions: 2, ReplicationFactor: 3, Configs: map[string]string{"k": "v"}},
		{Name: "b", Err: kafkaproto.ErrTopicAlreadyExists.With("Topic 'b' already exists.")},
	}},
	{DeleteTopics{Topics: []DeleteTopic{{Name: "a"}, {ID: kafkaproto.TopicID{7}}}}, []DeleteTopicResult{
		{Name: "a", ID: kafkaproto.TopicID{1}}, {Err: kafkaproto.ErrUnknownTopicID}}},
	{CreatePartitions{Topics: []CreatePartitionsTopic{{Name: "a", Count: 4, Assignments: [][]int32{{1}, {2}}}, {Name: "b", Assignments: [][]int32{}}, {Name: "c"}},
		ValidateOnly: true, Seed: 9}, []CreatePartitionsResult{{Name: "a"}, {Name: "b", Err: kafkaproto.ErrInvalidPartitions}}},
	{AllocateProducerIDs{BrokerID: 1, BrokerEpoch: 2}, AllocateProducerIDsResult{First: 1 << 50, Count: 1000}},
	{ChangeConfigs{Resources: []ChangeConfig{{Kind: TopicConfig, Name: "t", Set: map[string]*string{"a": nil, "b": ptr("")}, Append: map[string]string{"c": "d"}, Subtract: map[string]string{"e": "f"}, Full: true}}, ValidateOnly: true},
		[]ChangeConfigsResult{{ConfigResource{TopicConfig, "t"}, kafkaproto.ErrInvalidConfig.With("no")}}},
	{AlterPartition{BrokerID: 1, BrokerEpoch: 2, Partitions: []AlterPartitionRow{{ID: kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}, Partition: 3}, LeaderEpoch: 4, PartitionEpoch: 5, ISR: []ISRMember{{1, -1}, {2, 7}}}}},
		[]AlterPartitionResult{
			{ID: kafkaproto.TopicPartition{Partition: 1}, Partition: &Partition{ID: 1, Replicas: []int32{1, 2}, ISR: []int32{1}, ELR: []int32{2}, Leader: 1, LeaderEpoch: 4, PartitionEpoch: 6}},
			{Err: kafkaproto.ErrFencedLeaderEpoch}}},
	{UpdateFeatures{Updates: []FeatureUpdate{{"f", 1, UnsafeDowngrade}}, ValidateOnly: true}, nil},
	{ElectLeaders{Unclean: true, Topics: []ElectLeadersTopic{{"t", []kafkaproto.PartitionID{0, 5}}}},
		[]ElectLeadersResult{{"t", []ElectedLeader{{0, nil}, {5, errNotNeeded}}}}},
	{ElectLeaders{Topics: []ElectLeadersTopic{}}, []ElectLeadersResult(nil)},
	{ElectLeaders{}, []ElectLeadersResult(nil)},
	{AlterReassignments{Partitions: []Reassignment{{"t", 3, []int32{2, 1}}, {"t", 4, []int32{}}, {"t", 5, nil}}, KeepFactor: true},
		[]ReassignmentResult{{}, {kafkaproto.ErrNoReassignmentInProgress.With("no")}}},
	{CreateACLs{ACLs: []security.ACL{anACL}, IDs: [][16]byte{{7}}}, []CreateACLResult{{}, {kafkaproto.ErrInvalidRequest.With("no")}}},
	{DeleteACLs{Filters: []security.Filter{{Resource: 1, Name: ptr("x"), Pattern: 2, Principal: ptr(""), Host: ptr("*"), Operation: 1, Permission: 3}, {}}},
		[]DeleteACLsResult{{[]security.ACL{anACL}, nil}, {nil, kafkaproto.ErrInvalidRequest}}},
	{AlterScramCredentials{Remove: []ScramUser{aliceScram}, Set: []ScramSet{{aliceScram, security.ScramCredential{Salt: []byte("s"), StoredKey: config.NewSecret("a"), ServerKey: config.NewSecret("b"), Iterations: 5}}}},
		[]AlterScramResult{{"alice", kafkaproto.ErrDuplicateResource.With("no")}, {"bob", nil}}},
	{CreateToken{ID: [16]byte{1}, Owner: security.User("a"), Requester: security.User("b"), Renewers: []security.Principal{security.User("c")}, Lifetime: 1 << 40, Renewal: 5},
		DelegationToken{ID: "id", Owner: security.User("a"), Requester: security.User("b"), Renewers: []security.Principal{security.User("c")}, Issued: 1, Max: 3, Expiry: 2}},
	{RenewToken{ID: "id", By: security.User("a"), Renewal: 9}, int64(1 << 50)},
	{ExpireToken{ID: "id", By: security.User("a"), After: -1}, int64(1 << 50)},
	{AlterQuotas{Entities: []AlterQuota{{security.QuotaEntity{User: security.Named("a"), ClientID: security.AllOthers}, []QuotaValue{{"x", 0.1, false}, {"y", 0, true}}}}, ValidateOnly: true},
		[]AlterQuotasResult{{security.QuotaEntity{IP: security.Named("::1")}, kafkaproto.ErrInvalidRequest.With("no")}}},
	{AlterQuorum{Change: RemoveVoter, ID: 3, Directory: [16]byte{4}}, nil},
	{BindStore{}, nil},
	{AdvanceUploadEpoch{Epoch: 9, Unreferenced: 7, UnreferencedAt: 1234, Deletable: 5}, nil},
	{SwapWriterToken{Old: WriterToken{1, "a", "b", 2, true}, New: WriterToken{3, "c", "a", 4, false}, Fork: 5}, nil},
	{SwapWarehouseToken{Old: WriterToken{1, "a", "b", 2, true}, New: WriterToken{3, "c", "a", 4, false}, Fork: 5}, nil},
	{BindIcebergTable{Topic: kafkaproto.TopicID{1}, Mode: "schema", Table: "a"}, nil},
	{AddCatalogKey{ID: "a", Key: "00ff", Expires: 1234}, nil},
	{BindWarehouse{Marker: "a"}, nil},
	{SwapIcebergState{Topic: kafkaproto.TopicID{1}, Mode: "schema", Old: IcebergState{Replay: 1}, New: IcebergState{Own: IcebergTable{Serial: 2}}, Table: "a"}, nil},
	{SetPendingRole{ID: 3, Role: VoterRole}, nil},
	{AlterLink{Link: aLink, PeerEpoch: 5, Copied: -1, ValidateOnly: true, Seed: 6}, nil},
	{MirrorTopics{Link: "l", Seed: 1, Topics: []MirrorTopic{{"t", kafkaproto.TopicID{1}, Origin{Link: "l"}, []int32{2}, []int32{0}, 3, map[string]*string{"k": ptr("v")}}}},
		[]MirrorTopicResult{{}, {kafkaproto.ErrTopicAlreadyExists.With("no")}}},
}

var anACL = security.ACL{Resource: 2, Name: "orders", Pattern: 3, Principal: "User:alice", Host: "*", Operation: 4, Permission: 3}

func TestCommandsAndResultsRoundTrip(t *testing.T) {
	for _, x := range exchanges {
		data, err := EncodeCommand([]byte("x"), x.command)
		if err != nil {
			t.Fatal(err)
		}
		back, err := DecodeCommand(data[1:])
		if err != nil || !reflect.DeepEqual(back, x.command) {
			t.Errorf("%#v came back as %#v, %v", x.command, back, err)
		}
		for cut := 1; cut < len(data); cut++ {
			if _, err := DecodeCommand(data[1:cut]); !errors.Is(err, kafkaproto.ErrInvalidRequest) {
				t.Fatalf("%T cut to %d of %d bytes: %v", x.command, cut, len(data), err)
			}
		}
		result, err := DecodeResult(x.command, EncodeResult(nil, x.command, x.result))
		if err != nil || !sameText(result, x.result) {
			t.Errorf("%#v came back as %#v, %v", x.result, result, err)
		}
	}
}

// sameText compares results by their text, because the errors that they wrap are not encoded.
func sameText(a, b any) bool {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	if x.Kind() != reflect.Slice || x.Type() != y.Type() || x.Len() != y.Len() {
		return reflect.DeepEqual(a, b)
	}
	for i := range x.Len() {
		p, q := x.Index(i), y.Index(i)
		for f := range p.NumField() {
			left, right := p.Field(f).Interface(), q.Field(f).Interface()
			e1, _ := left.(error)
			e2, _ := right.(error)
			if e1 != nil && e2 != nil {
				if e1.Error() != e2.Error() || kafkaproto.Code(e1) != kafkaproto.Code(e2) {
					return false
				}
			} else if p.Field(f).Kind() == reflect.Slice && p.Field(f).Type().Elem().Kind() == reflect.Struct {
				if !sameText(left, right) {
					return false
				}
			} else if !reflect.DeepEqual(left, right) {
				return false
			}
		}
	}
	return true
}

// A command without an encoding would work only on the active controller.
func TestEveryCommandHasAnEncoding(t *testing.T) {
	covered := map[string]bool{}
	for _, x := range exchanges {
		covered[reflect.TypeOf(x.command).Name()] = true
	}
	names, err := os.ReadDir(".")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, name := range names {
		if !strings.HasSuffix(name.Name(), ".go") || strings.HasSuffix(name.Name(), "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name.Name(), nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || f.Name.Name != "command" || f.Recv == nil {
				continue
			}
			if name.Name() == "handover.go" {
				continue // HandoverResult never leaves the active controller
			}
			found++
			if id, _ := f.Recv.List[0].Type.(*ast.Ident); id == nil || !covered[id.Name] {
				t.Errorf("%s: a command that is not in commandCodecs or not in exchanges", name.Name())
			}
		}
	}
	if found != len(commandCodecs)-1 {
		t.Errorf("%d commands, %d encodings", found, len(commandCodecs)-1)
	}
}

func TestNewerCommandVersionIsUnsupported(t *testing.T) {
	for _, data := range [][]byte{{byte(len(commandCodecs)), 0}, {1, 1}, {3, 2}, {3, 6}, {13, 0}, {0, 0}} {
		if _, err := DecodeCommand(data); !errors.Is(err, kafkaproto.ErrUnsupportedVersion) {
			t.Errorf("%v: %v", data, err)
		}
	}
}

func TestRegistrationOfThePreviousReleaseIsDecoded(t *testing.T) {
	sent := RegisterBroker{ID: 3, Clean: true, Previous: &PreviousRun{Epoch: 7}}
	data, err := EncodeCommand(nil, sent)
	if err != nil {
		t.Fatal(err)
	}
	data[1] = 3
	const laterFields = 3 // bytes
	if got, err := DecodeCommand(data[:len(data)-laterFields]); err != nil || !reflect.DeepEqual(got, sent) {
		t.Errorf("version 3 is decoded as %+v, %v", got, err)
	}
}

func TestOnlyProtectorsNeedVersion1OfAlterPartition(t *testing.T) {
	data, err := EncodeCommand(nil, AlterPartition{Partitions: []AlterPartitionRow{{ISR: []ISRMember{{1, 2}}}}})
	if err != nil || data[1] != 0 {
		t.Errorf("% x, %v", data, err)
	}
}

func TestErrorsRoundTripWithCodeAndMessage(t *testing.T) {
	for _, err := range []error{nil, kafkaproto.ErrNotController, kafkaproto.ErrPolicyViolation.With("too %s", "much"), errors.New("secret")} {
		back, bad := DecodeError(EncodeError(nil, err))
		if bad != nil || kafkaproto.Code(back) != kafkaproto.Code(err) || !reflect.DeepEqual(kafkaproto.Message(back), kafkaproto.Message(err)) {
			t.Errorf("%v came back as %v, %v", err, back, bad)
		}
	}
}

func TestQuorumStateRoundTrip(t *testing.T) {
	s := QuorumState{LeaderID: 1, LeaderEpoch: 2, HighWatermark: 3,
		Voters:    []QuorumMember{{ID: 1, DirectoryID: [16]byte{2}, Address: "h:1", LogEndOffset: 4, LastFetch: time.UnixMilli(5), LastCaughtUp: time.UnixMilli(6)}},
		Observers: []QuorumMember{{ID: 9, LogEndOffset: -1}}}
	back, err := DecodeQuorumState(EncodeQuorumState(nil, s))
	if err != nil || !reflect.DeepEqual(back, s) {
		t.Errorf("%+v, %v", back, err)
	}
}

// FuzzDecodeCommand checks that any input is decoded within bounds or rejected, and that decoded commands round-trip.
func FuzzDecodeCommand(f *testing.F) {
	for _, x := range exchanges {
		data, _ := EncodeCommand(nil, x.command)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := DecodeCommand(data)
		if err != nil {
			return
		}
		again, err := EncodeCommand(nil, c)
		if err != nil {
			t.Fatal(err)
		}
		if back, err := DecodeCommand(again); err != nil || !reflect.DeepEqual(back, c) {
			t.Fatalf("%#v came back as %#v, %v", c, back, err)
		}
	})
}

// FuzzDecodeResult checks the same for results, whose kind the first byte selects, and for quorum states.
func FuzzDecodeResult(f *testing.F) {
	for i, x := range exchanges {
		f.Add(uint(i), EncodeResult(nil, x.command, x.result))
	}
	f.Fuzz(func(t *testing.T, pick uint, data []byte) {
		to := exchanges[pick%uint(len(exchanges))].command
		if a, err := DecodeResult(to, data); err == nil {
			if back, err := DecodeResult(to, EncodeResult(nil, to, a)); err != nil || !sameText(back, a) {
				t.Fatalf("%#v came back as %#v, %v", a, back, err)
			}
		}
		if s, err := DecodeQuorumState(data); err == nil {
			if back, err := DecodeQuorumState(EncodeQuorumState(nil, s)); err != nil || !reflect.DeepEqual(back, s) {
				t.Fatalf("%+v came back as %+v, %v", s, back, err)
			}
		}
	})
}
