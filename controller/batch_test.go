package controller

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"testing"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func ptr[T any](v T) *T { return &v }

// goldenEvents has every version of every kind of event, with its released encoding and the level of streambus.version
// at which that version is written. A failure means that old logs can no longer be read: add a new version instead.
var goldenEvents = []struct {
	event Event
	bytes string
	level int16
}{
	{&ClusterCreated{ClusterID: "AQIDAAAAAAAAAAAAAAAAAA"}, "0100171641514944414141414141414141414141414141414141", 0},
	{&FeatureChanged{Name: "kraft.version", Level: 1, Epoch: 3}, "0200100d6b726166742e76657273696f6e0206", 0},
	{&TopicCreated{ID: kafkaproto.TopicID{1, 2, 15: 16}, Name: "orders"}, "03001701020000000000000000000000000010066f7264657273", 0},
	{&PartitionChanged{Topic: kafkaproto.TopicID{1, 2, 15: 16}, Partition: Partition{
		ID: 5, Replicas: []int32{1, 2, 300}, ISR: []int32{1, 2, 300}, ELR: []int32{4}, LastKnownELR: []int32{5},
		Adding: []int32{6}, Removing: []int32{7, 8}, Leader: NoLeader, LeaderEpoch: 9, PartitionEpoch: 70000,
	}}, "040029010200000000000000000000000000100a0112e0c508030204d804030204d8040108010a010c020e10", 0},
	{&PartitionChanged{Partition: Partition{Protectors: []int32{1, 2, 3}}}, "04011e000000000000000000000000000000000000000000000000000003020406", 8},
	{&PartitionChanged{Partition: Partition{Learners: []int32{2}, HadFullISR: true}}, "04021e000000000000000000000000000000000000000000000000000000010401", 10},
	{&TopicDeleted{ID: kafkaproto.TopicID{1, 2, 15: 16}}, "05001001020000000000000000000000000010", 0},
	{&BrokerRegistered{Broker: Broker{
		ID: 7, Epoch: 1 << 40, Incarnation: [16]byte{9}, Rack: ptr("r1"), Fenced: true, ShuttingDown: true,
		Listeners:   []Listener{{"CLIENT", "PLAINTEXT", "host", 9092}, {"TLS", "SSL", "host", 9094}},
		Directories: [][16]byte{{1}, {2}},
	}}, "0600680e808080808040090000000000000000000000000000000102723101010206434c49454e5409504c41494e5445585404686f7374888e0103544c530353534c04686f73748c8e01020100000000000000000000000000000002000000000000000000000000000000", 0},
	{&BrokerRegistered{Broker: Broker{ID: 1}}, "0600170200000000000000000000000000000000000000000000", 0},
	{&BrokerRegistered{Broker: Broker{ID: 1, Features: []FeatureRange{{"f", 1, 2}}}}, "06011c02000000000000000000000000000000000000000000000101660204", 1},
	{&BrokerRegistered{Broker: Broker{ID: 1, Site: Site{"h:1", [16]byte{7}, []string{"a", "b"}, []string{"b"}}}}, "06023402000000000000000000000000000000000000000000000003683a31070000000000000000000000000000000201610162010162", 3},
	{&BrokerChanged{ID: 7, Epoch: 8, Fenced: true}, "0700040e100100", 0},
	{&BrokerUnregistered{ID: -1, Epoch: 8}, "0800020110", 0},
	{&ConfigChanged{Resource: ConfigResource{TopicConfig, "orders"}, Key: "retention.ms", Value: ptr("-1")}, "09001904066f72646572730c726574656e74696f6e2e6d7301022d31", 0},
	{&ConfigChanged{Resource: ConfigResource{BrokerConfig, ""}, Key: "k"}, "0900050800016b00", 0},
	{&ProducerIDsAllocated{BrokerID: 3, BrokerEpoch: 4, Next: 1000}, "0a00040608d00f", 0},
	{&ACLAdded{ID: [16]byte{1, 15: 2}, ACL: security.ACL{Resource: 2, Name: "orders", Pattern: 3, Principal: "User:alice", Host: "*", Operation: 4, Permission: 3}}, "0b00280100000000000000000000000000000204066f7264657273060a557365723a616c696365012a0806", 2},
	{&ACLRemoved{ID: [16]byte{1, 15: 2}}, "0c001001000000000000000000000000000002", 2},
	{&ScramSet{aliceScram, security.ScramCredential{Salt: []byte("salt"), StoredKey: config.NewSecret("\x00a"), ServerKey: config.NewSecret("b"), Iterations: 4096}}, "0d001305616c696365040473616c7402006101628040", 2},
	{&ScramRemoved{aliceScram}, "0e000705616c69636504", 2},
	{&TokenChanged{DelegationToken{ID: "id", Owner: security.User("alice"), Requester: security.User("bob"), Renewers: []security.Principal{security.User("carol")}, Issued: 1, Max: 3, Expiry: 2}}, "0f0026026964045573657205616c696365045573657203626f62010455736572056361726f6c020604", 2},
	{&TokenRemoved{"id"}, "100003026964", 2},
	{&QuotaChanged{security.QuotaEntity{User: security.AllOthers, ClientID: security.Named("c")}, "producer_byte_rate", 1048576}, "11001c010001016300001270726f64756365725f627974655f72617465c160", 2},
	{&QuotaChanged{security.QuotaEntity{IP: security.Named("::1")}, "connection_creation_rate", 0}, "1100230000000001033a3a3118636f6e6e656374696f6e5f6372656174696f6e5f7261746500", 2},
	{&LinkChanged{aLink}, "120019016c0207686f6c64696e67040170010006027b7d0270770108", 3},
	{&OriginChanged{kafkaproto.TopicID{1}, Origin{"l", kafkaproto.TopicID{2}, []string{"p"}, 3, true}}, "13002701000000000000000000000000000000016c020000000000000000000000000000000101700601", 3},
}

