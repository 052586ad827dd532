package disk

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
	"github.com/streambus/streambus/security"
)

var toolFiles = ImportOptions{Topics: "/topics", ACLs: "/acls", Configs: "/configs"}

func withZooKeeper(f kafka.Files) {
	remove("/k/a/__")(f)
	replace("/k/a/"+metaFile, "version=1", "version=0")(f)
	f["/topics"] = fmt.Appendf(nil, "Topic: orders\tTopicId: %s\tPartitionCount: 1\tConfigs: \n\tTopic: orders\tPartition: 0\tReplicas: 1\tIsr: 1\n", ordersID.Topic)
	f["/acls"] = []byte("Current ACLs for resource `ResourcePattern(resourceType=TOPIC, name=orders, patternType=LITERAL)`: \n" +
		" \t(principal=User:jörg, host=*, operation=READ, permissionType=DENY) \n\n")
	f["/configs"] = fmt.Appendf(nil, "Configs for user-principal 'jörg' are SCRAM-SHA-256=salt=c2FsdA==,stored_key=%s=,server_key=%[1]s=,iterations=4096\n", strings.Repeat("A", 43))
}

func importedImage(t *testing.T, l *Layout, o ImportOptions) (image *controller.Image) {
	t.Helper()
	_, err := l.Import(o)
	check(t, err)
	serve(t, l, func(im *Imported, _ *log.Log) { image, err = im.Image() })
	check(t, err)
	return image
}

func TestToolOutputMayHaveAnyUnicodeEncodingAndLineEnd(t *testing.T) {
	for _, lineEnd := range []string{"\n", "\r\n", "\r", "\r\r\n"} {
		for _, order := range []binary.ByteOrder{nil, binary.LittleEndian, binary.BigEndian} {
			files := changed(withZooKeeper)
			for _, path := range []string{"/topics", "/acls", "/configs"} {
				text := "\ufeff" + strings.ReplaceAll(string(files[path]), "\n", lineEnd)
				files[path] = []byte(text)
				if order != nil {
					files[path], _ = binary.Append(nil, order, utf16.Encode([]rune(text)))
				}
			}
			l, _ := layoutWith(t, files)
			image := importedImage(t, l, toolFiles)
			acls := slices.Collect(image.Rules().All())
			if len(acls) != 1 || acls[0].Principal != "User:jörg" || image.ScramCredential("jörg", security.ScramSHA256) == nil {
				t.Errorf("%q, %v: the ACL or the user is missing", lineEnd, order)
			}
		}
	}
}

func TestSecuredZooKeeperClusterNeedsItsACLsAndUsers(t *testing.T) {
	l, _ := layoutWith(t, changed(withZooKeeper, set("/empty", nil)))
	l.config = configWith(t, "authorizer.class.name=kafka.security.authorizer.AclAuthorizer", "sasl.enabled.mechanisms=SCRAM-SHA-256")
	for why, o := range map[string]ImportOptions{
		"pass --acls with":    {Topics: "/topics", Configs: "/configs"},
		"pass --configs with": {Topics: "/topics", ACLs: "/acls"},
		"is empty":            {Topics: "/topics", ACLs: "/empty", Configs: "/configs"},
	} {
		_, err := l.Import(o)
		refused(t, err, why)
	}
	imported(t, l, ImportOptions{Topics: "/topics", ACLs: noFile, Configs: noFile})
}

func TestOutdatedTopicsFileIsRejected(t *testing.T) {
	for _, since := range []change{
		func(f kafka.Files) { f.AddSegment("/k/b/created-0", batch(0, -1, "a")) },
		func(f kafka.Files) { f.AddSegment("/k/b/orders-1", batch(0, -1, "a")) },
		replace("/topics", ordersID.Topic.String(), kafka.ID("deleted").String()),
		remove(orders),
	} {
		l, _ := layoutWith(t, changed(withZooKeeper, since))
		_, err := l.Import(toolFiles)
		refused(t, err, "save all files again")
	}
}

func TestFileFromRehearsalIsRejected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		files := changed(withZooKeeper, set("/k/a/"+highWatermarksFile, []byte("0\n0\n")))
		l, f := layoutWith(t, files)
		time.Sleep(2 * time.Hour)
		for _, path := range []string{"/topics", "/configs", "/k/a/" + highWatermarksFile} {
			check(t, f.WriteFileAtomic(path, files[path]))
		}
		_, err := l.Import(toolFiles)
		refused(t, err, "/acls was saved more than an hour before")
		check(t, f.WriteFileAtomic("/acls", files["/acls"]))
		_, err = l.Import(toolFiles)
		check(t, err)
	})
}

