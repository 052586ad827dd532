package kafkaimport

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
)

// everything has a record of each kind that leaves something in an image.
var everything = append(kafka.Topic("orders", 4, []int32{1, 2}, []int32{1, 2}),
	kafka.Feature("metadata.version", 21), kafka.Broker(1, 7, "/a"), kafka.Record(4, 2, "orders", "retention.ms", "5"),
	kafka.Record(18, kafka.ID("acl"), 2, "orders", 3, "User:alice", "*", 3, 3),
	kafka.Record(11, "alice", 2, "salt", "stored-key", "server-key", int32(4096)),
	kafka.Record(10, "User:alice", "User:admin", 2, "User:bob", int64(1), int64(3), int64(2), "token"),
	kafka.Record(14, 3, "user", "alice", 0, "client-id", 0, 0, "producer_byte_rate", 1e6, 0),
	kafka.Record(15, int32(1), int64(7), int64(3000)), kafka.Record(4, 4, "1", "ssl.key.password", "key-secret"),
)

func imageWith(more ...[]byte) (*controller.Image, error) {
	m, err := ReadMetadataSnapshot(kafka.Snapshot(slices.Concat(everything, more)...))
	if err != nil {
		return nil, err
	}
	img, _, err := m.Image("the-cluster", 0)
	return img, err
}

func mustImage(t *testing.T, more ...[]byte) *controller.Image {
	t.Helper()
	img, err := imageWith(more...)
	if err != nil {
		t.Fatal(err)
	}
	return img
}

func TestPartitionsKeepKafkasEpochsAndEligibleReplicas(t *testing.T) {
	change := func(tags ...any) []byte {
		return kafka.Fields(1, 5, 2, int32(0), kafka.ID("orders"), kafka.Fields(tags...))
	}
	records := [][]byte{change(1, 1, 4, int32(2)), change(2, 0, 5, []int32{2}, 6, 5, []int32{1}), kafka.Record(28, "")}
	for i, want := range []string{"2 5 5 [1 2] []", "2 5 6 [2] [1]", "2 5 7 [2] []"} {
		orders, _ := mustImage(t, records[:i+1]...).Topic("orders")
		if p := orders.Partitions[0]; fmt.Sprint(p.Leader, p.LeaderEpoch, p.PartitionEpoch, p.ISR, p.ELR) != want {
			t.Errorf("after record %d: %+v, want %s", i, p, want)
		}
	}
}

func TestTokensAndProducerIDsGoOn(t *testing.T) {
	img := mustImage(t)
	if got := fmt.Sprint(img.Token("token"), img.NextProducerID()); got != "&{token User:alice User:admin [User:bob] 1 3 2} 1099511627776" {
		t.Error(got)
	}
	if mustImage(t, kafka.Record(26, "token")).Token("token") != nil {
		t.Error("a removed token is there")
	}
}

func TestATransactionOfMetadataCountsWhenItEnds(t *testing.T) {
	for last, topics := range map[int]int{recordEnd: 0, recordAbort: 1, 20: 1} {
		if img := mustImage(t, kafka.Record(recordBegin), kafka.Record(9, kafka.ID("orders")), kafka.Record(last)); img.NumTopics() != topics {
			t.Errorf("%d topics behind a record of type %d", img.NumTopics(), last)
		}
	}
}

