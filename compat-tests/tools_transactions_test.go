package compat

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestKafkaTransactionsTool runs kafka-transactions on an active transaction, one whose producer is dead, and a hanging one.
func TestKafkaTransactionsTool(t *testing.T) {
	parallel(t)
	needJava(t)
	b := startBroker(t, "--set", "transaction.partition.verification.enable=false")
	createTopic(t, b, "orders", 1)
	producer := leaveOpen(t, b, "billing-1", "orders")
	leaveOpen(t, b, "dead", "orders")
	x := startTools(t, b)
	const command = "TransactionsCommand "
	rows := func(line string, header string) (found []string) {
		t.Helper()
		for row := range strings.Lines(x.run(t, tool(command+line), header)) {
			if row = squeeze(row); row != "" && row != header {
				found = append(found, row)
			}
		}
		return found
	}
	const listed = "TransactionalId Coordinator ProducerId TransactionState"
	for filter, want := range map[string]int{
		"": 2, "--duration-filter 1": 2, "--duration-filter 3600000": 0, "--transactional-id-pattern bill.*": 1, "--transactional-id-pattern bill": 0,
	} {
		if found := rows("list "+filter, listed); len(found) != want || want > 0 && !strings.HasSuffix(found[0], " Ongoing") {
			t.Errorf("list %s: %q, want %d open ones", filter, found, want)
		}
	}
	described := rows("describe --transactional-id billing-1", "CoordinatorId TransactionalId ProducerId ProducerEpoch TransactionState TransactionTimeoutMs "+
		"CurrentTransactionStartTimeMs TransactionDurationMs TopicPartitions")
	if len(described) != 1 || !strings.Contains(described[0], " Ongoing 600000 ") || !strings.HasSuffix(described[0], " orders-0") {
		t.Errorf("described: %q", described)
	}
	x.refused(t, tool(command+"describe --transactional-id nobody"), "Failed to describe transaction state of transactional-id `nobody`")

	const hanging = "Topic Partition ProducerId ProducerEpoch CoordinatorEpoch StartOffset LastTimestamp Duration(min)"
	find := "find-hanging --topic orders --max-transaction-timeout 0"
	if found := rows(find, hanging); len(found) != 0 {
		t.Errorf("nothing hangs, but found %q", found)
	}
	offset := hang(t, b, "orders", 0)
	if found := rows(find, hanging); len(found) != 1 || !strings.HasPrefix(found[0], "orders 0 ") || !strings.Contains(found[0], fmt.Sprintf(" -1 %d ", offset)) {
		t.Errorf("found %q", found)
	}
	producers := rows("describe-producers --topic orders --partition 0", "ProducerId ProducerEpoch LatestCoordinatorEpoch LastSequence LastTimestamp CurrentTransactionStartOffset")
	if len(producers) != 3 {
		t.Errorf("producers: %q", producers)
	}
	x.refused(t, tool(command+"abort --topic orders --partition 0 --start-offset 12345"), "Could not find any open transactions starting at offset 12345 on partition orders-0")
	x.run(t, tool(command+fmt.Sprint("abort --topic orders --partition 0 --start-offset ", offset)))
	if found := rows(find, hanging); len(found) != 0 {
		t.Errorf("aborted, but found %q", found)
	}
	x.run(t, tool(command+"forceTerminateTransaction --transactionalId dead"))
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Errorf("the first transaction can't be committed: %v", err)
	}
	mustReadCommitted(t, b, "orders", "open")
}
