package compat

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// commandAt runs a command of the program on a cluster. Its words are divided by blanks.
func commandAt(sys system, words string) (string, error) {
	out, err := exec.Command(program, append(strings.Fields(words), "-b", sys.bootstrap())...).CombinedOutput()
	return string(out), err
}

func mustAt(t testing.TB, sys system, words string) string {
	t.Helper()
	out, err := commandAt(sys, words)
	if err != nil {
		t.Fatalf("streambus %s: %v\n%s", words, err, out)
	}
	return out
}

func refusedAt(t testing.TB, sys system, words, why string) {
	t.Helper()
	if out, err := commandAt(sys, words); err == nil || !strings.Contains(out, why) {
		t.Errorf("streambus %s: %v, want a refusal with %q:\n%s", words, err, why, out)
	}
}

// awaitSaid waits until what a command prints has a text, or has it no more.
func awaitSaid(t testing.TB, sys system, words, text string, has bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(200 * time.Millisecond) {
		out, err := commandAt(sys, words)
		if err == nil && strings.Contains(out, text) == has {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("streambus %s: %v; %q in it is still not %v:\n%s", words, err, text, has, out)
		}
	}
}

type linkStatus struct {
	State, Peer         string
	Partitions, Stalled int
	RecordsBehind       int64   `json:"records_behind"`
	SecondsBehind       float64 `json:"seconds_behind"`
	Details             []map[string]any
	Problems            []string
}

// describeLink describes the first link.
func describeLink(t testing.TB, sys system) linkStatus {
	t.Helper()
	var answer struct{ Links []linkStatus }
	if err := json.Unmarshal([]byte(mustAt(t, sys, "link describe -o json")), &answer); err != nil || len(answer.Links) == 0 {
		t.Fatalf("link describe: %v, %+v", err, answer)
	}
	return answer.Links[0]
}

// awaitCopied waits until the link says that it has all that was written before the call.
func awaitCopied(t testing.TB, sys system) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		since := time.Since(began)
		l := describeLink(t, sys)
		if l.State == "following" && l.Stalled == 0 && l.RecordsBehind == 0 && l.SecondsBehind < since.Seconds() {
			return
		}
		if since > waitTimeout {
			t.Fatalf("the link does not catch up: %+v", l)
		}
	}
}

// ownEyes is a client that a standby does not send on.
func ownEyes(t testing.TB, sys system, opts ...kgo.Opt) *kgo.Client {
	return openClient(t, sys, slices.Concat(backSoon, opts, []kgo.Opt{kgo.ClientID("streambus")})...)
}

// rawLog is a partition as fetches give it: its ends, and for each batch its offset and a checksum of all its bytes.
type rawLog struct {
	start, end int64
	batches    [][2]int64
}

func readRawLog(t testing.TB, c *kgo.Client, topic string, p int32) (l rawLog, err error) {
	admin := kadm.NewClient(c)
	starts, err := admin.ListStartOffsets(t.Context(), topic)
	first, ok := starts.Lookup(topic, p)
	if err != nil || !ok || first.Err != nil {
		return l, fmt.Errorf("no start: %v, %v", err, first.Err)
	}
	m, err := admin.Metadata(kadm.WithAuthorizedOps(t.Context()), topic)
	if err != nil {
		return l, err
	}
	l.start = first.Offset
	for at := l.start; ; {
		req := fetchRequest(topic, p, at)
		req.MaxWaitMillis, req.Topics[0].TopicID = 0, m.Topics[topic].ID
		resp, err := req.RequestWith(t.Context(), c.Broker(int(m.Topics[topic].Partitions[p].Leader)))
		if err != nil {
			return l, err
		}
		got := resp.Topics[0].Partitions[0]
		if l.end = got.HighWatermark; got.ErrorCode != 0 || at >= l.end {
			return l, kerr.ErrorForCode(got.ErrorCode)
		}
		for rest := got.RecordBatches; len(rest) > 12 && len(rest) >= 12+int(binary.BigEndian.Uint32(rest[8:])); {
			b := rest[:12+binary.BigEndian.Uint32(rest[8:])]
			base := int64(binary.BigEndian.Uint64(b))
			l.batches, at, rest = append(l.batches, [2]int64{base, int64(checksum(b))}), base+int64(binary.BigEndian.Uint32(b[23:]))+1, rest[len(b):]
		}
	}
}

