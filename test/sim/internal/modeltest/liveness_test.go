package modeltest

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
)

// The other operations lift a fault before they demand much, so they pass even if the cluster serves nothing meanwhile. A liveness phase
// leaves its faults in place, and demands progress from the core: the brokers that the faults have spared.
//
// An operation only injects faults. What must work follows from the state of the network and from each partition's replicas, by the rules
// in this file. The bound is the -wait flag. It can be generous, because a cluster that waits for the end of a fault waits forever.

const (
	// livenessLag is replica.lag.time.max.ms in plans that cut only replication. Elsewhere it must exceed the session timeout, as by default:
	// a half-connected leader could otherwise shrink the ISR to itself before it is fenced, and leave the core without a complete replica.
	livenessLag = 2 * time.Second

	// spreadTopic has a partition with three replicas on each leader, whatever topics the plan has left.
	spreadTopic = 98
)

// livenessSetup is what the liveness operations of a plan need from the start of the cluster.
type livenessSetup struct {
	dedicatedControllers bool
	shortLag             bool
	noFastFencing        bool
	session              time.Duration // the default of broker.session.timeout.ms
}

func (r *run) newLivenessSetup(p plan) *livenessSetup {
	dedicated := p.has(&dedicateControllers{})
	if p.count(hostOperations) == 0 && !dedicated {
		return nil
	}
	defaults, _, err := config.Load(config.Sources{})
	r.must("cluster starts", err)
	shortLag := slices.ContainsFunc(p, func(op operation) bool {
		cut, ok := op.(*cutLinks)
		return ok && cut.Listeners == "broker"
	})
	noFastFencing := slices.ContainsFunc(p, func(op operation) bool {
		rejection, ok := op.(*rejectConnections)
		return ok && rejection.NoFastFencing
	})
	return &livenessSetup{dedicated, shortLag, noFastFencing, defaults.Duration("broker.session.timeout.ms")}
}

func (s *livenessSetup) configure(properties map[string]string) {
	delete(properties, "broker.session.timeout.ms")
	delete(properties, "broker.heartbeat.interval.ms")
	if s.noFastFencing {
		properties["broker.fast.fencing.enable"] = "false"
	}
	if s.shortLag {
		properties["replica.lag.time.max.ms"] = fmt.Sprint(livenessLag.Milliseconds())
	}
}

// dedicateControllers gives the plan's cluster three controllers besides its three brokers, from the start.
type dedicateControllers struct{}

func (*dedicateControllers) generate(*generator) {}
func (*dedicateControllers) apply(*run)          {}

// conditions are the arguments that all liveness operations share.
type conditions struct {
	MinISR      int `json:",omitempty"` // of the user topics and __consumer_offsets, if above 1
	RoundTripMs int `json:",omitempty"` // between all nodes
}

func (g *generator) conditions() conditions { return conditions{pick(g, 0, 2), pick(g, 0, 0, 0, 10)} }

type partitionState = kmsg.MetadataResponseTopicPartition

// phase is a liveness phase in progress.
type phase struct {
	*run
	conditions
	before   map[topicPartition]partitionState // the state before the faults, with all replicas in sync
	noQuorum bool
	rounds   int // of checkService
}

// beginPhase returns when all nodes run and all replicas are in sync.
func (r *run) beginPhase(c conditions) *phase {
	r.startAllNodes()
	for t := r.topic(spreadTopic); len(t.partitions) < len(nodeIDs); {
		i := len(t.partitions)
		(&addPartition{spreadTopic, slices.Concat(nodeIDs[i:], nodeIDs[:i])}).apply(r)
	}
	if c.MinISR > 1 {
		r.setMinISR(c.MinISR)
	}
	// Open transactions stay open. The markers of the others could need a broker outside the core.
	for _, tp := range sortedValues(r.transactional) {
		if tp.txn == nil || tp.abandoned {
			r.awaitTransactionComplete(tp)
		}
	}
	r.awaitFullISR()
	r.awaitLogDirMoves()
	for _, p := range r.partitions() {
		r.writePlain(p, "+", nil)
	}
	ph := &phase{run: r, conditions: c, before: map[topicPartition]partitionState{}}
	ph.noteStates()
	r.hosts.SetRoundTrip(time.Duration(c.RoundTripMs) * time.Millisecond)
	r.log.Info("liveness phase begins")
	return ph
}

