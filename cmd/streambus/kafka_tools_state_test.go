package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// kafkaTool runs a command line against a broker. It returns the exit code, and both streams with single spaces between words.
func kafkaTool(t *testing.T, address, command string, more ...string) (int, string) {
	t.Helper()
	code, out, stderr := call(t, "", slices.Concat(words(command), more, []string{"--bootstrap-server", address})...)
	return code, strings.Join(strings.Fields(out+stderr), " ")
}

// expectTool checks the exit code and a pattern of the output, and returns the submatches.
func expectTool(t *testing.T, address, command string, wantCode int, pattern string) []string {
	t.Helper()
	code, out := kafkaTool(t, address, command)
	match := regexp.MustCompile(pattern).FindStringSubmatch(out)
	if code != wantCode || match == nil {
		t.Fatalf("%s: exit code %d, want %d and %s in: %s", command, code, wantCode, pattern, out)
	}
	return match
}

// awaitTool repeats a command until its output matches.
func awaitTool(t *testing.T, address, command, pattern string) {
	t.Helper()
	testwait.NoError(t, func() error {
		if _, out := kafkaTool(t, address, command); !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("%s: no %s in: %s", command, pattern, out)
		}
		return nil
	})
}

func toolClient(t *testing.T, address string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(address))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

func TestRunbookToolsChangeNothingAfterAMistake(t *testing.T) {
	address := broker(t, "")
	must(t, "a\nb\n", "produce", "t", "-b", address)
	must(t, "", "topic", "create", "app-store-changelog", "-b", address)
	must(t, "", "topic", "create", "--partitions", "1", "-b", address, "--", "-store-changelog")
	must(t, "", "group", "reset-offsets", "app", "--topic", "t", "--to-latest", "--execute", "-b", address)
	expectTool(t, address, "kafka-share-groups --reset-offsets --group w --topic t --to-latest --execute", 0, "w t 0")
	state := func() (all string) {
		for _, command := range []string{
			"kafka-topics --list --exclude-internal", "kafka-groups --list", "kafka-consumer-groups --describe --all-groups",
			"kafka-share-groups --describe --all-groups", "kafka-transactions list", "kafka-features describe",
		} {
			all += expectTool(t, address, command, 0, ".+")[0] + "\n"
		}
		return regexp.MustCompile(`Epoch: \d+`).ReplaceAllString(all, "")
	}
	before := state()
	check := func(command string, more ...string) {
		t.Helper()
		if code, out := kafkaTool(t, address, command, more...); code != 1 {
			t.Errorf("%s %q: exit code %d: %s", command, more, code, out)
		}
	}
	const reset = "kafka-streams-application-reset --application-id app "
	const shareReset = "kafka-share-groups --reset-offsets --execute "
	for _, command := range []string{
		"kafka-streams-application-reset --application-id", reset + "--internal-topics", reset + "--input-topics", reset + "--intermediate-topics",
		reset + "--input-topics t --to-offset", reset + "--input-topics t --shift-by", reset + "--input-topics t --to-datetime",
		reset + "--input-topics t --by-duration", reset + "--input-topics t --from-file",
		"kafka-share-groups --delete --group", "kafka-share-groups --delete-offsets --group w --topic", "kafka-share-groups --delete-offsets --topic t --group",
		shareReset + "--all-topics --to-earliest --group", shareReset + "--group w --to-earliest --topic", shareReset + "--group w --all-topics --to-offset",
		shareReset + "--group w --all-topics --to-datetime", shareReset + "--group w --from-file",
		"kafka-features disable --feature", "kafka-features downgrade --feature", "kafka-features downgrade --release-version", "kafka-features downgrade --metadata",
		"kafka-transactions forceTerminateTransaction --transactionalId", "kafka-transactions abort --partition 0 --start-offset 0 --topic",
	} {
		check(command, "")
		check(command, " ")
	}
	check(shareReset + "--group w --topic t --all-topics --to-earliest")
	check(reset + "--internal-topics ,")
	check(reset + "--input-topics t --internal-topics t")
	check(reset + "--input-topics t --to-datetime yesterday")
	check("kafka-share-groups --delete --group w --dry-run")
	check("kafka-share-groups --delete-offsets --group w --topic t --dry-run")
	check("kafka-transactions forceTerminateTransaction --transactionalId misspelled")
	if after := state(); after != before {
		t.Errorf("the cluster changed from\n%sto\n%s", before, after)
	}
}