func TestInitialUsersAreAddedAndReplaceNone(t *testing.T) {
	const users = "SCRAM-SHA-256=[name=admin,password=a]\nSCRAM-SHA-256=[name=jörg,password=b]"
	for added, sources := range map[bool]config.Sources{
		true: {Set: []string{initialUsersKey + "=" + users}}, false: {Environ: []string{"KAFKA_CLUSTER_SCRAM_USERS=" + users}},
	} {
		l, _ := layoutWith(t, changed(withZooKeeper))
		var err error
		l.config, _, err = config.Load(sources)
		check(t, err)
		image := importedImage(t, l, toolFiles)
		if (image.ScramCredential("admin", security.ScramSHA256) != nil) != added || string(image.ScramCredential("jörg", security.ScramSHA256).Salt) != "salt" {
			t.Errorf("want Kafka's user unchanged, and admin added: %v", added)
		}
	}
}

func TestOldFormatsAreConvertedAnywhereInALog(t *testing.T) {
	for pattern := range 1 << 6 { // of old messages, in three segments
		files := changed(remove(orders + "/0"))
		var batches []kafkaproto.Batch
		for offset := range kafkaproto.Offset(6) {
			b := batch(offset, -1, "v")
			if pattern>>offset&1 == 1 {
				old, err := kafkaproto.DownConvert(b, 1)
				check(t, err)
				b = old
				files[orders+"/"+epochsFile] = nil // as Kafka does
			} else if files[orders+"/"+epochsFile] == nil {
				files[orders+"/"+epochsFile] = fmt.Appendf(nil, "0\n1\n2 %d\n", offset)
			}
			batches = append(batches, b)
		}
		for pair := range slices.Chunk(batches, 2) {
			files.AddSegment(orders, pair...)
		}
		l, _ := layoutWith(t, files)
		if got := imported(t, l, ImportOptions{}); got != "0:v 1:v 2:v 3:v 4:v 5:v end=6" {
			t.Errorf("%06b: %s", pattern, got)
		}
	}
}

func importOnMountPoint(t *testing.T) (*Layout, *failingFS) {
	l, f := layoutWith(t, changed())
	f.link = func(_, to string) error {
		return map[bool]error{true: syscall.EXDEV}[strings.Contains(to, besideSuffix)]
	}
	imported(t, l, ImportOptions{})
	return l, f
}

// checkOldKafkaStarts applies the rule of Kafka 3.4 and earlier: every subdirectory must be named like a different partition.
func checkOldKafkaStarts(t *testing.T, f *failingFS) {
	t.Helper()
	seen := map[string]bool{}
	for _, dir := range []string{"/k/a", "/k/b"} {
		names, err := f.List(dir)
		check(t, err)
		for _, name := range names {
			_, err := strconv.ParseInt(name[strings.LastIndex(name, "-")+1:], 10, 32)
			if (err != nil || seen[name]) && isDir(f, dir+"/"+name) {
				t.Errorf("Kafka would exit at %s/%s", dir, name)
			}
			seen[name] = true
		}
	}
}

func TestOldKafkaStartsAfterImportOnMountPoint(t *testing.T) {
	l, f := importOnMountPoint(t)
	checkOldKafkaStarts(t, f)
	if got := kafkaPath(f, ownDir(f, "/k/b")); got != "/k/b" {
		t.Errorf("the data directory leads to %s", got)
	}

	check(t, f.RemoveAll(filepath.Dir(ownDir(f, "/k/b"))))
	slices.Reverse(l.dirs) // the number of its new position is in use
	_, err := l.Import(ImportOptions{})
	check(t, err)
	checkOldKafkaStarts(t, f)
}

func TestImportInTheFormerPlaceOpensAndCanBeRepeated(t *testing.T) {
	l, f := importOnMountPoint(t)
	check(t, f.Rename(filepath.Dir("/k/b"+insideSuffix(2)), "/k/b/remote-log-index-cache"))
	serve(t, l, func(_ *Imported, partition *log.Log) {
		if got := describe(t, partition); got != whole {
			t.Error(got)
		}
	})
	imported(t, l, ImportOptions{})
	checkOldKafkaStarts(t, f)
}

func TestRollbackIsRejectedIfKafkaCouldNotReadIt(t *testing.T) {
	for _, c := range []struct {
		supported    int16 // metadata.version, by Kafka's release
		raised, want string
	}{
		{8, controller.EligibleReplicas, "needs Kafka 3.5"},
		{11, controller.EligibleReplicas, "<nil>"},
		{11, controller.GroupVersion, "feature downgrade group.version=0"},
	} {
		registration := kafka.Record(0, int32(1), kafka.ID("process"), int64(7), 1, 2, "metadata.version", int16(1), c.supported, 0, 0, 1)
		l, _ := layoutWith(t, changed(withMetadata(kafka.Feature("metadata.version", 8), registration)))
		origin := importedImage(t, l, ImportOptions{})
		now, _, err := origin.Replay([]controller.Event{&controller.FeatureChanged{Name: c.raised, Level: 1, Epoch: 99}})
		check(t, err)
		serve(t, l, func(im *Imported, partition *log.Log) {
			_, err = im.PlanBack(origin, now, func(kafkaproto.TopicPartition) *log.Log { return partition })
		})
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
