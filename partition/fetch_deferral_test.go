package partition

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

// deferralTest replicates one partition from node 1 to node 3, in a synctest bubble.
type deferralTest struct {
	*testCluster
	id kafkaproto.TopicPartition
}

func startDeferralTest(t *testing.T, set ...string) deferralTest {
	c := startCluster(t, "always", append(set, "replica.lag.time.max.ms=600000", "replica.fetch.wait.max.ms=300000", "log.packing.enable=false")...)
	d := deferralTest{c, part(c.topicOn("t", 1, 3), 0)}
	d.mustProduce(d.id, "a")
	synctest.Wait()
	return d
}

// fetchedAtEnd reports whether the follower has sent a fetch for the leader's log end offset.
func (d deferralTest) fetchedAtEnd() bool {
	synctest.Wait()
	return d.nodes[1].fetches.offset.Load() == int64(d.on(1, d.id).log().Ends().Next)
}

// duringSync produces the values one by one during a sync of the follower, and requires their commit after it. It returns "E" if the
// follower fetched early after the first, and "d" if it deferred that fetch.
func (d deferralTest) duringSync(values ...string) string {
	d.t.Helper()
	release := holdSyncs(d.t, d.nodes[3].faults)
	result := "d"
	for i, value := range values {
		d.produceTo(1, d.id, replication.AcksLeader, batch(value))
		if d.fetchedAtEnd() && i == 0 {
			result = "E"
		}
	}
	release()
	leader := d.on(1, d.id)
	testwait.Idle(d.t, "the commit", func() bool { return leader.snapshot(kafkaproto.NoLeaderEpoch).high == leader.log().Ends().Next })
	return result
}

func (d deferralTest) expect(want string, values ...string) {
	d.t.Helper()
	var got strings.Builder
	for range want {
		got.WriteString(d.duringSync(values...))
	}
	if got.String() != want {
		d.t.Errorf("fetches after %d batches per sync: got %s, want %s", len(values), &got, want)
	}
}

func TestFetchIsDeferredWhileEarlyFetchesReturnNothing(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		d := startDeferralTest(t)
		d.expect("EEEEEE"+"ddddddE"+"ddddddE", "alone")
		d.expect("dddEEEEEEEEEE", "first", "second")
	})
}

func TestFetchIsDeferredWhileProcessorsAreBusy(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		d := startDeferralTest(t)
		d.cpuBusy.Store(true)
		d.expect("dddddddddd", "first", "second")
		d.expect("E", strings.Repeat("x", maxDeferredBytes))
	})
}

func TestFetchDeferralIsDisabled(t *testing.T) {
	t.Parallel()
	for _, set := range []string{"log.flush.pacing.enable=false", "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"} {
		testwait.Bubble(t, func(t *testing.T) {
			d := startDeferralTest(t, set)
			d.cpuBusy.Store(true)
			d.expect("EEEEEEEEEE", "alone")
		})
	}
}

func TestFetchDeferralEndsDuringAStalledSync(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		d := startDeferralTest(t)
		d.cpuBusy.Store(true)
		defer holdSyncs(t, d.nodes[3].faults)()
		for range 3 {
			d.produceTo(1, d.id, replication.AcksLeader, batch("b"))
			if d.fetchedAtEnd() {
				t.Fatal("the fetch was not deferred")
			}
			time.Sleep(maxDeferral)
			if !d.fetchedAtEnd() {
				t.Fatal("the fetch is still deferred")
			}
		}
	})
}
