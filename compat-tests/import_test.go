package compat

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func TestKafkaImportAndRollback(t *testing.T) { importAndGoBack(t, kafka4) }

func TestKafka3ImportAndRollback(t *testing.T) {
	if !full {
		t.Skip("make compat-full does it; every run imports a Kafka 3.9 that was killed")
	}
	importAndGoBack(t, kafka3)
}

// importAndGoBack follows docs/import.md with one node: import, work, rollback, a second import, and finish.
func importAndGoBack(t *testing.T, version string) {
	s, logins := newSites(t, version, 1)[0], freePorts(t, 1)[0]
	s.configure(1, append(s.asKRaft("1@"+s.bus.cluster),
		fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s,SASL_PLAINTEXT://%s", s.bus.addr, s.bus.cluster, logins),
		fmt.Sprintf("advertised.listeners=PLAINTEXT://%s,SASL_PLAINTEXT://%s", s.bus.addr, logins),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
		s.authorizer(), "super.users=User:ANONYMOUS",
		"group.share.min.heartbeat.interval.ms=100", "group.share.heartbeat.interval.ms=200",
		"group.consumer.min.heartbeat.interval.ms=100", "group.consumer.heartbeat.interval.ms=200",
		"metadata.log.max.record.bytes.between.snapshots=3000")...)
	x := startTools(t, s.bus)
	c := startKafka(s) // its address is also that of StreamBus
	open := fillKafka(s, x)
	groupsGoOn(s, x, "on-kafka")
	view := func() []string {
		return slices.Concat(batchesView(t, s.bus, true), producersView(t, s.bus, "codecs", "transfers"), toolsView(t, x))
	}
	before := view()
	s.refuses("import server.properties", s.dirs[0]+"/.lock is locked")
	s.kafka.stop()
	files := s.filesOfKafka()

	s.followManual("Take over")
	sameLines(t, "after the import", before, view())
	aliceHasHerRights(t, logins)
	noError(t, open.EndTransaction(t.Context(), kgo.TryCommit))
	workAfterImport(s, c, x)
	groupsGoOn(s, x, "imported")
	sameLines(t, "Kafka's files", files, s.filesOfKafka())
	kafkaEndsAtTheLock(s)
	s.bus.verify()
	s.bus.start()

	view = func() []string {
		return slices.Concat(batchesView(t, s.bus, false, "codecs", "transfers", "compacted", backupOrders), latestView(t, s.bus, "latest"))
	}
	before = view()
	s.refuses("import back --yes -b localhost:9092", "(new-0)")
	x.run(t, tool("TopicCommand --delete --topic new"))
	settings := settingsView(t, x)
	commands := s.followManual("Go back")
	noError(t, s.bus.endsByItself())
	startKafka(s)
	s.refuses("serve --config server.properties", s.dirs[0]+"/.lock is locked")
	sameLines(t, "back in Kafka", before, view())
	repeatInKafka(t, x, commands)
	eventually(t, "Kafka has the same settings", func() bool { return slices.Equal(settings, settingsView(t, x)) })
	finishPairs(t, c)
	groupsGoOn(s, x, "back")
	s.kafka.stop()

	s.refuses("serve --config server.properties", "Kafka has run since")
	s.followManual("Take over")
	s.bus.stop()
	s.followManual("Finish")
	if left := s.filesOfKafka(); len(left) > 0 {
		t.Errorf("import finish has left %q", left)
	}
	s.bus.start()
	sameLines(t, "after import finish", before, view())
	groupsGoOn(s, x, "finished")
	s.refuses("import back --yes -b localhost:9092", "rollback is impossible")
	s.bus.verify()
}

var allCodecs = []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}

// writeKeys writes some records with the keys from 0 on, in turn to all partitions.
func writeKeys(t *testing.T, client *kgo.Client, topic string, partitions, keys int, value string) {
	t.Helper()
	var all []*kgo.Record
	for key := range keys {
		all = append(all, &kgo.Record{Topic: topic, Partition: int32(key % partitions), Key: fmt.Append(nil, key), Value: []byte(strings.Repeat(value, 40))})
	}
	noError(t, client.ProduceSync(t.Context(), all...).FirstErr())
}

func openWriter(t *testing.T, sys system, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	patient := []kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1), kgo.RequestRetries(2000), kgo.RetryTimeout(2 * time.Minute)}
	return openClient(t, sys, slices.Concat(backSoon, patient, opts)...)
}