func TestWhatHasNoCounterpartIsRefusedByName(t *testing.T) {
	for want, record := range map[string][]byte{
		"record of type 77":         kafka.Record(77),
		"version 1 of TopicRecord":  kafka.Fields(1, 2, 1),
		"mirror.version=1":          kafka.Feature("mirror.version", 1),
		"metadata.version=99":       kafka.Feature("metadata.version", 99),
		"metadata.version=3":        kafka.Feature("metadata.version", 3),
		"diskless topic orders":     kafka.Record(4, 2, "orders", "diskless.enable", "true"),
		"tiered topic orders":       kafka.Record(4, 2, "orders", "remote.storage.enable", "TRUE"),
		"vendor.x of topic orders":  kafka.Record(4, 2, "orders", "vendor.x", "1"),
		"resource of type 64":       kafka.Record(4, 64, "x", "y", "1"),
		"migration from ZooKeeper":  kafka.Record(21, 1),
		"SCRAM mechanism 9":         kafka.Record(22, "alice", 9),
		"quota for a tenant":        kafka.Record(14, 2, "tenant", "a", 0, "producer_byte_rate", 1e6, 0),
		`"orders" for User:mallory`: kafka.Record(18, kafka.ID("other"), 2, "orders", 3, "User:mallory", "*", 99, 2),
	} {
		if _, err := imageWith(record); !errors.Is(err, ErrUnsupported) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
	mustImage(t, kafka.Record(21, 1), kafka.Record(21, 3), kafka.Record(4, 2, "orders", "message.format.version", "2.8"),
		kafka.Record(4, 2, "orders", "remote.storage.enable", "true"), kafka.Record(4, 2, "orders", "remote.storage.enable", 0))
}

func TestASnapshotThatIsCutIsDamaged(t *testing.T) {
	whole := kafka.Snapshot(everything...)
	for size := range whole {
		if _, err := ReadMetadataSnapshot(whole[:size]); !errors.Is(err, ErrDamaged) {
			t.Fatalf("%d of %d bytes: %v", size, len(whole), err)
		}
	}
}

func TestChangesSinceTheOriginAreCommandsWithoutSecrets(t *testing.T) {
	img, err := WithOrigin(mustImage(t))
	if err != nil {
		t.Fatal(err)
	}
	if kept := img.Config(controller.OriginConfig, "")[originKey]; strings.Contains(kept, "-key") || strings.Contains(kept, "key-secret") {
		t.Errorf("the origin has secrets: %q", kept)
	}
	origin, err := Origin(img)
	if err != nil || Changes(origin, img) != nil {
		t.Fatal(err, Changes(origin, img))
	}
	now := mustImage(t, kafka.Record(9, kafka.ID("orders")), kafka.Record(4, 4, "1", "ssl.key.password", "other-secret"),
		kafka.Record(4, 4, "", "balancer.mode", "on"), kafka.Record(11, "o'neil", 1, "salt", "a", "b", int32(4096)))
	const want = `kafka-topics --delete --topic orders
kafka-configs --alter --entity-type brokers --entity-name 1 --add-config 'ssl.key.password='"${SECRET:?}"''
kafka-configs --alter --entity-type users --entity-name 'o'\''neil' --add-config 'SCRAM-SHA-256=[iterations=4096,password='"${SECRET:?}"']'`
	if got := strings.ReplaceAll(strings.Join(Changes(origin, now), "\n"), `.sh --bootstrap-server "$BOOTSTRAP"`, ""); got != want {
		t.Error(got)
	}
}

const described = "Topic: a\tTopicId: AAAAAAAAAAAAAAAAAAAAAg\tPartitionCount: 2\tReplicationFactor: 2\tConfigs: cleanup.policy=compact,delete,retention.ms=5\n" +
	"\tTopic: a\tPartition: 0\tLeader: 1\tReplicas: 1,2\tIsr: 1,2\n\tTopic: a\tPartition: 1\tLeader: none\tReplicas: 2,1\tIsr: 1\tElr: N/A\n"

func TestDescribedTopicsAreWholeOrRefused(t *testing.T) {
	m, err := ReadDescribedTopics(described)
	if err != nil {
		t.Fatal(err)
	}
	img, _, err := m.Image("c", 0)
	if err != nil {
		t.Fatal(err)
	}
	a, _ := img.Topic("a")
	if got := fmt.Sprint(img.Config(controller.TopicConfig, "a"), a.Partitions[1].Replicas, a.Partitions[1].ISR); got != "map[cleanup.policy:compact,delete retention.ms:5] [2 1] [1]" {
		t.Error(got)
	}
	for _, text := range []string{"", "a\nb\n", described[:strings.LastIndex(described, "\tTopic")], strings.Replace(described, "TopicId", "x", 1)} {
		if _, err := ReadDescribedTopics(text); !errors.Is(err, ErrDamaged) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// FuzzMetadata: whatever is accepted is an image that the controller can store and read again.
func FuzzMetadata(f *testing.F) {
	for _, record := range everything {
		f.Add(record, kafka.Fields(1, 5, 2, int32(0), kafka.ID("orders"), 1, 1, 4, int32(2)))
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		img, err := imageWith(first, second)
		if errors.Is(err, ErrDamaged) || errors.Is(err, ErrUnsupported) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
		var stored bytes.Buffer
		if err := img.WriteSnapshot(&stored); err != nil {
			t.Fatal(err)
		}
		if _, err := controller.ReadSnapshot(&stored); err != nil {
			t.Fatal(err)
		}
	})
}
