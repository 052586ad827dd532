package compat

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// What clients see of a broker, as lines that are compared before and after an import.

func sameLines(t testing.TB, what string, before, after []string) {
	t.Helper()
	count := map[string]int{}
	for _, line := range before {
		count[line]--
	}
	for _, line := range after {
		count[line]++
	}
	var found findings
	for _, line := range slices.Sorted(slices.Values(slices.Concat(before, after))) {
		if count[line] != 0 {
			found.add("%+d %s", count[line], line)
		}
	}
	if !found.none() || len(before) == 0 {
		t.Errorf("%s: %d lines before, %d after: %v", what, len(before), len(after), &found)
	}
	t.Logf("%s: %d lines compared", what, len(before))
}

// toolsView is what Kafka's tools print.
func toolsView(t *testing.T, x *toolbox) (lines []string) {
	t.Helper()
	for _, words := range []string{
		"TopicCommand --describe", "AclCommand --list", "GetOffsetShell --time earliest", "GetOffsetShell --time latest",
		"GetOffsetShell --time max-timestamp", "GetOffsetShell --time 1 --topic transfers|compacted", groupCommand + "--list --state --type", groupCommand + "--describe --all-groups --timeout 60000",
		configCommand + "--describe --entity-type topics", configCommand + "--describe --entity-type users", configCommand + "--describe --entity-type clients",
		configCommand + "--describe --entity-type brokers --entity-default", "TransactionsCommand list", "ClusterTool cluster-id",
	} {
		for line := range strings.Lines(x.run(t, tool(words))) {
			head, configs, _ := strings.Cut(squeeze(line), " Configs: ") // kafka-topics prints them in the order of a hash table
			lines = append(lines, fmt.Sprint(words, ": ", head, slices.Sorted(strings.SplitSeq(configs, ","))))
		}
	}
	return lines
}

// batchesView has a line for the ends of each partition, for each batch, and for each aborted transaction. Without withEpochs it leaves out the
// epochs of leaders and coordinators, which change in the rollback.
func batchesView(t *testing.T, b *broker, withEpochs bool, topics ...string) (lines []string) {
	t.Helper()
	admin, w := kadm.NewClient(openClient(t, b, backSoon...)), openWire(t, b.addr)
	var starts kadm.ListedOffsets
	eventually(t, "all partitions have leaders", func() bool {
		var err error
		starts, err = admin.ListStartOffsets(t.Context(), topics...)
		return err == nil && starts.Error() == nil
	})
	starts.Each(func(start kadm.ListedOffset) {
		for isolation := range int8(2) {
			for _, line := range fetchedLines(t, w, start, isolation, withEpochs) {
				lines = append(lines, fmt.Sprintf("%s-%d isolation %d: %s", start.Topic, start.Partition, isolation, line))
			}
		}
	})
	return lines
}

func fetchedLines(t *testing.T, w *wire, start kadm.ListedOffset, isolation int8, withEpochs bool) (lines []string) {
	t.Helper()
	for next := start.Offset; ; {
		req := fetchRequest(start.Topic, start.Partition, next)
		req.IsolationLevel, req.MaxWaitMillis = isolation, 0
		p := w.must(t, req).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if p.ErrorCode != 0 {
			t.Fatalf("fetch of %s-%d at %d: error %d", start.Topic, start.Partition, next, p.ErrorCode)
		}
		if len(p.RecordBatches) == 0 {
			slices.Sort(lines)
			return append(slices.Compact(lines), fmt.Sprintf("start %d, last stable %d, end %d", p.LogStartOffset, p.LastStableOffset, p.HighWatermark))
		}
		for data := p.RecordBatches; len(data) >= 12 && len(data) >= 12+int(binary.BigEndian.Uint32(data[8:])); {
			var batch kmsg.RecordBatch
			noError(t, batch.ReadFrom(data))
			compared := data[:12+batch.Length]
			if isMarker := batch.Attributes&0x20 != 0; !withEpochs && isMarker {
				compared = compared[21 : len(compared)-5]
			} else if !withEpochs {
				compared = compared[16:]
			}
			lines = append(lines, fmt.Sprintf("batch %d %x", batch.FirstOffset, sha256.Sum256(compared)))
			next, data = batch.FirstOffset+int64(batch.LastOffsetDelta)+1, data[12+batch.Length:]
		}
		for _, a := range p.AbortedTransactions {
			if a.FirstOffset < next {
				lines = append(lines, fmt.Sprintf("aborted: producer %d from %d", a.ProducerID, a.FirstOffset))
			}
		}
	}
}

// producersView is what the partitions of some topics know of their producers.
func producersView(t *testing.T, b *broker, topics ...string) (lines []string) {
	t.Helper()
	admin := kadm.NewClient(openClient(t, b, backSoon...))
	listed, err := admin.ListTopics(t.Context(), topics...)
	noError(t, err)
	described, err := admin.DescribeProducers(t.Context(), listed.TopicsSet())
	noError(t, err)
	described.EachProducer(func(p kadm.DescribedProducer) { lines = append(lines, fmt.Sprintf("%+v", p)) })
	return lines
}

// latestView is the value of each key in the first partition of a compacted topic.
func latestView(t *testing.T, b *broker, topic string) (lines []string) {
	t.Helper()
	latest := map[string]*kgo.Record{}
	for r := range records(t, b, topic, endOffsets(t, b, topic, 1)) {
		latest[string(r.Key)] = r
	}
	for key, r := range latest {
		if r.Value != nil {
			lines = append(lines, fmt.Sprintf("%s=%s at %d", key, r.Value, r.Offset))
		}
	}
	return lines
}
