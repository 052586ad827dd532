package compat

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The scenarios only act and wait for progress. All other assertions are in checkDelivery.

// deliveryScenarios run on a healthy cluster, where the checker allows the fewest duplicates.
var deliveryScenarios = []struct {
	name    string
	applies func(consumerInterface) bool
	run     func(*deliveryTrack)
}{
	{"crash", func(consumerInterface) bool { return true }, crashWithBacklog},
	{"handover", consumerInterface.confirms, scaleOutAndIn},
	{"replace", func(c consumerInterface) bool { return c.atMostOnce }, replaceDuringHandover},
	{"stall", func(c consumerInterface) bool { return c.evictsStalled }, stallUntilEvicted},
	{"from-latest", consumerInterface.confirms, func(k *deliveryTrack) { restartFromFirstPosition(k, "latest") }},
	{"from-time", func(c consumerInterface) bool { return c.startsAtTime }, func(k *deliveryTrack) { restartFromFirstPosition(k, fromRecentTime) }},
	{"trim", consumerInterface.confirms, compactAndTrim},
	{"recreate", func(c consumerInterface) bool { return c.confirms() && !c.ignoresTopicIDs }, recreateUnderMember},
}

// crashWithBacklog crashes a slow application that has much more to read than a window or a pipe holds.
func crashWithBacklog(k *deliveryTrack) {
	k.createTopic()
	k.write(250)
	a := k.start("a", "earliest", true)
	k.awaitRecords(a, 20+k.rng.Int64N(60))
	a.crash()
	k.start("a", "earliest", true)
	k.drain()
}

// scaleOutAndIn moves partitions away from a slow application that has a backlog, and back.
func scaleOutAndIn(k *deliveryTrack) {
	k.createTopic()
	k.write(60)
	stop := k.feed()
	a := k.start("a", "earliest", false)
	k.awaitRecords(a, 70+k.rng.Int64N(30))
	b := k.start("b", "earliest", false)
	k.awaitRecords(b, 60)
	k.awaitRecords(a, 30)
	stop()
	k.write(1)
	k.drain()
	k.record(deliveryEvent{kind: groupSettled, actor: "group"})
	k.write(30)
	b.leave()
	k.drain()
}

// replaceDuringHandover replaces a static member between the two rebalances that move its partitions, as after the loss of its node.
// A member of another topic leads the group, because a leader that returns notices an outdated assignment by itself.
func replaceDuringHandover(k *deliveryTrack) {
	k.createTopic()
	other, err := k.site.admin.CreateTopic(k.t.Context(), 1, 1, nil, k.topic+".other")
	noError(k.t, err)
	var assignments, revocations atomic.Int32
	join := func(topic string, opts ...kgo.Opt) {
		openClient(k.t, k.site, append(opts, kgo.ConsumerGroup(k.topic), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(),
			kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { assignments.Add(1) }))...)
	}
	join(other.Topic)
	k.await("the leader has joined", func() bool { return assignments.Load() == 1 })
	join(k.topic, kgo.InstanceID("a"), kgo.OnPartitionsRevoked(func(_ context.Context, _ *kgo.Client, revoked map[string][]int32) {
		if len(revoked) > 0 {
			revocations.Add(1)
			<-k.t.Context().Done()
		}
	}))
	k.await("a has joined", func() bool { return assignments.Load() == 3 })
	k.start("b", "earliest", false)
	k.await("a gives up a partition", func() bool { return revocations.Load() > 0 })
	k.start("a", "earliest", true)
	k.write(5)
	k.drain()
}

// stallUntilEvicted resumes an application, with its stale buffer, after another has committed later records.
func stallUntilEvicted(k *deliveryTrack) {
	k.createTopic()
	k.write(40)
	a := k.start("a", "earliest", false)
	k.awaitRecords(a, 10+k.rng.Int64N(30))
	a.stall()
	stop := k.feed()
	b := k.start("b", "earliest", false)
	b.resume()
	k.awaitRecords(b, 1)
	ends := k.offsets(recordStored)
	k.await("the group continues without a", func() bool {
		committed := k.offsets(groupCommitted)
		return committed[0] > ends[0] || committed[1] > ends[1] || committed[2] > ends[2]
	})
	a.resume()
	k.awaitRecords(a, 1)
	stop()
	k.drain()
}