func TestStreamsResetRemovesMembersOnlyWithForce(t *testing.T) {
	address := broker(t, "", "group.initial.rebalance.delay.ms=0")
	must(t, "a\n", "produce", "t", "-b", address)
	must(t, "", "topic", "create", "app-store-changelog", "-b", address)
	// A static member stays in its group after it has closed.
	member := toolClient(t, address, kgo.ConsumerGroup("app"), kgo.ConsumeTopics("t"), kgo.InstanceID("one"), kgo.SessionTimeout(5*time.Minute))
	if err := member.PollFetches(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	member.Close()
	const reset = "kafka-streams-application-reset --application-id app --input-topics t"
	expectTool(t, address, reset, 1, "Consumer group 'app' is still active")
	expectTool(t, address, reset+" --force --dry-run", 0, `Topic: t Partition: 0 Offset: 0 .*\[app-store-changelog\]`)
	expectTool(t, address, reset+" --force --to-datetime never", 1, "never")
	expectTool(t, address, "kafka-consumer-groups --describe --group app --state", 0, "Stable 1")
	expectTool(t, address, "kafka-topics --list", 0, "app-store-changelog")

	expectTool(t, address, reset+" --force", 0, "Force deleting all active members in the group: app")
	expectTool(t, address, "kafka-consumer-groups --describe --group app", 0, "app t 0 0 1 1 - - -")
	expectTool(t, address, "kafka-topics --list --exclude-internal", 0, "^t$")
}

func TestStreamsResetKeepsAnApplicationOfTheStreamsProtocol(t *testing.T) {
	address := broker(t, "")
	must(t, "", "topic", "create", "app-store-changelog", "-b", address)
	must(t, "a\n", "produce", "t", "-b", address)
	must(t, "", "group", "reset-offsets", "other", "--topic", "t", "--to-latest", "--execute", "-b", address) // loads the coordinator
	join := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	join.Group = "app"
	join.MemberID = "AAAAAAAAAAAAAAAAAAAAAQ"
	join.ProcessID = kmsg.StringPtr("p")
	join.RebalanceTimeoutMillis = 600_000
	join.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
		Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: "0", SourceTopics: []string{"t"}}},
	}
	join.ActiveTasks, join.StandbyTasks, join.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	coordinator := toolClient(t, address, kgo.MaxVersions(nil)).SeedBrokers()[0]
	testwait.NoError(t, func() error {
		resp, err := join.RequestWith(t.Context(), coordinator)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	expectTool(t, address, "kafka-streams-application-reset --application-id app", 1, "'app' is still active")
	expectTool(t, address, "kafka-streams-application-reset --application-id app --force", 1, "'app' is still active")
	expectTool(t, address, "kafka-topics --list", 0, "app-store-changelog")
}

func TestShareGroupsToolKeepsAnActiveGroup(t *testing.T) {
	address := broker(t, "")
	must(t, "", "topic", "create", "t", "--partitions", "2", "-b", address)
	expectTool(t, address, "kafka-share-groups --reset-offsets --group idle --topic t --to-earliest --execute", 0, "idle t 1 0")
	toolClient(t, address, kgo.ShareGroup("busy"), kgo.ConsumeTopics("t"), kgo.ClientID("worker"))
	awaitTool(t, address, "kafka-share-groups --describe --group busy --members --verbose", `MEMBER-EPOCH ASSIGNMENT busy \S+ \S+ worker 2 \d+ t:0,1$`)
	expectTool(t, address, "kafka-share-groups --describe --group busy --state", 0, `#MEMBERS busy \S+ \(1\) Stable 1$`)
	expectTool(t, address, "kafka-share-groups --reset-offsets --group busy --topic t --to-latest --execute", 1, "Share group 'busy' is not empty.")
	expectTool(t, address, "kafka-share-groups --delete --all-groups", 0, "'busy' is not EMPTY. These share groups were deleted successfully: 'idle'")
	expectTool(t, address, "kafka-share-groups --list", 0, "^busy$")
}

func TestTransactionsToolFindsAndEndsTransactions(t *testing.T) {
	address := broker(t, "")
	must(t, "", "topic", "create", "t", "--partitions", "1", "-b", address)
	for _, id := range []string{"first", "second"} {
		producer := toolClient(t, address, kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	ids := expectTool(t, address, "kafka-transactions list", 0, `TransactionState first 1 (\d+) Ongoing second 1 (\d+) Ongoing$`)
	expectTool(t, address, "kafka-transactions list --transactional-id-pattern s.*", 0, `TransactionState second 1 \d+ Ongoing$`)
	expectTool(t, address, "kafka-transactions list --duration-filter 3600000", 0, `TransactionState$`)
	expectTool(t, address, "kafka-transactions describe --transactional-id first", 0, `1 first `+ids[1]+` 0 Ongoing 600000 \d{13} \d+ t-0$`)
	const producers = "kafka-transactions describe-producers --topic t --partition 0"
	expectTool(t, address, producers, 0, ` `+ids[2]+` 0 -1 0 \d{13} 1\b`)
	expectTool(t, address, "kafka-transactions find-hanging --topic t --max-transaction-timeout 0", 0, `Duration\(min\)$`)
	expectTool(t, address, "kafka-transactions find-hanging --broker-id 7", 1, "Broker 7 is not available")

	expectTool(t, address, "kafka-transactions abort --topic t --partition 0 --start-offset 1 --producer-id "+ids[1], 1, "belongs to producer "+ids[2])
	expectTool(t, address, "kafka-transactions abort --topic t --partition 0 --start-offset 1", 0, "aborted the transaction of producer "+ids[2])
	expectTool(t, address, producers, 0, ` `+ids[2]+` \d+ \d+ -?\d+ \d{13} None`)
	expectTool(t, address, producers, 0, ` `+ids[1]+` 0 -1 0 \d{13} 0\b`)
	expectTool(t, address, "kafka-transactions forceTerminateTransaction --transactionalId first", 0, "first: aborted its transaction")
	awaitTool(t, address, producers, `None .* None$`)
}