// awaitSame waits until a mirror has the batches of its source, byte for byte, and no others.
func awaitSame(t testing.TB, source, target system, prefix, topic string, partitions int32) {
	t.Helper()
	from, to := ownEyes(t, source), ownEyes(t, target)
	defer from.Close()
	defer to.Close()
	for p := range partitions {
		for deadline := time.Now().Add(waitTimeout); ; time.Sleep(200 * time.Millisecond) {
			a, errA := readRawLog(t, from, topic, p)
			b, errB := readRawLog(t, to, prefix+topic, p)
			if errA == nil && errB == nil && a.start == b.start && a.end == b.end && slices.Equal(a.batches, b.batches) {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s-%d: the source has %d batches from %d to %d (%v), the mirror %d from %d to %d (%v)\n%s",
					topic, p, len(a.batches), a.start, a.end, errA, len(b.batches), b.start, b.end, errB, mustAt(t, target, "link describe"))
			}
		}
	}
}

// writeWords has a new idempotent producer write "WORD 0", "WORD 1"... round the partitions.
func writeWords(t testing.TB, sys system, topic string, partitions int, word string, count int, opts ...kgo.Opt) {
	t.Helper()
	c := openClient(t, sys, slices.Concat(backSoon, opts, []kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RecordDeliveryTimeout(waitTimeout)})...)
	defer c.Close()
	var all []*kgo.Record
	for i := range count {
		all = append(all, &kgo.Record{Topic: topic, Partition: int32(i % partitions), Key: fmt.Append(nil, i%10), Value: fmt.Append(nil, word, " ", i)})
	}
	if err := c.ProduceSync(t.Context(), all...).FirstErr(); err != nil {
		t.Fatalf("writing %.20s to %s: %v", word, topic, err)
	}
}

// firstWords reads what is committed, and counts the first words.
func firstWords(t testing.TB, sys system, topic string, partitions int) string {
	t.Helper()
	counts := map[string]int{}
	for r := range committed(t, sys, topic, partitions) {
		word, _, _ := strings.Cut(string(r.Value), " ")
		counts[word]++
	}
	return fmt.Sprint(counts)
}

