package compat

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// importSources has a release of each minor version that docs/import.md promises.
var importSources = []string{
	"2.8.2", "3.0.2", "3.1.2", "3.2.3", "3.3.2", "3.4.1", "3.5.2", "3.6.2", "3.7.2", "3.8.1", kafka3, "4.0.1", "4.1.1", "4.2.0", "4.3.1", kafka4,
}

// TestImportFromEveryRelease rehearses, imports and rolls back one broker. Without COMPAT_FULL, it takes the first release of each kind.
func TestImportFromEveryRelease(t *testing.T) {
	for _, version := range importSources {
		if version < "4.0" && (full || version == "2.8.2") {
			t.Run("ZooKeeper/"+version, func(t *testing.T) { importRelease(t, newZooKeeperSites(t, version, 1)[0]) })
		}
		if version >= "3.3" && full || version == "3.3.2" || version == "3.5.2" {
			t.Run("KRaft/"+version, func(t *testing.T) { importRelease(t, newSites(t, version, 1)[0]) })
		}
	}
}

// releaseSite is a site with an authorizer, and a SASL listener for the user alice.
type releaseSite struct {
	*site
	logins   string
	hasScram bool
}

func importRelease(t *testing.T, base *site) {
	s := newReleaseSite(base)
	startKafka(s.site)
	s.fill()
	s.runClients(1)
	settings, onKafka := s.settings(), s.data()

	section := "Take over"
	if s.zooKeeper != "" {
		section = "Kafka with ZooKeeper"
		s.saveToolOutputs()
		s.addProperties("controller.quorum.voters=1@" + s.bus.cluster) // as for several brokers; Kafka must start with it
		s.refuses("import server.properties --topics topics.txt --dry-run", "--acls")
	}
	rehearsal, _, _ := strings.Cut(s.manualBlocks(section)[0], "\n")
	if out := s.must(strings.TrimPrefix(rehearsal, "streambus ")); !strings.Contains(out, "sync time is") {
		t.Error("the dry run has not measured the disk")
	}
	s.kafka.stop()
	s.followManual(section)
	sameLines(t, "imported settings", settings, s.settings())
	sameLines(t, "imported data", onKafka, s.data())
	s.runClients(2)

	want := onKafka
	if s.zooKeeper == "" && s.version >= "3.5" {
		want = s.data()
		s.must("feature upgrade metadata.version -b localhost:9092") // it does not affect the logs
		s.followManual("Go back")
		noError(t, s.bus.endsByItself())
	} else {
		s.refuses("import back --yes -b localhost:9092", "stop StreamBus and start Kafka")
		s.bus.stop()
	}
	startKafka(s.site)
	sameLines(t, "data after the rollback", want, s.data())
	sameLines(t, "settings after the rollback", settings, s.settings())
	s.runClients(3)
	for _, dir := range s.dirs {
		if kept, _ := filepath.Glob(dir + "/*/streambus/import.json"); len(kept) != 1 {
			t.Errorf("the data directory is not in %s", dir)
		}
	}
}

func newReleaseSite(base *site) *releaseSite {
	s := &releaseSite{site: base, logins: freePorts(base.t, 1)[0], hasScram: base.zooKeeper != "" || base.version >= "3.5"}
	for i, dir := range s.dirs {
		// No suffix fits behind such a name. So the data goes inside Kafka's directory, as on a mount point.
		s.dirs[i] += strings.Repeat("x", 249)
		noError(s.t, os.MkdirAll(dir, 0o755))
		noError(s.t, os.Rename(dir, s.dirs[i]))
	}
	listeners := fmt.Sprintf("listeners=PLAINTEXT://%s,SASL_PLAINTEXT://%s", s.bus.addr, s.logins)
	s.addProperties("log.dirs="+strings.Join(s.dirs, ","), listeners, "advertised."+listeners, s.authorizer(), "super.users=User:ANONYMOUS")
	if s.zooKeeper == "" {
		s.addProperties(listeners+",CONTROLLER://"+s.bus.cluster, "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT")
	}
	mechanism, module := "SCRAM-SHA-512", "scram.ScramLoginModule required;"
	if !s.hasScram {
		mechanism, module = "PLAIN", `plain.PlainLoginModule required user_alice="alice-secret";`
	}
	s.addProperties("sasl.enabled.mechanisms="+mechanism,
		"listener.name.sasl_plaintext."+strings.ToLower(mechanism)+".sasl.jaas.config=org.apache.kafka.common.security."+module)
	return s
}

// builtIn runs one of the built-in versions of Kafka's tools.
func (s *releaseSite) builtIn(words string) string {
	s.t.Helper()
	return string(runClient(s.t, "", slices.Concat([]string{program}, tool(words, "--bootstrap-server", s.bus.addr))...))
}