// writeTransactions commits and aborts by turns, and returns a producer whose transaction is open.
func writeTransactions(t *testing.T, sys system, id string) *kgo.Client {
	t.Helper()
	client := openWriter(t, sys, kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
	for i := 0; ; i++ {
		noError(t, client.BeginTransaction())
		if writeKeys(t, client, "transfers", 2, 10, fmt.Sprint(id, i)); i == 6 {
			return client
		}
		noError(t, client.EndTransaction(t.Context(), i%2 == 0))
	}
}

// fillKafka gives Kafka some of everything, and returns a producer whose transaction is open.
func fillKafka(s *site, x *toolbox) *kgo.Client {
	t := s.t
	for topic, partitions := range map[string]int{"codecs": 3, "transfers": 2, "compacted": 1, "empty": 1, "jobs": 1, "deleted": 1} {
		createTopic(t, s.bus, topic, partitions, "segment.ms", "20")
	}
	createTopic(t, s.bus, backupOrders, backupInputs)
	createTopic(t, s.bus, backupPairs, backupOutputs)
	createTopic(t, s.bus, "latest", 1)
	for i, codec := range allCodecs {
		client := openWriter(t, s.bus, kgo.ProducerBatchCompression(codec))
		for round := range 4 {
			writeKeys(t, client, "codecs", 3, 300, fmt.Sprint(i, round))
			writeKeys(t, client, "compacted", 1, 100-4*i-round, fmt.Sprint(i, round))
		}
		writeKeys(t, client, "latest", 1, 200, "old")
	}
	compactOnce(s, x, "compacted")
	deleteRecordsBelow(t, s.bus, "codecs", 0, 150)
	for _, words := range []string{
		"TopicCommand --delete --topic deleted", "TopicCommand --alter --topic empty --partitions 2",
		"AclCommand --add --allow-principal User:alice --producer --topic emp --resource-pattern-type prefixed",
		"AclCommand --add --deny-principal User:bob --deny-host 10.1.2.3 --operation Read --group g --topic codecs",
		"AclCommand --remove --force --deny-principal User:bob --deny-host 10.1.2.3 --operation Read --group g",
		configCommand + "--alter --user alice --add-config SCRAM-SHA-512=[password=alice-secret]",
		configCommand + "--alter --user bob --add-config SCRAM-SHA-256=[iterations=8192,password=bob-secret]",
		configCommand + "--alter --user alice --add-config producer_byte_rate=9000000",
		configCommand + "--alter --client slow --add-config request_percentage=12.5",
		configCommand + "--alter --broker-defaults --add-config max.connections.per.ip=9000",
	} {
		x.run(t, tool(words))
	}
	groups := 20
	if full {
		groups = 1000
	}
	commitGroups(t, s.bus, groups)
	return writeTransactions(t, s.bus, "before")
}

// compactOnce has Kafka compact a topic, and then nobody any more.
func compactOnce(s *site, x *toolbox, topic string) {
	x.run(s.t, tool(configCommand+"--alter --add-config cleanup.policy=compact --topic", topic))
	eventually(s.t, "Kafka has compacted "+topic, func() bool {
		return slices.ContainsFunc(s.glob("cleaner-offset-checkpoint"), func(path string) bool {
			text, _ := os.ReadFile(path)
			return strings.Contains(string(text), "\n"+topic+" ") && !strings.Contains(string(text), "\n"+topic+" 0 0\n")
		})
	})
	x.run(s.t, tool(configCommand+"--alter --add-config min.compaction.lag.ms=86400000 --topic", topic))
}

func deleteRecordsBelow(t *testing.T, b *broker, topic string, partition int32, offset int64) {
	var below kadm.Offsets
	below.AddOffset(topic, partition, offset, -1)
	deleted, err := kadm.NewClient(openWriter(t, b)).DeleteRecords(t.Context(), below)
	noError(t, err)
	noError(t, deleted.Error())
}

func commitGroups(t *testing.T, b *broker, groups int) {
	const atOnce = 20
	var committing sync.WaitGroup
	for first := range atOnce {
		admin := kadm.NewClient(openWriter(t, b))
		committing.Go(func() {
			for group := first; group < groups; group += atOnce {
				var offsets kadm.Offsets
				offsets.AddOffset("codecs", int32(group%3), int64(200+group), 0)
				if err := admin.CommitAllOffsets(t.Context(), fmt.Sprint("group-", group), offsets); err != nil {
					t.Error(err)
				}
			}
		})
	}
	committing.Wait()
}

// groupsGoOn writes a record, which must be the next one for Java's consumers in each kind of group that this Kafka has.
func groupsGoOn(s *site, x *toolbox, value string) {
	s.t.Helper()
	consumers := []string{"ConsoleConsumer --from-beginning --group classic"}
	if s.version == kafka4 {
		x.run(s.t, tool(configCommand+"--alter --group shared --add-config share.auto.offset.reset=earliest"))
		consumers = append(consumers, "ConsoleConsumer --from-beginning --group assigned --command-property group.protocol=consumer", "ConsoleShareConsumer --group shared")
	}
	noError(s.t, openWriter(s.t, s.bus).ProduceSync(s.t.Context(), &kgo.Record{Topic: "jobs", Value: []byte(value)}).FirstErr())
	for _, words := range consumers {
		x.run(s.t, tool("org.apache.kafka.tools.consumer."+words+" --topic jobs --max-messages 1"), value)
	}
}

func aliceHasHerRights(t *testing.T, address string) {
	alice := openWriter(t, &broker{addr: address}, kgo.SASL(scram.Auth{User: "alice", Pass: "alice-secret"}.AsSha512Mechanism()))
	defer alice.Close()
	writeKeys(t, alice, "empty", 1, 1, "allowed")
	if alice.ProduceSync(t.Context(), &kgo.Record{Topic: "codecs"}).FirstErr() == nil {
		t.Error("alice may write to a topic for which she has no ACL")
	}
}

// workAfterImport writes, compacts, deletes and changes settings. It ends in the middle of transactions.
func workAfterImport(s *site, c *cluster, x *toolbox) {
	t := s.t
	s.bus.stop() // so that epochs are higher than Kafka's will be
	s.bus.start()
	for _, words := range []string{
		configCommand + "--alter --topic latest --add-config cleanup.policy=[compact,delete],segment.ms=100,delete.retention.ms=1,min.cleanable.dirty.ratio=0.01",
		configCommand + "--alter --topic codecs --delete-config segment.ms", configCommand + "--alter --user bob --delete-config SCRAM-SHA-256",
		configCommand + "--alter --user carol --add-config SCRAM-SHA-256=[password=carol-secret]",
		configCommand + "--alter --user-defaults --add-config consumer_byte_rate=900000000", "TopicCommand --create --topic new",
		"TopicCommand --create --topic un.used --config retention.ms=5000", "TopicCommand --alter --topic empty --partitions 3",
		"AclCommand --add --allow-principal User:o'neil --operation DescribeConfigs --cluster", "AclCommand --remove --force --topic codecs",
	} {
		x.run(t, tool(words))
	}
	client := openWriter(t, s.bus)
	writeKeys(t, client, "new", 1, 1, "new")
	writeKeys(t, client, "codecs", 3, 300, "new")
	deleteRecordsBelow(t, s.bus, "codecs", 1, 2050)
	deleteRecordsBelow(t, s.bus, "codecs", 2, 2100)
	noError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "latest", Key: []byte("150")}).FirstErr())
	over, end := context.WithCancel(t.Context())
	var working sync.WaitGroup
	defer working.Wait()
	defer end()
	length := runTime(t, time.Second)
	working.Go(func() { sendOrders(over, t, c, newAcked(), max(2*time.Millisecond, length/200_000)) }) // all records are compared in memory
	working.Go(func() { copyOrders(over, t, c, 0) })
	eventually(t, "orders are copied, and compaction has removed a tombstone", func() bool {
		for r := range records(t, c, "latest", endOffsets(t, c, "latest", 1)) {
			if string(r.Key) == "150" {
				return false
			}
		}
		return endOffsets(t, c, backupPairs, backupOutputs)[0] > 100
	})
	x.run(t, tool(configCommand+"--alter --topic latest --add-config segment.ms=60000")) // ten compactions a second take half of a core
	time.Sleep(length)                                                                   // the duration of the load
	writeTransactions(t, s.bus, "after").Close()
}

