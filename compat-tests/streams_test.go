package compat

import (
	"encoding/binary"
	"maps"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestStreamsCountsEachWordOnce has Kafka Streams count the words of the real input with processing.guarantee=exactly_once_v2, while the
// application and the broker are killed by turns. In the end the counts are those of a plain count.
func TestStreamsCountsEachWordOnce(t *testing.T) {
	t.Parallel()
	countWithStreams(t, "classic").verify()
}

// TestStreamsGroupCountsEachWordOnce is the same with the protocol of KIP-1071.
func TestStreamsGroupCountsEachWordOnce(t *testing.T) {
	t.Parallel()
	countWithStreams(t, "streams", soonGivenUp...).verify()
}

// soonGivenUp expires members of streams groups after 10 s. A starved JVM can miss the heartbeats of a shorter session, and Kafka Streams
// 4.4.0 shuts down if its OffsetFetch then gets UNKNOWN_MEMBER_ID.
var soonGivenUp = []string{
	"--set", "group.streams.min.session.timeout.ms=1000", "--set", "group.streams.session.timeout.ms=10000",
	"--set", "group.streams.min.heartbeat.interval.ms=100", "--set", "group.streams.heartbeat.interval.ms=500",
}

// countWithStreams returns the broker, which still runs.
func countWithStreams(t *testing.T, protocol string, flags ...string) *broker {
	const partitions = 2
	needJava(t)
	kills, lines := killsAndInput(t, 800)
	want, total := countWords(lines)
	b := startBroker(t, append(flags, transactionFlags...)...)
	createTopic(t, b, "lines", partitions)
	createTopic(t, b, "counts", partitions)
	app := newJVM(t, "the word count", withSource(t, "WordCount.java", javaArgs(t, "512m", "WordCount", b.addr, t.TempDir(), protocol)))
	killInTurn(app, b, kills, "counts", newFeed(t, b, "lines", lines, 2*kills))
	awaitCounts(t, b, app, total)
	mustBeOfType(t, kadm.NewClient(openClient(t, b)), "word-count", protocol)
	app.end(jvmWithin)

	got := map[string]int64{}
	for r := range committed(t, b, "counts", partitions) {
		got[string(r.Key)] = int64(binary.BigEndian.Uint64(r.Value))
	}
	if !maps.Equal(got, want) {
		t.Errorf("%d words were counted, want %d", len(got), len(want))
		for word, n := range want {
			if got[word] != n {
				t.Errorf("%q: %d, want %d", word, got[word], n)
				break
			}
		}
	}
	return b
}

func countWords(lines [][]byte) (counts map[string]int64, total int64) {
	counts = map[string]int64{}
	between := func(r rune) bool { return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') }
	for _, line := range lines {
		for word := range strings.FieldsFuncSeq(string(line), between) {
			counts[strings.ToLower(word)]++
			total++
		}
	}
	return counts, total
}

// awaitCounts waits until the committed counts add up to the number of words.
func awaitCounts(t testing.TB, b *broker, app *jvm, total int64) {
	t.Helper()
	counts, sum := map[string]int64{}, int64(0)
	awaitCommitted(t, b, "counts", app, func(r *kgo.Record) bool {
		n := int64(binary.BigEndian.Uint64(r.Value))
		sum += n - counts[string(r.Key)]
		counts[string(r.Key)] = n
		return sum == total
	})
}
