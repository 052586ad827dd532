package controller

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// declared returns the package's constants of type ConfigKind as source text, and the number of its variables that are private fields.
func declared(t *testing.T) (kinds map[string]string, fields int) {
	t.Helper()
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	named := func(e ast.Expr, names ...string) bool {
		id, ok := e.(*ast.Ident)
		return ok && slices.Contains(names, id.Name)
	}
	kinds = map[string]string{}
	for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.ValueSpec); ok {
				for i, value := range spec.Values {
					call, isCall := value.(*ast.CallExpr)
					switch {
					case isCall && named(call.Fun, "newField", "textField"):
						fields++
					case isCall && named(call.Fun, "ConfigKind"), named(spec.Type, "ConfigKind"):
						kinds[spec.Names[i].Name] = "not a typed literal"
						if literal, ok := value.(*ast.BasicLit); ok {
							kinds[spec.Names[i].Name] = literal.Value
						}
					}
				}
			}
			_, isFunction := n.(*ast.FuncDecl)
			return !isFunction
		})
	}
	return kinds, fields
}

func TestEveryPrivateKindHasFieldsAndRules(t *testing.T) {
	t.Parallel()
	rows := map[string]bool{}
	listed := 0
	for _, k := range privateKinds {
		if rows[fmt.Sprint(k.kind)] {
			t.Errorf("kind %d has two rows", k.kind)
		}
		rows[fmt.Sprint(k.kind)] = true
		if len(k.fields) == 0 || k.onRestore == nil || k.onTopicDeletion == nil {
			t.Errorf("kind %d needs fields, a restore rule and a topic deletion rule", k.kind)
		}
		for _, f := range k.fields {
			if listed++; f.configKind() != k.kind {
				t.Errorf("the row of kind %d has a field of kind %d", k.kind, f.configKind())
			}
		}
	}
	kinds, fields := declared(t)
	for _, public := range []string{"TopicConfig", "BrokerConfig", "ClientMetricsConfig", "GroupConfig"} {
		delete(kinds, public)
	}
	for name, number := range kinds {
		if !rows[number] {
			t.Errorf("%s (%s) has no row of its own in privateKinds", name, number)
		}
		delete(rows, number)
	}
	if len(rows) > 0 {
		t.Errorf("rows without a constant: %v", rows)
	}
	if fields != listed {
		t.Errorf("%d fields are declared, but privateKinds lists %d", fields, listed)
	}
}

// pin checks a value against its stored form, "KIND KEY=TEXT".
func pin[T any](t *testing.T, f privateField[T], value T, stored string) {
	t.Helper()
	e := f.set("", value)
	if got := fmt.Sprintf("%d %s=%s", e.Resource.Kind, e.Key, *e.Value); got != stored {
		t.Errorf("%v is stored as %q, want %q", value, got, stored)
	}
	_, text, _ := strings.Cut(stored, "=")
	if got, ok := f.codec.parse(text); !ok || !reflect.DeepEqual(got, value) {
		t.Errorf("%q is parsed as %v, %t", stored, got, ok)
	}
}

const testTopicText = "AQAAAAAAAAAAAAAAAAAAAA" // kafkaproto.TopicID{1}