// restartFromFirstPosition writes while the group has no member, also to partitions from which it has never received a record.
func restartFromFirstPosition(k *deliveryTrack, from string) {
	k.createTopic()
	k.write(5)
	a := k.start("a", from, false)
	stop := k.feed(0)
	k.awaitRecords(a, 1)
	stop()
	a.leave()
	for p, end := range k.offsets(recordStored) {
		k.record(deliveryEvent{kind: groupPositioned, partition: int32(p), offset: end})
	}
	k.write(5)
	ends := k.offsets(recordStored)
	k.start("b", from, false).resume()
	stop = k.feed() // so that a group that has skipped records commits too
	k.await("b has read every partition", func() bool { return k.hasReached(memberProcessed, ends) })
	stop()
	k.drain()
}

// compactAndTrim removes records that the group has not read: by compaction, which needs no report, and by DeleteRecords, which does.
func compactAndTrim(k *deliveryTrack) {
	k.createTopic(compactedSoon...)
	k.write(4)
	a := k.start("a", "earliest", true)
	k.drain()
	a.leave()
	k.write(30)
	eventually(k.t, "the topic is compacted", func() bool {
		time.Sleep(time.Second) // segment.ms
		k.write(1)
		ends := k.offsets(recordStored)
		return int64(len(k.readLog())) <= ends[0]+ends[1]+ends[2]-9*deliveryPartitions
	})
	for p := range int32(2) {
		offset := 10 + k.rng.Int64N(20)
		eventuallySucceeds(k.t, func() error { return k.trim(p, offset) })
	}
	k.start("a", "earliest", true)
	k.drain()
}

// recreateUnderMember makes the new topic longer than the old one, so that an old position is valid in it.
func recreateUnderMember(k *deliveryTrack) {
	k.createTopic()
	k.write(10)
	k.start("a", "earliest", true)
	k.drain()
	k.recreateTopic()
	k.write(20)
	k.drain()
}

// consumeUnderFaults has three applications, which act at random while nodes fail.
func consumeUnderFaults(k *deliveryTrack, ready func()) {
	k.createTopic(compactedSoon...)
	k.write(1)
	workers := []*deliveryWorker{k.start("a", "earliest", true), k.start("b", "earliest", true)}
	k.await("the group reads every partition", func() bool { return k.hasReached(memberProcessed, k.offsets(recordStored)) })
	if k.consumer.piped { // their first commit may take seconds, and a trim before it is no skip
		k.drain()
	}
	stop := k.feed()
	ready()
	var extra *deliveryWorker
	for !k.site.pauseDuringFaults(time.Second + time.Duration(k.rng.IntN(2000))*time.Millisecond) {
		i := k.rng.IntN(len(workers))
		switch w := workers[i]; k.rng.IntN(8) {
		case 0:
			w.stall()
		case 1:
			w.resume()
		case 2:
			w.resume()
			w.slow.Store(true)
		case 3:
			w.disconnect()
		case 4:
			w.crash()
			workers[i] = k.start(w.name, "earliest", true)
		case 5:
			p := k.rng.Int32N(deliveryPartitions)
			_ = k.trim(p, max(0, k.offsets(recordStored)[p]-1-k.rng.Int64N(10)))
		default:
			if extra == nil {
				extra = k.start("c", "earliest", false)
				break
			}
			for _, w := range workers { // a stalled member may delay the rebalance, and with it the leave
				w.stalled.Store(false)
			}
			extra.leave()
			extra = nil
		}
	}
	stop()
	k.write(1)
	k.drain()
}

// produceUnderFaults has all producers on one topic, so that their records can share batches with invalid ones.
func produceUnderFaults(k *deliveryTrack, ready func()) {
	const maxMessageBytes = 20000
	k.createTopic("cleanup.policy=compact", "max.message.bytes=20000")
	var stops []func()
	for _, p := range producerInterfaces {
		rng := k.newRand()
		stops = append(stops, k.repeat(p.pause(), func() {
			count := 1 + rng.IntN(5)
			if rng.IntN(20) == 0 {
				count = maxMessageBytes / deliveryValueBytes * 3 / 2 // more than a batch holds
			}
			k.send(p, k.site.pickNode(rng), k.newRecords(count), false)
		}))
		if !p.onNode {
			continue
		}
		badRng := k.newRand()
		stops = append(stops, k.repeat(3*p.pause(), func() {
			k.send(p, k.site.pickNode(badRng), withInvalidRecord(k.newRecords(3), badRng, maxMessageBytes), false)
		}))
		stops = append(stops, k.repeat(time.Millisecond, func() { // so that calls are running when a node stops
			if node := k.site.stopping.Load(); node == nil || !k.send(p, *node, k.newRecords(2), false) {
				time.Sleep(pollInterval)
			}
		}))
	}
	ready()
	<-k.site.faultsOver
	for _, stop := range stops {
		stop()
	}
	for _, p := range producerInterfaces {
		for _, node := range k.site.endpoints {
			k.await(p.name+" succeeds again", func() bool { return k.send(p, node, k.newRecords(1), false) })
		}
	}
	k.recordLog()
}