// noteStates fills ph.before.
func (ph *phase) noteStates() {
	for _, tp := range ph.allPartitions() {
		ph.before[tp] = ph.awaitState("every replica joins the ISR", tp, func(s partitionState) bool {
			return s.Leader >= 0 && len(s.ISR) == len(s.Replicas)
		})
	}
}

// end lifts all faults.
func (ph *phase) end() {
	ph.log.Info("liveness phase ends")
	ph.hosts.Heal()
	ph.hosts.SetRoundTrip(0)
	for _, id := range ph.hosts.all() {
		ph.disks[id].Load().Set(env.FaultHooks{})
	}
	ph.outside = nil
	ph.restartAll(ph.site)
	ph.awaitFullISR()
	if ph.MinISR > 1 {
		ph.setMinISR(1)
	}
}

// awaitState waits until a partition's metadata is as wanted on every broker of the core.
func (ph *phase) awaitState(check string, tp topicPartition, wanted func(partitionState) bool) (s partitionState) {
	ph.awaitOnAll(check, func(node broker) (err error) {
		if s, err = ph.partitionMetadata(node, tp); err == nil && !wanted(s) {
			return fmt.Errorf("on node %d, %s", node, describe(tp, s))
		}
		return err
	})
	return s
}

func describe(tp topicPartition, s partitionState) string {
	return fmt.Sprintf("%v has leader %d, replicas %v, ISR %v", tp, s.Leader, s.Replicas, s.ISR)
}

func (ph *phase) activeController() (id int32) {
	ph.await("quorum has a leader", func() error {
		resp, err := send[*kmsg.DescribeQuorumResponse](ph.client, anyBroker{}, &kmsg.DescribeQuorumRequest{
			Topics: []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}},
		})
		if err := cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode)); err != nil {
			return err
		}
		result := resp.Topics[0].Partitions[0]
		if id = result.LeaderID; id <= 0 {
			return errors.New("no leader is known")
		}
		return kerr.ErrorForCode(result.ErrorCode)
	})
	return id
}

func (ph *phase) minISR(tp topicPartition) int {
	if tp == transactionsPartition || tp == sharesPartition {
		return 2
	}
	return max(ph.MinISR, 1)
}

// hasSession reports whether a broker can keep its session with the controller.
func (ph *phase) hasSession(broker int32) bool { return !ph.noQuorum && ph.hosts.reachesQuorum(broker) }

func (ph *phase) awaitLeader(tp topicPartition) int32 {
	return ph.awaitState(leaderCheck, tp, func(s partitionState) bool { return s.Leader > 0 && ph.hasSession(s.Leader) }).Leader
}

// canFollow returns the replicas that can be in the ISR of a leader, including itself.
func (ph *phase) canFollow(tp topicPartition, leader int32) []int32 {
	return filter(ph.before[tp].Replicas, func(id int32) bool { return ph.hasSession(id) && ph.hosts.reachesBroker(id, leader) })
}

// leaders maps the partitions that must serve clients to their leaders.
type leaders map[topicPartition]int32

// checkWithQuorum checks a core that has a quorum. Each of the given partitions must get a leader that has a session.
// It must serve clients if enough replicas can follow that leader, and reject writes otherwise.
func (ph *phase) checkWithQuorum(partitions []topicPartition) {
	ph.checkQuorum()
	serving := leaders{}
	for _, tp := range partitions {
		if leader := ph.awaitLeader(tp); len(ph.canFollow(tp, leader)) >= ph.minISR(tp) {
			serving[tp] = leader
		}
	}
	for _, p := range ph.partitions() {
		if !slices.Contains(partitions, p.topicPartition) {
			continue
		}
		ph.awaitState(isrCheck, p.topicPartition, func(s partitionState) bool {
			return s.Leader > 0 && slices.Equal(slices.Sorted(slices.Values(s.ISR)), slices.Sorted(slices.Values(ph.canFollow(p.topicPartition, s.Leader))))
		})
		if serving[p.topicPartition] == 0 {
			ph.checkBelowMinISR(p)
		}
	}
	ph.checkService(serving)
}