// The texts are in the logs and snapshots of running clusters, so they must not change.
func TestPrivateFieldsKeepTheirStoredText(t *testing.T) {
	t.Parallel()
	replica := replicaKey(kafkaproto.TopicID{1}, &Partition{ID: 12})
	pin(t, originField, "\x00\xff", "110 metadata=\x00\xff")
	pin(t, lostReplicaField.withKey(replica), lostReplica{leaderEpoch: 17, eligible: true, directories: []string{"a", "b"}}, "111 "+testTopicText+"-12=17 true false a,b")
	pin(t, recoveryIDField, "2.ab", "112 id=2.ab")
	pin(t, fencedVoterField.withKey("3.dir"), "2.ab", "112 3.dir=2.ab")
	pin(t, pendingRoleField.withKey("4"), VoterRole, "113 4=voter")
	pin(t, pendingRoleField.withKey("4"), ObserverRole, "113 4=observer")
	pin(t, deletedTopicField, kafkaproto.TopicID{1}, "114 id="+testTopicText)
	pin(t, nextSlotField, 4095, "114 next=4095")
	pin(t, replicaMarkField.withKey("k"), markUnclean, "115 k=unclean")
	pin(t, replicaMarkField.withKey("k"), markStale, "115 k=stale")
	pin(t, replicaMarkField.withKey("k"), markWitness, "115 k=witness")
	pin(t, tokenSequenceField, 26, "117 sequence=26")
	pin(t, tokenIDField, "ab", "117 id=ab")
	pin(t, tokenReplacesField, "", "117 replaces=")
	pin(t, tokenIssuedField, 1700000000000, "117 issued=1700000000000")
	pin(t, tokenRecoveredField, true, "117 recovered=true")
	pin(t, tokenRecoveredField, false, "117 recovered=false")
	pin(t, historyLatestField, "ab", "117 latest=ab")
	pin(t, historySinceField, 26, "117 since=26")
	pin(t, historyBranchField.withKey("ab"), 26, "117 branch.ab=26")
	pin(t, growingField, true, "118 growing=true")
	pin(t, restoreIDField, "00ff", "119 id=00ff")
	pin(t, timelineIDField, pendingTimeline, "120 id=pending")
	pin(t, ancestorsField, []string{"00ff", InitialTimeline}, "120 ancestors=00ff initial")
	pin(t, forkedAtField, 1700000000000, "120 forked=1700000000000")
	pin(t, inheritsField, "00ff", "120 inherits=00ff")
	pin(t, storeBoundField, true, "120 store=bound")
	pin(t, warehouseBoundField.withKey("s3://b/m"), true, "120 s3://b/m=bound")
	pin(t, generationField, 0xf0000000000000ab, "120 generation=f0000000000000ab")
	pin(t, icebergTableField, "table", "120 iceberg=table")
	pin(t, uncleanEpochField.withKey("4"), 26, "120 unclean.4=26")
	pin(t, icebergStateField, IcebergState{Own: IcebergTable{Serial: 1}, Replay: 2}, `120 iceberg.state={"own":{"serial":1},"replay":2}`)
	pin(t, slowReplicaField.withKey("k"), slowReplica{markSlow, 26}, "123 k=slow 26")
	pin(t, slowReplicaField.withKey("k"), slowReplica{markResigned, 26}, "123 k=resigned 26")
	pin(t, slowReplicaField.withKey("k"), slowReplica{markReturning, 26}, "123 k=returning 26")
	pin(t, offlineReplicaField.withKey("k"), 26, "126 k=26")
	pin(t, catalogKeyField, "00ff", "125 key=00ff")
	pin(t, catalogKeyExpiresField, 1700000000000, "125 expires=1700000000000")
}

// privateRecords are stored values by "KIND/RESOURCE/KEY". T stands for the id of the test's topic.
type privateRecords map[string]string

// imageWith returns an image with these records and an offline partition, T-0, whose only candidate is broker 1.
func imageWith(t *testing.T, records privateRecords) *Image {
	t.Helper()
	events := append(firstReleaseCluster(),
		&BrokerRegistered{Broker: Broker{ID: 1, Epoch: 9}},
		&TopicCreated{ID: kafkaproto.TopicID{1}, Name: "private"},
		&PartitionChanged{Topic: kafkaproto.TopicID{1}, Partition: Partition{Replicas: []int32{1, 2}, ISR: []int32{1}, Leader: NoLeader, LeaderEpoch: 5}})
	for path, value := range records {
		parts := strings.Split(strings.ReplaceAll(path, "T", testTopicText), "/")
		var kind ConfigKind
		if _, err := fmt.Sscan(parts[0], &kind); err != nil {
			t.Fatal(err)
		}
		events = append(events, &ConfigChanged{Resource: ConfigResource{kind, parts[1]}, Key: parts[2], Value: &value})
	}
	img, _, err := NewImage().Replay(events)
	if err != nil {
		t.Fatal(err)
	}
	return img
}

func everyPrivateKind() privateRecords {
	return privateRecords{
		"110//metadata": "snapshot",
		"111/2/T-0":     "5 true false a", "111/2/other-0": "invalid",
		"112//id": "1.ab", "112/fenced/3.dir": "1.ab",
		"113//4":   "voter",
		"114/0/id": "AgAAAAAAAAAAAAAAAAAAAA", "114//next": "1",
		"115/1/T-0": "stale", "115/1/other-0": "unclean",
		"117//sequence": "7", "117//id": "b", "117//replaces": "a", "117//issued": "100", "117//recovered": "false",
		"118/T/growing": "true",
		"119//id":       "00ff",
		"120//id":       "ab", "120//store": "bound", "120/T/generation": "0", "120/T/iceberg": "table",
		"123/1/T-0": "slow 9",
		"125/a/key": "00ff", "125/a/expires": "100",
	}
}