// withInvalidRecord makes one of the first two records keyless or too large.
func withInvalidRecord(records []outgoingRecord, rng *rand.Rand, maxMessageBytes int) []outgoingRecord {
	r := &records[rng.IntN(2)]
	r.invalid = true
	if rng.IntN(2) == 0 {
		r.key = ""
	} else {
		r.value = paddedValue(r.key, 2*maxMessageBytes)
	}
	return records
}

// produceAcrossRecreation uses one node, which has written to every partition of the old topic.
func produceAcrossRecreation(k *deliveryTrack, p producerInterface) {
	k.createTopic()
	node := k.site.pickNode(k.rng)
	requests := 1
	if p.single {
		requests = 10
	}
	for range requests {
		k.await(p.name+" succeeds", func() bool { return k.send(p, node, k.newRecords(20), false) })
	}
	k.recordLog()
	k.recreateTopic()
	for range requests {
		k.send(p, node, k.newRecords(20), true)
	}
	k.recordLog()
}

// startProducerCommand returns once the command has stored its first records, and waits for more input.
func startProducerCommand(k *deliveryTrack, name string) (*exec.Cmd, io.WriteCloser) {
	const count = 20
	k.createTopic()
	ctx, cancel := context.WithTimeout(k.t.Context(), 2*waitTimeout)
	k.t.Cleanup(cancel)
	cmd := deliveryCommand(ctx, producerCommands[name](k.site.bootstrap(), k.topic)...)
	cmd.Stderr = new(lastText)
	stdin, err := cmd.StdinPipe()
	noError(k.t, err)
	noError(k.t, cmd.Start())
	_, err = io.WriteString(stdin, recordLines(k.newRecords(count)))
	noError(k.t, err)
	k.await("the records are stored", func() bool {
		time.Sleep(4 * pollInterval) // each attempt opens a client
		ends := endOffsets(k.t, k.site, k.topic, deliveryPartitions)
		return ends[0]+ends[1]+ends[2] >= count
	})
	return cmd, stdin
}

// recreateUnderCommand is produceAcrossRecreation for a command that keeps running.
func recreateUnderCommand(k *deliveryTrack, name string) {
	cmd, stdin := startProducerCommand(k, name)
	k.recreateTopic()
	finish := func(_ context.Context, r *produceCall) error {
		io.WriteString(stdin, recordLines(r.records)) // the exit code shows a failure
		stdin.Close()
		return r.acknowledgeByExit(cmd.Wait(), fmt.Sprint(cmd.Stderr))
	}
	k.send(producerInterface{name: name, produce: finish}, deliveryNode{}, k.newRecords(20), true)
	k.recordLog()
}

// interruptProducer sends SIGTERM to a command whose input has not ended.
func interruptProducer(k *deliveryTrack, name string) {
	cmd, _ := startProducerCommand(k, name)
	noError(k.t, cmd.Process.Signal(syscall.SIGTERM))
	exited := make(chan struct{})
	go func() {
		cmd.Wait()
		close(exited)
	}()
	k.await(name+" exits", func() bool { return isClosed(exited) })
	k.record(deliveryEvent{kind: unfinishedExit, actor: name, code: cmd.ProcessState.ExitCode()})
}

// consumeUntilTrimmedEnd runs a finite job, part of whose input has been deleted.
func consumeUntilTrimmedEnd(k *deliveryTrack) {
	k.createTopic()
	k.write(5)
	args := []string{"consume", k.topic, "-b", k.site.bootstrap(), "--group", k.topic + ".job", "--until-end"}
	runClient(k.t, "", append([]string{program}, args...)...)
	k.write(10)
	eventuallySucceeds(k.t, func() error { return k.trim(0, 10) })
	ctx, cancel := context.WithTimeout(k.t.Context(), waitTimeout)
	defer cancel()
	cmd := deliveryCommand(ctx, args...)
	stderr := new(lastText)
	cmd.Stderr = stderr
	cmd.Run()
	k.record(deliveryEvent{kind: unfinishedExit, actor: "consume", code: cmd.ProcessState.ExitCode()})
	if cmd.ProcessState.ExitCode() != 0 && !strings.Contains(stderr.String(), skipWarning) {
		k.t.Errorf("consume failed for another reason: %v: %v", cmd.ProcessState, stderr)
	}
}