const (
	leaderCheck  = "partition gets a leader in the core"
	isrCheck     = "ISR has exactly the replicas that can fetch"
	serviceCheck = "core accepts writes"
)

// checkQuorum checks that the controller commits a change, and that the core learns of it.
func (ph *phase) checkQuorum() {
	ph.batches++
	ph.setConfigs(kmsg.ConfigResourceTypeBroker, "", map[string]string{"slow.request.ms": fmt.Sprint(60_000 + ph.batches)})
}

// checkBelowMinISR checks that a write is rejected instead of waiting for its timeout.
func (ph *phase) checkBelowMinISR(p *partition) {
	ph.await("write below the minimum ISR is rejected", func() error {
		_, err := ph.sendProduce(p, produceRequest(p, ph.newBatch(p, "+", nil).encode(noProducer, -1)))
		if err == nil {
			return fmt.Errorf("%v acknowledges writes", p)
		}
		return ignore(err, kerr.NotEnoughReplicas)
	})
}

// checkUnreachableStayOut watches the ISRs for several of the leaders' checks. checkWithQuorum has seen the unreachable replicas leave.
func (ph *phase) checkUnreachableStayOut() {
	for end := time.Now().Add(2 * livenessLag); time.Now().Before(end); time.Sleep(livenessLag / 20) {
		for _, p := range ph.partitions() {
			s, err := ph.partitionMetadata(anyBroker{}, p.topicPartition)
			if err == nil && s.Leader > 0 && len(without(s.ISR, ph.canFollow(p.topicPartition, s.Leader)...)) > 0 {
				ph.failf(isrCheck, "a replica has rejoined without fetching: %s", describe(p.topicPartition, s))
			}
		}
	}
}

// checkWithoutQuorum checks that every partition whose ISR reaches its leader serves clients, before and after the leases expire.
func (ph *phase) checkWithoutQuorum() {
	expired := time.Now().Add(ph.liveness.session * 3 / 2)
	serving := leaders{}
	for tp, s := range ph.before {
		if ph.isFollowed(s) {
			serving[tp] = s.Leader
		}
	}
	ph.checkService(serving)
	time.Sleep(time.Until(expired)) // idle, so that only empty fetches show that the followers are there
	ph.checkService(serving)
}

func (ph *phase) isFollowed(s partitionState) bool {
	return !slices.ContainsFunc(s.ISR, func(id int32) bool { return !ph.hosts.reachesBroker(id, s.Leader) })
}

// checkService writes to and reads from the serving partitions. If the coordinators are among them, it also commits offsets and a transaction.
func (ph *phase) checkService(serving leaders) {
	ph.rounds++
	ph.log.Info("checking service", "leaders", serving)
	var targets []target
	for n, t := range ph.topics {
		for i, p := range t.partitions {
			if serving[p.topicPartition] != 0 {
				targets = append(targets, target{n, i})
			}
		}
	}
	if len(targets) == 0 {
		return
	}
	slices.SortFunc(targets, func(a, b target) int { return cmp.Or(a.Topic-b.Topic, a.Partition-b.Partition) })
	for _, at := range targets {
		ph.writeAs(serviceCheck, ph.partition(at), "+", nil)
	}
	commit := offsetCommit{targets[ph.rounds%len(targets)], int64(ph.batches)}
	if serving[offsetsPartition] != 0 {
		(&commitClassic{commit}).apply(ph.run)
		(&commitConsumer{commit}).apply(ph.run)
	}
	if serving[transactionsPartition] != 0 {
		ph.checkTransaction(serving, targets, commit)
	}
	for _, at := range targets {
		ph.verify(ph.partition(at), readOptions{})
	}
	if serving[offsetsPartition] != 0 {
		ph.verifyCommittedOffsets(ph.partition(commit.target))
	}
}