// kafkaEndsAtTheLock starts Kafka beside StreamBus. Its controller gets another port, or that would end it first.
func kafkaEndsAtTheLock(s *site) {
	second := prepareBroker(s.t, 1)
	second.kafka = append(slices.Clone(s.kafka.kafka), "--override", "controller.quorum.voters=1@"+second.cluster,
		"--override", "listeners=PLAINTEXT://"+second.addr+",CONTROLLER://"+second.cluster, "--override", "advertised.listeners=PLAINTEXT://"+second.addr)
	second.exec()
	if second.endsByItself() == nil || !strings.Contains(second.logText(), "Failed to acquire lock on file .lock") {
		s.t.Fatal("Kafka has not ended at the lock")
	}
}

func settingsView(t *testing.T, x *toolbox) (lines []string) {
	for _, words := range []string{"AclCommand --list", configCommand + "--describe --entity-type topics", configCommand + "--describe --entity-type users", "GetOffsetShell --topic empty"} {
		for line := range strings.Lines(x.run(t, tool(words))) {
			setting, _, _ := strings.Cut(squeeze(line), " synonyms=")
			lines = append(lines, setting)
		}
	}
	slices.Sort(lines)
	return lines
}

// repeatInKafka runs the commands that import back has printed, as a shell splits them.
func repeatInKafka(t *testing.T, x *toolbox, printed string) {
	classes := map[string]string{"kafka-topics.sh": "TopicCommand", "kafka-acls.sh": "AclCommand", "kafka-configs.sh": configCommand}
	for line := range strings.Lines(printed) {
		if script, args, ok := strings.Cut(line, ` --bootstrap-server "$BOOTSTRAP"`); ok {
			words, err := exec.Command("sh", "-c", `SECRET=x; printf '%s\n'`+args).Output()
			noError(t, err)
			x.soon(t, tool(classes[script], strings.Split(strings.TrimSpace(string(words)), "\n")...))
		}
	}
}