var aliceScram = ScramUser{"alice", security.ScramSHA512}

func TestEventEncodingIsStable(t *testing.T) {
	type version struct {
		kind    eventKind
		version int
	}
	covered := map[version]bool{}
	for _, g := range goldenEvents {
		covered[version{g.event.kind(), typeOf(g.event.kind()).versionAt(g.level)}] = true
		got := Batch{Epoch: 1, Base: 2, Events: []Event{g.event}, level: g.level}.Encode(nil)
		if text := hex.EncodeToString(got[4:]); text != g.bytes {
			t.Errorf("%T%+v\n got %s\nwant %s", g.event, g.event, text, g.bytes)
		}
		if head := hex.EncodeToString(got[:4]); head != "01010201" {
			t.Errorf("batch starts with %s", head)
		}
		back, err := DecodeBatch(got)
		if err != nil || !reflect.DeepEqual(back.Events, []Event{g.event}) || back.Epoch != 1 || back.Base != 2 {
			t.Errorf("%T came back as %+v, %v", g.event, back, err)
		}
	}
	for k, row := range eventTypes {
		for v := range row.levels {
			if !covered[version{eventKind(k), v}] {
				t.Errorf("version %d of kind %d is not in the table", v, k)
			}
		}
	}
}

func TestBatchFromNewerReleaseIsRejected(t *testing.T) {
	good := Batch{Events: []Event{&TopicDeleted{}}}.Encode(nil)
	for name, change := range map[string]func([]byte){
		"format":  func(b []byte) { b[0] = 2 },
		"kind":    func(b []byte) { b[4] = 99 },
		"version": func(b []byte) { b[5] = 1 },
	} {
		bad := bytes.Clone(good)
		change(bad)
		if _, err := DecodeBatch(bad); !errors.Is(err, ErrUnreadable) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTruncatedBatchIsRejected(t *testing.T) {
	b := Batch{level: newestLevel}
	for _, g := range goldenEvents {
		b.Events = append(b.Events, g.event)
	}
	whole := b.Encode(nil)
	for n := range whole {
		if _, err := DecodeBatch(whole[:n]); !errors.Is(err, ErrUnreadable) {
			t.Fatalf("%d of %d bytes: %v", n, len(whole), err)
		}
	}
	if _, err := DecodeBatch(append(whole, 0)); !errors.Is(err, ErrUnreadable) {
		t.Errorf("one byte too many: %v", err)
	}
}

func TestStaleBatchIsIgnored(t *testing.T) {
	img := NewImage()
	events := []Event{&ProducerIDsAllocated{Next: 1000}}
	apply := func(epoch, base, index, term uint64) error {
		next, _, err := img.ApplyBatch(index, term, Batch{Epoch: epoch, Base: base, Events: events}.Encode(nil))
		if err == nil {
			img = next
		}
		return err
	}
	if err := apply(3, 0, 10, 3); err != nil || img.LastIndex() != 10 {
		t.Fatalf("first: %v at %d", err, img.LastIndex())
	}
	for name, err := range map[string]error{
		"deposed leader's":     apply(3, 10, 11, 4),
		"on an older image":    apply(4, 0, 11, 4),
		"of the index between": apply(4, 9, 11, 4),
	} {
		if !errors.Is(err, ErrStale) || errors.Is(err, ErrDiverged) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := apply(4, 11, 12, 4); !errors.Is(err, ErrStale) || !errors.Is(err, ErrDiverged) {
		t.Errorf("based on a batch that was not applied: %v", err)
	}
	if err := apply(4, 10, 15, 4); err != nil || img.LastIndex() != 15 {
		t.Errorf("next leader's: %v at %d", err, img.LastIndex())
	}
}

func TestInconsistentEventsAreRejected(t *testing.T) {
	id := kafkaproto.TopicID{1}
	img, _, err := NewImage().Replay([]Event{
		&ClusterCreated{"c"}, &TopicCreated{id, "t"}, &PartitionChanged{Topic: id},
		&BrokerRegistered{Broker{ID: 1, Epoch: 5}},
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, events := range map[string][]Event{
		"second cluster id":       {&ClusterCreated{"d"}},
		"same name":               {&TopicCreated{kafkaproto.TopicID{2}, "t"}},
		"same id":                 {&TopicCreated{id, "u"}},
		"no partition":            {&TopicCreated{kafkaproto.TopicID{2}, "u"}},
		"partition of no topic":   {&PartitionChanged{Topic: kafkaproto.TopicID{2}}},
		"gap in partitions":       {&PartitionChanged{Topic: id, Partition: Partition{ID: 2}}},
		"negative partition":      {&PartitionChanged{Topic: id, Partition: Partition{ID: -1}}},
		"delete of no topic":      {&TopicDeleted{kafkaproto.TopicID{2}}},
		"change of no broker":     {&BrokerChanged{ID: 2, Epoch: 5}},
		"change of an old broker": {&BrokerChanged{ID: 1, Epoch: 4}},
	} {
		if _, _, err := img.Replay(events); !errors.Is(err, ErrMisfit) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzDecodeBatch checks that no input causes a panic, and that decoded batches round-trip.
func FuzzDecodeBatch(f *testing.F) {
	for _, g := range goldenEvents {
		f.Add(Batch{Epoch: 1, Base: 2, Events: []Event{g.event}, level: g.level}.Encode(nil))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		b, err := DecodeBatch(data)
		if err != nil {
			return
		}
		again, err := DecodeBatch(b.Encode(nil))
		if err != nil || !reflect.DeepEqual(again, b) {
			t.Fatalf("%+v came back as %+v, %v", b, again, err)
		}
		_, _, _ = NewImage().ApplyBatch(1, b.Epoch, data)
	})
}

// FuzzReadSnapshot checks that no input causes a panic.
func FuzzReadSnapshot(f *testing.F) {
	var events []Event
	for _, g := range goldenEvents[:2] {
		events = append(events, g.event)
	}
	img, _, err := NewImage().Replay(events)
	if err != nil {
		f.Fatal(err)
	}
	var buf bytes.Buffer
	if err := img.WriteSnapshot(&buf); err != nil {
		f.Fatal(err)
	}
	f.Add(buf.Bytes())
	f.Fuzz(func(_ *testing.T, data []byte) {
		_, _ = ReadSnapshot(bytes.NewReader(data))
	})
}