// checkChanges compares the private metadata of img with everyPrivateKind after the given changes.
func checkChanges(t *testing.T, img *Image, changed privateRecords, removed ...string) {
	t.Helper()
	want := everyPrivateKind()
	maps.Copy(want, changed)
	for _, path := range removed {
		delete(want, path)
	}
	got := privateRecords{}
	for _, event := range img.Events() {
		if e, ok := event.(*ConfigChanged); ok && e.Resource.Kind >= OriginConfig {
			got[strings.ReplaceAll(fmt.Sprintf("%d/%s/%s", e.Resource.Kind, e.Resource.Name, e.Key), testTopicText, "T")] = *e.Value
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("private metadata:\n got %v\nwant %v", got, want)
	}
}

func TestMetadataRestoreKeepsTheRecordsOfReplicas(t *testing.T) {
	t.Parallel()
	img, err := imageWith(t, everyPrivateKind()).Restored(RestoreOptions{})
	if err != nil {
		t.Fatal(err)
	}
	checkChanges(t, img, privateRecords{"111/2/T-0": "65541 true false a", "117//recovered": "true"}, "125/a/key", "125/a/expires", "113//4", "114/0/id", "114//next")
}

func TestFullRestoreDropsTheRecordsOfReplicas(t *testing.T) {
	t.Parallel()
	img, err := imageWith(t, everyPrivateKind()).Restored(RestoreOptions{ForkedAt: 200, Directory: func(int32) [16]byte { return [16]byte{1} }})
	if err != nil {
		t.Fatal(err)
	}
	checkChanges(t, img, privateRecords{"120//id": "pending", "120//ancestors": "ab", "120//forked": "200"},
		"125/a/key", "125/a/expires", "113//4", "114/0/id", "114//next", "111/2/T-0", "111/2/other-0", "115/1/T-0", "115/1/other-0", "123/1/T-0")
}

func TestTopicDeletionDropsItsPrivateMetadata(t *testing.T) {
	t.Parallel()
	m := NewMachine(imageWith(t, everyPrivateKind()), Defaults{})
	if err := m.Replay(m.Step(time.Time{}, Input{Command: DeleteTopics{Topics: []DeleteTopic{{Name: "private"}}}}).Records); err != nil {
		t.Fatal(err)
	}
	checkChanges(t, m.Image(), privateRecords{"114/1/id": testTopicText, "114//next": "2"},
		"111/2/T-0", "115/1/T-0", "118/T/growing", "123/1/T-0", "120/T/generation", "120/T/iceberg")
}

func TestInvalidPrivateValuesAreReadSafely(t *testing.T) {
	t.Parallel()
	img := imageWith(t, privateRecords{
		"111/1/T-0": "?", "111/2/T-0": "5 true", "114/0/id": "?", "115/1/T-0": "?", "123/1/T-0": "slow ?",
		"117//sequence": "99999999999999999999", "117//recovered": "?", "120//store": "?", "120/T/generation": "?",
	})
	topic := kafkaproto.TopicID{1}
	p, _ := img.Partition(kafkaproto.TopicPartition{Topic: topic})
	for claim, holds := range map[string]bool{
		"a lost replica is avoided":        img.replicaEmpty(topic, p, 2),
		"it cannot become eligible":        !img.ReplicaLost(topic, p, 2),
		"a candidate is not lost":          !img.replicaEmpty(topic, p, 1),
		"no topic is deleted":              len(DeletedTopics(img)) == 0,
		"a marked replica is unproven":     slices.Equal(UnprovenReplicas{img}.Of(topic, p), []int32{1}),
		"no replica is slow":               len(SlowReplicas{img}.Of(topic, p)) == 0,
		"the token claims nothing":         img.Timeline().Token == WriterToken{},
		"the store is bound":               StoreBound(img),
		"a mirror has a generation, not 0": img.Generation(topic) == math.MaxUint64,
	} {
		if !holds {
			t.Errorf("not true: %s", claim)
		}
	}
}

func TestAddCatalogKeyRemovesExpiredKeys(t *testing.T) {
	t.Parallel()
	for now, removed := range map[int64][]string{99: nil, 100: {"125/a/key", "125/a/expires"}} {
		m := NewMachine(imageWith(t, everyPrivateKind()), Defaults{})
		if err := m.Replay(m.Step(time.UnixMilli(now), Input{Command: AddCatalogKey{ID: "b", Key: "ab", Expires: 200}}).Records); err != nil {
			t.Fatal(err)
		}
		checkChanges(t, m.Image(), privateRecords{"125/b/key": "ab", "125/b/expires": "200"}, removed...)
	}
}