func (s *releaseSite) fill() {
	createTopic(s.t, s.bus, "orders", 2, "cleanup.policy", "compact,delete", "min.compaction.lag.ms", "86400000")
	createTopic(s.t, s.bus, "orders-secret", 1)
	for _, words := range []string{
		"--allow-principal User:alice --producer --topic orders --transactional-id alice --resource-pattern-type prefixed",
		"--deny-principal User:alice --operation Write --topic orders-secret",
		"--deny-principal User:CN=jörg,O=(x) --deny-host 127.0.0.9 --operation Describe --cluster --group *",
	} {
		s.builtIn("kafka-acls --add " + words)
	}
	if s.hasScram {
		s.builtIn("kafka-configs --alter --user alice --add-config SCRAM-SHA-512=[password=alice-secret]")
		s.builtIn("kafka-configs --alter --user jörg@x --add-config SCRAM-SHA-256=[iterations=8192,password=secret]")
	}
	for _, words := range []string{
		"--user alice --add-config producer_byte_rate=90000000,request_percentage=912.5", "--user-defaults --add-config consumer_byte_rate=1000000000",
		"--user bob --client batch/1 --add-config producer_byte_rate=5", "--client slow --add-config consumer_byte_rate=6",
		"--ip 127.0.0.9 --add-config connection_creation_rate=7", "--broker-defaults --add-config max.connections.per.ip=9000",
	} {
		s.builtIn("kafka-configs --alter " + words)
	}
	eventually(s.t, "Kafka has applied the last change", func() bool { return strings.Contains(strings.Join(s.settings(), ""), "per.ip=9000") })
}

// runClients commits and aborts a transaction as alice, checks that she stays denied, and commits an offset.
func (s *releaseSite) runClients(round int64) {
	t := s.t
	login := kgo.SASL(plain.Auth{User: "alice", Pass: "alice-secret"}.AsMechanism())
	if s.hasScram {
		login = kgo.SASL(scram.Auth{User: "alice", Pass: "alice-secret"}.AsSha512Mechanism())
	}
	alice := openWriter(t, &broker{addr: s.logins}, login, kgo.TransactionalID("alice"))
	defer alice.Close()
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		noError(t, alice.BeginTransaction())
		writeKeys(t, alice, "orders", 2, 10, fmt.Sprint(round))
		noError(t, alice.EndTransaction(t.Context(), end))
	}
	denied := openWriter(t, &broker{addr: s.logins}, login, kgo.DisableIdempotentWrite())
	defer denied.Close()
	err := denied.ProduceSync(t.Context(), &kgo.Record{Topic: "orders-secret"}).FirstErr()
	if !strings.Contains(fmt.Sprint(err), "TOPIC_AUTHORIZATION_FAILED") {
		t.Errorf("alice's write to a denied topic: %v", err)
	}
	admin := kadm.NewClient(openWriter(t, s.bus))
	defer admin.Close()
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, round, -1)
	noError(t, admin.CommitAllOffsets(t.Context(), "readers", offsets))
	eventually(t, "the markers are written", func() bool {
		stable, err := admin.ListCommittedOffsets(t.Context(), "orders")
		return err == nil && slices.Equal(endOffsets(t, s.bus, "orders", 2), []int64{stable["orders"][0].Offset, stable["orders"][1].Offset})
	})
}

func (s *releaseSite) data() []string {
	admin := kadm.NewClient(openWriter(s.t, s.bus))
	defer admin.Close()
	var offsets kadm.OffsetResponses
	eventually(s.t, "the coordinator has loaded", func() bool {
		var err error
		offsets, err = admin.FetchOffsets(s.t.Context(), "readers")
		return err == nil && offsets.Ok()
	})
	return append(batchesView(s.t, s.bus, false, "orders"), fmt.Sprint("committed ", offsets["orders"][0].At))
}

func (s *releaseSite) settings() (lines []string) {
	text := s.builtIn("kafka-acls --list")
	for _, kind := range []string{"clients", "users --entity-type clients", "ips", "brokers --entity-default", "users --entity-default"} {
		text += s.builtIn("kafka-configs --describe --entity-type " + kind)
	}
	if s.hasScram {
		text += s.builtIn("kafka-configs --describe --entity-type users")
	}
	for line := range strings.Lines(strings.ReplaceAll(text, "j%C3%B6rg%40x", "jörg@x")) { // with ZooKeeper, Kafka lists encoded names
		lines = append(lines, squeeze(line))
	}
	return lines
}

// saveToolOutputs runs the manual's script with this release's own tools.
func (s *releaseSite) saveToolOutputs() {
	script := fmt.Sprintf("KAFKA=%s ZOOKEEPER=%s\n", s.bus.addr, s.zooKeeper)
	for _, name := range []string{"kafka-topics.sh", "kafka-acls.sh", "kafka-configs.sh"} {
		script += fmt.Sprintf("%s() { '%s' \"$@\"; }\n", name, strings.Join(s.toolCommand(name), "' '"))
	}
	cmd := exec.Command("bash", "-euc", script+s.manualBlocks("Kafka with ZooKeeper")[1])
	cmd.Dir = s.work
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("the manual's script: %v\n%s", err, out)
	}
}