// beginWord opens a transaction with one record in partition 0.
func beginWord(t testing.TB, sys system, topic, word string) *kgo.Client {
	t.Helper()
	c := openClient(t, sys, append(backSoon, kgo.TransactionalID(word), kgo.TransactionTimeout(15*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err := c.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(word)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return c
}

func endWord(t testing.TB, c *kgo.Client, how kgo.TransactionEndTry) {
	t.Helper()
	if err := c.EndTransaction(t.Context(), how); err != nil {
		t.Fatal(err)
	}
}

func commitAt(t testing.TB, c *kgo.Client, group, topic string, at int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, at, -1)
	eventually(t, group+" commits", func() bool { return kadm.NewClient(c).CommitAllOffsets(t.Context(), group, offsets) == nil })
}

func awaitCommit(t testing.TB, c *kgo.Client, group, topic string, at int64) {
	t.Helper()
	eventually(t, fmt.Sprint(group, " is at ", at, " of ", topic), func() bool {
		offsets, _ := kadm.NewClient(c).FetchOffsets(t.Context(), group)
		o, ok := offsets.Lookup(topic, 0)
		return ok && o.At == at
	})
}

func deleteBefore(t testing.TB, sys system, topic string, at int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, at, -1)
	if done, err := kadm.NewClient(openClient(t, sys)).DeleteRecords(t.Context(), offsets); err != nil || done.Error() != nil {
		t.Fatal(err, done.Error())
	}
}

func killAll(nodes ...*broker) {
	var all sync.WaitGroup
	for _, b := range nodes {
		all.Go(b.kill9)
	}
	all.Wait()
}

// startAll waits for the readiness pages alone: a standby answers Metadata with the brokers of another cluster.
func startAll(t testing.TB, nodes ...*broker) {
	t.Helper()
	for _, b := range nodes {
		b.exec()
	}
	for _, b := range nodes {
		eventually(t, "the node serves", func() bool { return b.saysReady() == nil })
	}
}

func TestLinkRejectsInvalidCommands(t *testing.T) {
	notKafka(t)
	t.Parallel()
	a, b := startBroker(t), startBroker(t)
	for _, topic := range []string{"orders", "both"} {
		createTopic(t, a, topic, 1)
	}
	createTopic(t, b, "both", 1)
	create, nowhere := "link create a --mode readable --from "+a.addr, freePorts(t, 1)[0]
	for words, why := range map[string]string{
		"link create a": "--from",
		"link create a --mode standby --from " + nowhere:  "no response from " + nowhere,
		"link create a --mode standby --from " + b.addr:   "cannot mirror itself",
		"link create a/b --mode standby --from " + a.addr: "a link name must",
		"link create a --from " + a.addr:                  "--mode standby: they are redirected",
		create + " --mode standby":                        "topics of its own, such as both",
		create:                                            "both exists here with other content",
		create + " --topics (":                            "missing closing )",
		create + " --rename a/":                           "not a valid topic name prefix",
		create + " --skip users":                          "--skip takes",
		create + " --bandwidth -1":                        "--bandwidth",
		create + " --rename a. --back " + b.addr:          "--back cannot be combined with a filter",
		"link promote a":                                  "there is no link",
	} {
		refusedAt(t, b, words, why)
	}
	create += " --rename a. --topics ord.*"
	mustAt(t, b, create+" --dry-run")
	refusedAt(t, b, "link describe a", "there is no link")

	writeWords(t, a, "orders", 1, strings.Repeat("x", 1000), 2000, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(4096))
	began := time.Now()
	mustAt(t, b, create+" --bandwidth 10000")
	refusedAt(t, b, create, "link a exists")
	refusedAt(t, b, "link create again --readable --rename again. --from "+a.addr, "copied by link a already, as a.orders")
	refusedAt(t, a, "link create b --readable --rename b. --from "+b.addr, "a.orders came from this cluster")
	refusedAt(t, b, "link switch a --max-lag 10", "s behind, and --max-lag is 10")
	refusedAt(t, b, "link promote a", "the source is reachable")
	refusedAt(t, b, "link delete a", "has 1 mirrors")
	refusedAt(t, b, "topic alter a.orders --partitions 2", "is a mirror")
	if _, code, err := openWire(t, b.addr).produce("a.orders", 0, recordBatch([]byte("no"))); err != nil || code != kerr.PolicyViolation.Code {
		t.Errorf("a write to a mirror: code %d, %v", code, err)
	}
	if n := metric(t, b, `streambus_link_bytes_total{link="a"}`); n == 0 || n > 10_000*(time.Since(began).Seconds()+1) {
		t.Errorf("%v bytes in %v, at 10,000 a second", n, time.Since(began))
	}
	if n := metric(t, b, `streambus_link_lag_records{link="a"}`); n == 0 {
		t.Error("the metrics show no lag")
	}
	refusedAt(t, b, create+" --replace --rename other.", "can't be changed")
	mustAt(t, b, create+" --replace")
	awaitSame(t, a, b, "a.", "orders", 1)
	mustAt(t, b, "link delete a --delete-mirrors")
	awaitSaid(t, b, "topic list", "a.orders", false)
}

// The source changes while the target cluster is down.
func TestLinkSyncsOrReportsSourceChanges(t *testing.T) {
	notKafka(t)
	t.Parallel()
	a, b := startBroker(t, "--set", "log.retention.ms=-1"), startThree(t)
	for _, topic := range []string{"grows", "anew", "gone", "overtaken", "emptied", "shorter"} {
		createTopic(t, a, topic, 1, "segment.ms", "86400123")
		writeWords(t, a, topic, 1, "old", 10)
	}
	open := beginWord(t, a, "overtaken", "open")
	a.stop()
	before := filepath.Join(t.TempDir(), "data")
	runClient(t, "", "cp", "-a", a.dir, before)
	a.start()
	writeWords(t, a, "shorter", 1, "unclean", 7)
	mustAt(t, b, "link create a --readable --replicas 3 --from "+a.addr)
	awaitCopied(t, b)
	killAll(b.nodes...)

	// As after an unclean election: a replica that lacks the last records leads, in a later epoch.
	a.stop()
	a.dir = before
	a.start()
	a.stop()
	a.start()
	writeWords(t, a, "shorter", 1, "new", 20)
	mustAt(t, a, "topic alter grows --partitions 3")
	if _, err := kadm.NewClient(openClient(t, a)).AlterTopicConfigsState(t.Context(), []kadm.AlterConfig{{Name: "max.message.bytes", Value: kmsg.StringPtr("777777")}}, "grows"); err != nil {
		t.Fatal(err)
	}
	writeWords(t, a, "grows", 3, "new", 30)
	if _, err := kadm.NewClient(openClient(t, a)).DeleteTopics(t.Context(), "anew", "gone"); err != nil {
		t.Fatal(err)
	}
	createTopic(t, a, "anew", 1)
	endWord(t, open, kgo.TryCommit)
	for _, topic := range []string{"anew", "overtaken", "emptied"} {
		writeWords(t, a, topic, 1, "new", 30)
	}
	deleteBefore(t, a, "overtaken", 22)
	deleteBefore(t, a, "emptied", 40)
	startAll(t, b.nodes...)

	for topic, partitions := range map[string]int32{"grows": 3, "overtaken": 1, "emptied": 1, "shorter": 1} {
		awaitSame(t, a, b, "", topic, partitions)
	}
	for _, text := range []string{"re-created at the source", "the source does not have the topic: gone", "deleted offsets 11 to 21", "their 7 records are in shorter.lost"} {
		awaitSaid(t, b, "link describe", text, true)
	}
	for text, has := range map[string]bool{"777777": true, "86400123": false, "retention.ms": true} {
		awaitSaid(t, b, "topic describe grows", text, has)
	}
	for topic, want := range map[string]string{"anew": "map[old:10]", "gone": "map[old:10]", "shorter.lost": "map[unclean:7]", "overtaken": "map[new:20]"} {
		if got := firstWords(t, b, topic, 1); got != want {
			t.Errorf("%s has %s, want %s", topic, got, want)
		}
	}
	if _, err := b.admin.DeleteTopic(t.Context(), "anew"); err != nil {
		t.Fatal(err)
	}
	b.whole()
	b.node(b.look(1, "shorter").leader[0]).kill9() // the followers have cut their logs too
	awaitSame(t, a, b, "", "shorter", 1)
	awaitSame(t, a, b, "", "anew", 1)
}

func TestLinkAuthenticatesAndReportsMissingACLs(t *testing.T) {
	t.Parallel()
	audit := filepath.Join(t.TempDir(), "audit.log")
	a := startSecuredNodes(t, 1, "sasl.enabled.mechanisms=SCRAM-SHA-512")
	b := startSecuredNodes(t, 1, "sasl.enabled.mechanisms=SCRAM-SHA-512", "audit.file="+audit, openMetrics)
	a.addUser("copier")
	b.addUser("guest")
	profiles := " --config-file " + a.path("profiles.yaml")
	addProfile := func(name string, at *securedNodes, user, password string) {
		if err := os.WriteFile(a.path(name), []byte(password), 0o600); err != nil {
			t.Fatal(err)
		}
		mustAt(t, &broker{addr: at.encrypted[0]}, fmt.Sprintf("profile add %s --tls-ca %s --sasl-mechanism SCRAM-SHA-512 --sasl-user %s --sasl-password-file %s%s",
			name, at.path("ca.pem"), user, a.path(name), profiles))
	}
	mustAt(t, b, "profile add here"+profiles)
	addProfile("wrong", a, "copier", "wrong-secret")
	addProfile("a", a, "copier", passwordOf("copier"))
	addProfile("guest", b, "guest", passwordOf("guest"))
	createTopic(t, a, "orders", 1)
	writeWords(t, a, "orders", 1, "order", 10)
	commitAt(t, ownEyes(t, a), "billing", "orders", 4)
	mustAt(t, a, "acl add --allow-principal copier --operation Describe --topic orders")
	mustAt(t, a, "acl add --allow-principal alice --operation Read --topic orders")
	mustAt(t, a, "quota set --user alice producer_byte_rate=123456")
	mustAt(t, b, "acl add --allow-principal local --operation Read --topic orders")

	create := "link create a --readable --from-profile a" + profiles
	refusedAt(t, b, create+" --from-profile wrong", "SASL_AUTHENTICATION_FAILED")
	for _, words := range []string{create, "link describe", "link promote a", "link switch a", "link delete a"} {
		refusedAt(t, &broker{addr: b.encrypted[0]}, words+" --profile guest"+profiles, "CLUSTER_AUTHORIZATION_FAILED")
	}
	for _, acl := range []string{"Describe --cluster", "Read --topic orders", "DescribeConfigs --topic orders", "DescribeConfigs --cluster", "Describe --group billing"} {
		acl = "--allow-principal User:copier --operation " + acl
		refusedAt(t, b, create, strings.TrimSuffix(acl, "billing"))
		mustAt(t, a, "acl add "+acl)
	}
	said := mustAt(t, b, create)
	awaitSaid(t, b, "acl list", "alice", true)
	awaitSaid(t, b, "quota list", "123456", true)
	awaitCommit(t, ownEyes(t, b), "billing", "orders", 4)

	b.nodes[0].kill9()
	mustAt(t, a, "acl remove --principal alice --yes")
	mustAt(t, a, "quota remove --user alice")
	writeWords(t, a, "orders", 1, "order", 10)
	b.nodes[0].start()
	awaitSaid(t, b, "acl list", "alice", false)
	awaitSaid(t, b, "quota list", "123456", false)
	awaitSaid(t, b, "acl list", "local", true)
	awaitSame(t, a, b, "", "orders", 1)

	mustAt(t, b, "link promote a --force")
	said += mustAt(t, b, "link describe -o json") + b.nodes[0].logText() + b.nodes[0].metricsPage()
	b.nodes[0].stop()
	noted, err := os.ReadFile(audit)
	if err != nil || !bytes.Contains(noted, []byte("promote a")) || strings.Contains(said+string(noted), "-secret") {
		t.Errorf("%v; a password is shown, or the audit log lacks the promotion:\n%s\n%s", err, said, noted)
	}
}

func TestLinkFromACLsNeedsAnAuthorizer(t *testing.T) {
	t.Parallel()
	source := startSecuredNodes(t, 1, "sasl.enabled.mechanisms=SCRAM-SHA-512")
	target := startBroker(t)
	create := "link create k --readable --from " + source.bootstrap()
	refusedAt(t, target, create, "has no authorizer")
	mustAt(t, target, create+" --skip acls")
	mustAt(t, target, create+" --replace") // an existing link keeps running, and reports the problem
	awaitSaid(t, target, "link describe k", "has no authorizer", true)
}