// TestKafkaWithZooKeeperIsImported also has messages of the formats 0 and 1, compressed and compacted, before and between today's batches.
func TestKafkaWithZooKeeperIsImported(t *testing.T) {
	if !full {
		t.Skip("make compat-full does it")
	}
	s := newZooKeeperSites(t, kafka3, 1, "inter.broker.protocol.version=2.8")[0]
	x := startTools(t, s.bus)
	startKafka(s)
	createTopic(t, s.bus, "old", 1, "message.format.version", "0.9.0", "segment.ms", "20")
	createTopic(t, s.bus, "codecs", 3, "cleanup.policy", "compact,delete")
	for f, format := range []string{"0.9.0", "2.8", "0.10.2", "2.8"} {
		x.run(t, tool(configCommand+"--alter --topic old --add-config message.format.version="+format))
		time.Sleep(time.Second) // the broker hears of it from ZooKeeper
		for i, codec := range allCodecs[:4] {
			client := openWriter(t, s.bus, kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(codec))
			var all []*kgo.Record
			for key := range 90 { // every third one is overwritten
				all = append(all, &kgo.Record{Topic: "old", Key: fmt.Append(nil, key, key%3*(10*f+i)), Value: []byte(strings.Repeat(format, 40))})
			}
			noError(t, client.ProduceSync(t.Context(), all...).FirstErr())
		}
	}
	compactOnce(s, x, "old")
	commitGroups(t, s.bus, 10)
	view := func() []string {
		return strings.Split(x.run(t, tool(groupCommand+"--describe --all-groups --timeout 60000"))+string(runClient(t, "",
			"kcat", "-q", "-b", s.bus.addr, "-C", "-e", "-t", "old", "-f", `%o %k %s\n`)), "\n")
	}
	before := view()
	noError(t, os.WriteFile(s.work+"/topics.txt", []byte(s.runTool("kafka-topics.sh", "--bootstrap-server", s.bus.addr, "--describe")), 0o644))
	s.kafka.stop()
	s.refuses("import server.properties", "Kafka with ZooKeeper")
	if out := s.must("import server.properties --topics topics.txt"); !strings.Contains(out, "old-0 has segments from before Kafka 0.11") {
		t.Error("nothing was converted")
	}
	s.bus.start()
	sameLines(t, "after the import", before, view())
	writeKeys(t, openWriter(t, s.bus), "old", 1, 1, "new")
	s.refuses("import back --yes -b localhost:9092", "KRaft")
	s.bus.verify()
}