// checkTransaction starts a transactional producer, which commits records and an offset. It uses a partition of each leader that can
// exchange requests with the coordinator.
func (ph *phase) checkTransaction(serving leaders, targets []target, commit offsetCommit) {
	coordinator := serving[transactionsPartition]
	connected := func(leader int32) bool {
		return leader != 0 && ph.hosts.reachesBroker(leader, coordinator) && ph.hosts.reachesBroker(coordinator, leader)
	}
	producer := 4 + ph.batches%2 // not one of the plan's, whose open transaction may include any partition
	tp := ph.newInstance(producer, longTransactionMillis)
	var used []int32
	for _, at := range targets {
		p := ph.partition(at)
		if leader := serving[p.topicPartition]; connected(leader) && !slices.Contains(used, leader) {
			used = append(used, leader)
			ph.must("transactional write is acknowledged", ph.writeTransactional(tp, p, "a"))
		}
	}
	if connected(serving[offsetsPartition]) {
		(&commitTransactional{commit, producer}).apply(ph.run)
	}
	ph.endTransaction(tp, committed)
	ph.awaitTransactionComplete(tp)
}

// checkWritesComplete sends a write to the former leader of each partition, unless it has no power. The request's own timeout is beyond
// the bound, so the leader has to complete or fail it. The exception is a leader that keeps its session and falls below the minimum ISR:
// as in Kafka, a write that it has already appended waits for its timeout.
func (ph *phase) checkWritesComplete() {
	partitions := filter(ph.partitions(), func(p *partition) bool { return ph.node(ph.before[p.topicPartition].Leader).Running() })
	errs := make([]error, len(partitions))
	var wg sync.WaitGroup
	for i, p := range partitions {
		b := ph.newBatch(p, "+", nil)
		req := produceRequest(p, b.encode(noProducer, -1))
		leader := ph.before[p.topicPartition].Leader
		if !ph.hasSession(leader) || len(ph.canFollow(p.topicPartition, leader)) >= ph.minISR(p.topicPartition) {
			req.TimeoutMillis = int32(2 * waitTimeout.Milliseconds())
		}
		wg.Go(func() {
			c := newClient(ph.addrs)
			defer c.close()
			base, err := c.sendProduce(broker(leader), req)
			if err == nil {
				errs[i] = p.acknowledge(b, base)
			} else if errors.Is(err, os.ErrDeadlineExceeded) {
				errs[i] = fmt.Errorf("%v: %w", p, err)
			}
		})
	}
	wg.Wait()
	ph.must("waiting write is answered", errors.Join(errs...))
}

// checkClientsMoveOn checks the running leaders that have lost their session and, by a cut or by an election, a follower. They must reject
// writes, and fetches that would wait for new records. Unless another follower still shows that they have no successor, their metadata must
// not send clients back to them. Closing the connection has the same effect.
func (ph *phase) checkClientsMoveOn() {
	for _, p := range ph.partitions() {
		s := ph.before[p.topicPartition]
		if !ph.node(s.Leader).Running() || ph.hasSession(s.Leader) || ph.noQuorum && ph.isFollowed(s) {
			continue
		}
		former := broker(s.Leader)
		followed := ph.noQuorum && slices.ContainsFunc(without(s.ISR, s.Leader), func(id int32) bool { return ph.hosts.reachesBroker(id, s.Leader) })
		ph.await("clients of an isolated leader move on", func() error {
			if now, err := ph.partitionMetadata(former, p.topicPartition); err == nil && now.Leader == s.Leader && !followed {
				return fmt.Errorf("node %d still names itself as the leader of %v", former, p)
			}
			if _, err := ph.fetch(former, p, readUncommitted, p.end, 1); !redirects(err) {
				return fmt.Errorf("node %d answers a fetch from %v with error %v", former, p, err)
			}
			req := produceRequest(p, ph.newBatch(p, "+", nil).encode(noProducer, -1))
			req.Acks = 1
			if _, err := ph.sendProduce(former, req); !redirects(err) {
				return fmt.Errorf("node %d answers a write to %v with error %v", former, p, err)
			}
			return nil
		})
	}
}

// redirects reports whether a client looks for another leader after err.
func redirects(err error) bool {
	return isAny(err, kerr.NotLeaderForPartition, io.EOF, syscall.ECONNRESET, syscall.EPIPE)
}
